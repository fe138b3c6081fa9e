// SPDX-License-Identifier: GPL-2.0-only
/*
 * Delegated mappings, as seen by the home node.
 *
 * A shared mapping is delegated while a guest works on a copy of its pages: a
 * small file that one process maps alone, or an object of a family. Home retains
 * its own copy of every object that can outlive the processes, and updates that
 * copy by writeback (openmosix/deputy/writeback.rs).
 *
 * The state is in the mappings themselves, so a child inherits it and no member
 * of a family owns it. A task that opens the file waits until no delegated
 * mapping is left.
 */
#include <linux/buffer_head.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <linux/mm.h>
#include <linux/openmosix/hooks/mm.h>
#include <linux/openmosix/pipes.h>
#include <linux/openmosix/recorder.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/vma.h>
#include <linux/pagemap.h>
#include <linux/sched/task_stack.h>
#include <linux/shmem_fs.h>

#include <asm/syscall.h>

#include "internal.h"

/* In address_space->flags, never cleared: the file may have delegated mappings. */
#define AS_OPENMOSIX_DELEGATED	(BITS_PER_LONG - 1)

static bool is_delegated(const struct vm_area_struct *vma)
{
	return (vma->vm_flags & VM_OPENMOSIX_FAMILY) || openmosix_is_delegated_file(vma);
}

/**
 * openmosix_is_retained - check whether the home node keeps its copy of a shared mapping
 * @vma: a mapping of a migrated process
 *
 * The home node frees only memory that cannot outlive the processes and that returns in full.
 */
bool openmosix_is_retained(const struct vm_area_struct *vma)
{
	if (is_delegated(vma) && !openmosix_is_anon_shared(vma))
		return true;
	return openmosix_is_shmem(vma) && !openmosix_may_write(vma);
}

/* Check whether the page cache shows that ext4 has allocated or reserved the blocks of a page. */
static bool has_buffers(struct inode *inode, pgoff_t index)
{
	struct folio *folio = __filemap_get_folio(inode->i_mapping, index, FGP_LOCK | FGP_NOWAIT, 0);
	loff_t start = (loff_t)index << PAGE_SHIFT;
	loff_t end = min(start + (loff_t)PAGE_SIZE, i_size_read(inode));
	struct buffer_head *bh;
	bool all;

	if (IS_ERR(folio))
		return false;
	bh = folio_buffers(folio);
	all = bh;
	for (loff_t pos = folio_pos(folio); all && pos < end; pos += bh->b_size) {
		all = pos + bh->b_size <= start || buffer_mapped(bh);
		bh = bh->b_this_page;
	}
	folio_unlock(folio);
	folio_put(folio);
	return all;
}

/*
 * Check whether the pages of @vma are known to need no disk space. SEEK_HOLE would take the inode
 * lock, which nests outside mmap_lock. XFS and Btrfs may have to copy a block, and home may free the
 * pages of an unlinked file.
 */
static bool is_allocated(struct vm_area_struct *vma)
{
	struct inode *inode = file_inode(vma->vm_file);
	pgoff_t index = vma->vm_pgoff, end = index + vma_pages(vma);
	loff_t end_pos = min((loff_t)end << PAGE_SHIFT, i_size_read(inode));

	if (!inode->i_nlink)
		return false;
	if (shmem_mapping(inode->i_mapping))
		return mapping_seek_hole_data(inode->i_mapping, (loff_t)index << PAGE_SHIFT, end_pos,
					      SEEK_HOLE) >= end_pos;
	if (inode->i_sb->s_magic != EXT4_SUPER_MAGIC)
		return false;
	while (index < end && has_buffers(inode, index))
		index++;
	return index == end;
}

/**
 * openmosix_may_delegate - check that a mapping's writeback does not compete with a restart
 * @vma: a shared file mapping of a departing process
 *
 * The copies of a restart must not take the disk space of stores that a process has already made.
 */
bool openmosix_may_delegate(struct vm_area_struct *vma)
{
	struct file *file = vma->vm_file;
	uid_t user = __kuid_val(file->f_cred->uid);

	return !openmosix_may_write(vma) ||
	       !openmosix_has_copies(file_inode(file)->i_sb->s_dev, user) || is_allocated(vma);
}

/**
 * openmosix_must_return - check for a migrated mapping that openmosix_may_delegate() now refuses
 * @mm: home address space of a migrated process
 * @device: the file system of the mapping
 */
bool openmosix_must_return(struct mm_struct *mm, dev_t device)
{
	struct vm_area_struct *vma;

	guard(mmap_read_lock)(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		if ((is_delegated(vma) || openmosix_is_shmem(vma)) &&
		    file_inode(vma->vm_file)->i_sb->s_dev == device && !openmosix_may_delegate(vma))
			return true;
	return false;
}

/* ---- other users of the file ---- */

/**
 * openmosix_delegate - make new users of a file look for delegated mappings
 * @file: a file that a departing process maps
 *
 * The caller then checks for existing users.
 */
void openmosix_delegate(struct file *file)
{
	set_bit(AS_OPENMOSIX_DELEGATED, &file->f_mapping->flags);
	/* Pairs with the barrier in __openmosix_recall_file(). */
	smp_mb__after_atomic();
}

/**
 * openmosix_delegatee - find an address space with a delegated mapping of a file
 * @mapping: the file's page cache
 *
 * Return: the address space, for comparison only, or 0.
 */
unsigned long openmosix_delegatee(struct address_space *mapping)
{
	struct vm_area_struct *vma;
	unsigned long mm = 0;

	if (!test_bit(AS_OPENMOSIX_DELEGATED, &mapping->flags))
		return 0;
	i_mmap_lock_read(mapping);
	mapping_rmap_tree_foreach(vma, mapping, 0, ULONG_MAX) {
		if (mm_flags_test(MMF_OPENMOSIX, vma->vm_mm) && is_delegated(vma)) {
			mm = (unsigned long)vma->vm_mm;
			break;
		}
	}
	i_mmap_unlock_read(mapping);
	return mm;
}

/**
 * openmosix_can_restart - check whether the current operation may fail with -ERESTARTNOINTR
 */
bool openmosix_can_restart(void)
{
	return !(current->flags & (PF_KTHREAD | PF_USER_WORKER)) &&
	       syscall_get_nr(current, task_pt_regs(current)) != __NR_io_uring_enter;
}

/* Slow path of openmosix_recall_file(). */
int __openmosix_recall_file(struct inode *inode, bool write)
{
	unsigned long mm;

	/* The caller has taken its reference; see openmosix_delegate(). */
	smp_mb();
	if (S_ISFIFO(inode->i_mode))
		return openmosix_await_pipe(inode);
	while ((mm = openmosix_delegatee(inode->i_mapping))) {
		/* A deputy cannot return while it waits for its recorder, which needs no new data. */
		if (!write && openmosix_is_answering())
			break;
		openmosix_recall(mm);
		if (fatal_signal_pending(current))
			return -EINTR;
		if (!openmosix_can_restart()) {
			schedule_timeout_killable(HZ / 100);
			continue;
		}
		/* A freeze blocks the writeback, and may wait for the caller's write access. */
		if (READ_ONCE(inode->i_sb->s_writers.frozen) != SB_UNFROZEN)
			set_notify_signal(current);
		/* The caller may be a deputy that has to return home itself. */
		if (signal_pending(current))
			return -ERESTARTNOINTR;
	}
	return 0;
}

/**
 * openmosix_end_delegation - end the delegated mappings of a process that has exited
 * @mm: home address space, after its last writeback
 */
void openmosix_end_delegation(struct mm_struct *mm)
{
	struct vm_area_struct *vma;

	mmap_write_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		if (is_delegated(vma))
			vm_flags_mod(vma, VM_OPENMOSIX_KEPT, VM_OPENMOSIX_FAMILY);
	mmap_write_unlock(mm);
}

/* ---- writeback extent ---- */

/* Check whether the content of a delegated mapping can be needed after it is unmapped. */
static bool outlives(struct vm_area_struct *vma)
{
	struct address_space *mapping = vma->vm_file->f_mapping;
	struct vm_area_struct *other;
	bool partial = false;

	if (!openmosix_is_anon_shared(vma))
		return true;
	/* mremap() can extend a partial mapping. */
	i_mmap_lock_read(mapping);
	mapping_rmap_tree_foreach(other, mapping, 0, ULONG_MAX)
		partial |= !openmosix_is_whole(other);
	i_mmap_unlock_read(mapping);
	return partial;
}

/* Check whether another live process will write back all pages of @vma. */
static bool has_other_writer(struct vm_area_struct *vma)
{
	struct address_space *mapping = vma->vm_file->f_mapping;
	pgoff_t last = vma->vm_pgoff + vma_pages(vma) - 1;
	struct task_struct *writer = NULL;
	struct vm_area_struct *other;

	i_mmap_lock_read(mapping);
	mapping_rmap_tree_foreach(other, mapping, vma->vm_pgoff, last) {
		if (other->vm_mm != vma->vm_mm && is_delegated(other) &&
		    openmosix_may_write(other) &&
		    other->vm_pgoff <= vma->vm_pgoff && other->vm_pgoff + vma_pages(other) > last)
			writer = openmosix_user(other->vm_mm);
		if (writer)
			break;
	}
	i_mmap_unlock_read(mapping);
	if (writer)
		put_task_struct(writer);
	return writer;
}

/**
 * openmosix_writeback_at - get the pages of a mapping to write back when its process exits
 * @mm: home address space
 * @addr: an address in the mapping
 */
enum openmosix_writeback openmosix_writeback_at(struct mm_struct *mm, unsigned long addr)
{
	struct vm_area_struct *vma;

	guard(mmap_read_lock)(mm);
	vma = vma_lookup(mm, addr);
	if (!vma || !is_delegated(vma) || !openmosix_may_write(vma) || !outlives(vma))
		return OPENMOSIX_WRITEBACK_NONE;
	if (!has_other_writer(vma))
		return OPENMOSIX_WRITEBACK_ALL;
	return openmosix_is_anon_shared(vma) ? OPENMOSIX_WRITEBACK_NONE :
					       OPENMOSIX_WRITEBACK_TOUCHED;
}

/**
 * openmosix_is_needed - check a range for delegated content that outlives its mapping
 * @start: first address, in the current deputy
 * @len: bytes
 */
bool openmosix_is_needed(unsigned long start, unsigned long len)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;

	guard(mmap_read_lock)(mm);
	VMA_ITERATOR(vmi, mm, start);
	for_each_vma_range(vmi, vma, start + len)
		if (is_delegated(vma) && outlives(vma))
			return true;
	return false;
}

/* ---- writeback ---- */

static int store_shmem(struct file *file, pgoff_t index, const void *data)
{
	struct inode *inode = file_inode(file);
	/* SGP_READ leaves a hole alone. */
	enum sgp_type how = mem_is_zero(data, PAGE_SIZE) ? SGP_READ : SGP_CACHE;
	struct folio *folio;
	bool changed;
	void *own;
	int ret;

	ret = shmem_get_folio(inode, index, 0, &folio, how);
	if (ret || !folio)
		return ret;
	own = page_address(folio_file_page(folio, index));
	changed = memcmp(own, data, PAGE_SIZE);
	if (changed) {
		memcpy(own, data, PAGE_SIZE);
		folio_mark_dirty(folio);
	}
	folio_unlock(folio);
	folio_put(folio);
	if (changed)
		file_update_time(file);
	return 0;
}

struct disk_write {
	struct work_struct work;
	struct file *file;
	const void *data;
	size_t len;
	loff_t pos;
	ssize_t written;
};

static void disk_write(struct work_struct *work)
{
	struct disk_write *write = container_of(work, struct disk_write, work);

	/* Like a store, this write was checked and reported when the file was mapped. */
	file_start_write(write->file);
	scoped_with_creds(write->file->f_cred)
		write->written = __kernel_write(write->file, write->data, write->len, &write->pos);
	file_end_write(write->file);
}

static int store_disk(struct file *file, pgoff_t index, const void *data)
{
	struct disk_write write = {
		.file = file,
		.data = data,
		.pos = (loff_t)index << PAGE_SHIFT,
	};
	struct folio *folio;
	bool changed;

	write.len = clamp(i_size_read(file_inode(file)) - write.pos, 0, (loff_t)PAGE_SIZE);
	filemap_invalidate_lock_shared(file->f_mapping);
	folio = read_mapping_folio(file->f_mapping, index, file);
	filemap_invalidate_unlock_shared(file->f_mapping);
	if (IS_ERR(folio))
		return PTR_ERR(folio);
	changed = memcmp(page_address(folio_file_page(folio, index)), data, write.len);
	folio_put(folio);
	if (!changed)
		return 0;
	/* A worker writes, because the process's RLIMIT_FSIZE does not apply to stores. */
	INIT_WORK_ONSTACK(&write.work, disk_write);
	queue_work(system_dfl_wq, &write.work);
	flush_work(&write.work);
	destroy_work_on_stack(&write.work);
	if (write.written < 0)
		return write.written;
	return write.written == write.len ? 0 : -ENOSPC;
}

static int try_store(struct file *file, pgoff_t index, const void *data)
{
	if (shmem_mapping(file->f_mapping))
		return store_shmem(file, index, data);
	return store_disk(file, index, data);
}

/*
 * The process has made the store already, so it may take the last blocks. If it does not fit, a
 * saved job gets the disk space of records, as in a page fault. A fatal signal ends the wait; the
 * exit consumes the signal, and repeats the writeback.
 */
static int store_page(struct file *file, pgoff_t index, const void *data)
{
	struct openmosix_fault_space space = {};
	int ret = try_store(file, index, data);
	int reclaim = 0;

	while ((ret == -ENOSPC || ret == -EDQUOT) &&
	       (!reclaim || reclaim == -ETIMEDOUT || reclaim == -EAGAIN)) {
		space.generation = openmosix_before_store(file);
		ret = try_store(file, index, data);
		if (ret == -ENOSPC || ret == -EDQUOT)
			reclaim = openmosix_after_failed_store(file, &space);
	}
	return ret;
}

/**
 * openmosix_store_pages - update home's copy of a retained mapping
 * @vma: the mapping; invalid on return
 * @addr: address of the first page
 * @pages: the guest's content
 * @nr: number of pages, all inside @vma
 *
 * Writes only the pages that differ, and none if the process may not write.
 *
 * Context: drops and retakes mmap_lock, which nests inside the file's locks.
 * Return: 0, -ENOMEM, -EINTR, or -ENOSPC if the file system refuses the data.
 */
int openmosix_store_pages(struct vm_area_struct *vma, unsigned long addr, struct page **pages,
			  unsigned long nr)
{
	pgoff_t index = linear_page_index(vma, addr);
	struct mm_struct *mm = vma->vm_mm;
	struct file *file;
	int ret = 0;

	if (!openmosix_may_write(vma))
		return 0;
	file = get_file(vma->vm_file);
	mmap_read_unlock(mm);
	for (; nr && !ret; nr--, index++, pages++)
		ret = store_page(file, index, page_address(*pages));
	fput(file);
	mmap_read_lock(mm);
	return !ret || ret == -ENOMEM || ret == -EINTR ? ret : -ENOSPC;
}

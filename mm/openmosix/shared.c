// SPDX-License-Identifier: GPL-2.0-only
/*
 * Memory that a process shares, or may share, with other processes.
 *
 * A shared mapping with a single user migrates like private memory. So does a small file that no
 * other process has open; a later open() waits until the process has returned home.
 *
 * Memory that other processes may use is home-resident: the guest has a mapping without pages, and
 * a fault on that mapping migrates the process home or has home make the access. Such memory
 * therefore prevents migration only while the program uses it. Memory that only a family can reach
 * migrates with the whole family; see mm/openmosix/family.c.
 *
 * Functions that take a VMA require mmap_lock. The others take the lock themselves.
 */
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/futex.h>
#include <linux/hugetlb.h>
#include <linux/mm.h>
#include <linux/openmosix/access.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/stay.h>
#include <linux/openmosix/vma.h>
#include <linux/pagewalk.h>
#include <linux/sched/signal.h>
#include <linux/sched/task_stack.h>
#include <linux/shmem_fs.h>
#include <linux/uaccess.h>

#include <asm/tlbflush.h>

#include "internal.h"

/* Maximum size in pages of a shared file mapping that migrates with its process. */
#define MAX_DELEGATED_PAGES	64

/* Larger mappings are not scanned for accessed pages, but assumed to be in use by a server. */
#define MAX_SCAN_PAGES	(SZ_1G >> PAGE_SHIFT)

/*
 * Check whether only this process uses a shared anonymous object, and maps each page exactly once.
 * Each mapping holds a reference on the file. Migration turns each mapping into a separate object.
 */
static bool moves_as_memory(struct vm_area_struct *shared)
{
	struct file *file = shared->vm_file;
	pgoff_t size = openmosix_file_pages(shared);
	VMA_ITERATOR(vmi, shared->vm_mm, 0);
	struct vm_area_struct *vma;
	unsigned long pages = 0;
	long nr_vmas = 0;

	/* An unlinked file may have been opened twice, or linked again. */
	if (file_inode(file)->i_nlink || openmosix_open_files(file_inode(file)) != 1)
		return false;
	/* Common case: a single mapping. */
	if (file_count(file) == 1)
		return !shared->vm_pgoff && vma_pages(shared) == size;
	for_each_vma(vmi, vma) {
		if (vma->vm_file != file)
			continue;
		nr_vmas++;
		pages += vma_pages(vma);
		if (vma->vm_pgoff + vma_pages(vma) > size)
			return false;
		if (vma != shared && vma->vm_pgoff < shared->vm_pgoff + vma_pages(shared) &&
		    shared->vm_pgoff < vma->vm_pgoff + vma_pages(vma))
			return false;
	}
	return pages == size && file_count(file) == nr_vmas;
}

/*
 * Check whether @vma is a small writable mapping and the only user of its file. Every other access
 * must pass openmosix_recall_file(), so the file system has to be local and not stacked. File
 * systems with multigrain timestamps are local. Set-ID files are excluded, because writeback would
 * clear the bits and stores do not.
 */
static bool is_sole_user(struct vm_area_struct *vma)
{
	struct file *file = vma->vm_file;
	struct inode *inode = file_inode(file);
	pgoff_t pages = DIV_ROUND_UP(i_size_read(inode), PAGE_SIZE);

	return (vma->vm_flags & VM_SHARED) && S_ISREG(inode->i_mode) &&
	       is_mgtime(inode) && !(file->f_mode & FMODE_BACKING) && !is_sxid(inode->i_mode) &&
	       !(file->f_flags & (O_APPEND | O_DIRECT)) && file_count(file) == 1 &&
	       atomic_read(&inode->i_writecount) == 1 && !atomic_read(&inode->i_readcount) &&
	       vma_pages(vma) <= MAX_DELEGATED_PAGES && vma->vm_pgoff + vma_pages(vma) <= pages &&
	       openmosix_may_delegate(vma);
}

/**
 * openmosix_is_delegated_file - check whether a file mapping has migrated as memory
 * @vma: a mapping in the home address space of a migrated process
 *
 * All other writable shared file mappings are home-resident.
 */
bool openmosix_is_delegated_file(const struct vm_area_struct *vma)
{
	return (vma->vm_flags & (VM_SHARED | VM_OPENMOSIX_KEPT | VM_OPENMOSIX_FAMILY)) ==
	       VM_SHARED && vma->vm_file && !vma_is_anon_shmem(vma);
}

/**
 * openmosix_changes_silently - check whether mapped content can change without an event
 * @vma: a mapping that is not anonymous
 *
 * fsnotify reports neither stores through a mapping nor writes to files on kernel-internal mounts,
 * such as memfds.
 */
bool openmosix_changes_silently(struct vm_area_struct *vma)
{
	struct file *file = vma->vm_file;

	if (!file)
		return vma->vm_flags & VM_MAYSHARE;
	if (!(vma->vm_flags & VM_MAYSHARE))
		return mapping_writably_mapped(file->f_mapping) ||
		       (file_inode(file)->i_sb->s_flags & SB_NOUSER);
	return (vma->vm_flags & VM_SHARED) || shmem_mapping(file->f_mapping) ||
	       inode_is_open_for_write(file_inode(file));
}

/**
 * openmosix_shares - check whether a mapping shares writes with other processes
 * @vma: a mapping
 *
 * Return: the OPENMOSIX_STAY_* bits for the kind of sharing, or 0 if the mapping can migrate.
 */
u32 openmosix_shares(struct vm_area_struct *vma)
{
	if (!vma->vm_file || !(vma->vm_flags & VM_MAYSHARE))
		return 0;
	if (!vma_is_anon_shmem(vma))
		return openmosix_changes_silently(vma) &&
		       !is_sole_user(vma) ? OPENMOSIX_STAY_MONKEY : 0;
	if (moves_as_memory(vma) && openmosix_may_delegate(vma))
		return 0;
	return openmosix_is_anon_shared(vma) ? OPENMOSIX_STAY_SHM : OPENMOSIX_STAY_MONKEY;
}

static int touched_pte(pte_t *pte, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	bool *touched = walk->private;

	if (pte_present(ptep_get(pte)) && ptep_test_and_clear_young(walk->vma, addr, pte))
		*touched = true;
	return 0;
}

static const struct mm_walk_ops touched_ops = {
	.pte_entry = touched_pte,
	.walk_lock = PGWALK_RDLOCK,
};

/**
 * openmosix_uses_shared - test and clear whether a process has accessed memory that it shares
 * @mm: address space of the process
 * @small: consider only the mappings of one page, instead of only the others
 */
enum openmosix_sharing openmosix_uses_shared(struct mm_struct *mm, bool small)
{
	enum openmosix_sharing found = OPENMOSIX_SHARES_NOTHING;
	struct vm_area_struct *vma;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		bool touched = false;

		if ((vma_pages(vma) == 1) != small || !openmosix_shares(vma))
			continue;
		found = max(found, OPENMOSIX_SHARES_IDLE);
		if (vma_pages(vma) > MAX_SCAN_PAGES) {
			touched = true;
		} else {
			walk_page_range(mm, vma->vm_start, vma->vm_end, &touched_ops, &touched);
			/* A CPU does not set the accessed bit while the TLB has the entry. */
			if (touched)
				flush_tlb_range(vma, vma->vm_start, vma->vm_end);
		}
		if (touched)
			found = max(found, openmosix_is_family_object(vma) ?
				    OPENMOSIX_USES_FAMILY_ONLY : OPENMOSIX_USES_SHARED);
	}
	mmap_read_unlock(mm);
	return found;
}

/*
 * Check whether @thread has a stack in home-resident memory or holds any robust futex. A robust
 * list head that is not resident cannot be read, and counts as held.
 */
static bool needs_home_resident(struct mm_struct *mm, struct task_struct *thread)
{
	unsigned long stacks[] = { task_pt_regs(thread)->sp, thread->sas_ss_sp };

	for (int i = 0; i < ARRAY_SIZE(stacks); i++) {
		struct vm_area_struct *vma = vma_lookup(mm, stacks[i]);

		if (vma && (vma->vm_flags & VM_OPENMOSIX_KEPT))
			return true;
	}
#ifdef CONFIG_FUTEX
	struct robust_list_head __user *head = READ_ONCE(thread->futex.robust_list);
	struct robust_list_head list;

	return head && (copy_from_user_nofault(&list, head, sizeof(list)) ||
			list.list_op_pending || list.list.next != &head->list);
#else
	return false;
#endif
}

/**
 * openmosix_mark_shared - mark the shared mappings of the departing current process
 * @with_family: the family migrates too, so mark its objects as family memory
 *
 * Other shared mappings become home-resident. They remain so even if their other users exit,
 * because the guest does not have the pages. All threads must be quiesced.
 *
 * Return: false if the process must stay: it needs home-resident memory to handle a signal, or
 * would have to wake robust futex waiters there if it died.
 */
bool openmosix_mark_shared(bool with_family)
{
	struct mm_struct *mm = current->mm;
	struct task_struct *thread;
	struct vm_area_struct *vma;
	bool can_leave = true;
	bool any = false;

	mmap_write_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		bool shares;

		if (openmosix_is_delegated_file(vma) || openmosix_is_family_object(vma))
			openmosix_delegate(vma->vm_file);
		shares = openmosix_shares(vma);
		if (with_family && shares && openmosix_is_family_object(vma)) {
			vm_flags_set(vma, VM_OPENMOSIX_FAMILY);
		} else if (shares) {
			vm_flags_set(vma, VM_OPENMOSIX_KEPT);
			any = true;
		}
	}
	if (any) {
		guard(rcu)();
		for_each_thread(current, thread) {
			/* A leader that has exited remains in the list, without its stack. */
			if (!try_get_task_stack(thread))
				continue;
			can_leave &= !needs_home_resident(mm, thread);
			put_task_stack(thread);
		}
	}
	mmap_write_unlock(mm);
	return can_leave;
}

/**
 * openmosix_mark - set a flag on a mapping of the current process
 * @addr: an address in the mapping
 * @flag: VM_OPENMOSIX_*
 */
void openmosix_mark(unsigned long addr, vm_flags_t flag)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;

	mmap_write_lock(mm);
	vma = vma_lookup(mm, addr);
	if (vma)
		vm_flags_set(vma, flag);
	mmap_write_unlock(mm);
}

/**
 * openmosix_mark_new_shared - make a new mapping of the current deputy home-resident if shared
 * @addr: start of the mapping
 *
 * Return: true if the mapping is home-resident.
 */
bool openmosix_mark_new_shared(unsigned long addr)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	bool kept;

	mmap_read_lock(mm);
	vma = vma_lookup(mm, addr);
	kept = vma && (openmosix_shares(vma) || openmosix_is_delegated_file(vma));
	mmap_read_unlock(mm);
	if (kept)
		openmosix_mark(addr, VM_OPENMOSIX_KEPT);
	return kept;
}

/**
 * openmosix_would_alias - check a new mapping of the current deputy against those of the same file
 * @fd: the file
 * @is_shared: the new mapping is shared
 *
 * Return: true if the guest would store through a home-resident mapping of the file, and keep its
 * own copy of the pages for another mapping.
 */
bool openmosix_would_alias(u32 fd, bool is_shared)
{
	CLASS(fd, opened)(fd);
	struct file *file = fd_file(opened);
	struct vm_area_struct *vma;

	if (!file)
		return false;
	if (is_shared ? !(file->f_mode & FMODE_WRITE) : !mapping_writably_mapped(file->f_mapping))
		return false;
	guard(mmap_read_lock)(current->mm);
	VMA_ITERATOR(vmi, current->mm, 0);
	for_each_vma(vmi, vma)
		if (vma->vm_file && vma->vm_file->f_mapping == file->f_mapping &&
		    openmosix_is_home_resident(vma) != is_shared)
			return true;
	return false;
}

/**
 * openmosix_unmark_shared - clear the home-resident and family flags after a return home
 * @mm: address space of the process
 */
void openmosix_unmark_shared(struct mm_struct *mm)
{
	struct vm_area_struct *vma;

	mmap_write_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		if (vma->vm_flags & (VM_OPENMOSIX_KEPT | VM_OPENMOSIX_FAMILY))
			vm_flags_clear(vma, VM_OPENMOSIX_KEPT | VM_OPENMOSIX_FAMILY);
	mmap_write_unlock(mm);
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * Memory of families: processes that share objects.
 *
 * An object is an inode of shared memory: with or without a name, or with the id
 * of shmget(). It goes along if all who map it or have it open move together.
 * Its mappings are then delegated: see mm/openmosix/delegate.c.
 */
#include <linux/dcache.h>
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/mm.h>
#include <linux/openmosix_edge.h>
#include <linux/pagemap.h>
#include <linux/sched/mm.h>
#include <linux/sched/signal.h>
#include <linux/shmem_fs.h>

#include "internal.h"

/* Open files of an object that are looked at, at most. */
#define HOLDERS	512

/* References to the files of an object that are accounted for. */
struct holders {
	const struct inode *inode;
	unsigned int nr;
	bool fits;
	struct {
		struct file *file;
		long refs;
	} files[HOLDERS];
};

static void account(struct holders *holders, struct file *file)
{
	unsigned int i;

	for (i = 0; i < holders->nr && holders->files[i].file != file; i++)
		;
	if (i == HOLDERS) {
		holders->fits = false;
		return;
	}
	holders->files[i].file = file;
	holders->files[i].refs++;
	holders->nr = max(holders->nr, i + 1);
}

static int account_fd(const void *data, struct file *file, unsigned int fd)
{
	struct holders *holders = (struct holders *)data;

	if (file_inode(file) == holders->inode)
		account(holders, file);
	return 0;
}

/* Is it memory of shmget()? The system has that open itself, and keeps it when nobody maps it. */
static bool has_id(const struct file *file)
{
	return IS_PRIVATE(file_inode(file)) && !strncmp(file->f_path.dentry->d_name.name, "SYSV", 4);
}

/* Open files of an inode: each holds one of its names, and so does the file system. */
long openmosix_open_files(struct inode *inode)
{
	struct dentry *dentry;
	long count = 0;

	guard(spinlock)(&inode->i_lock);
	hlist_for_each_entry(dentry, &inode->i_dentry, d_alias)
		count += d_count(dentry);
	return count - inode->i_nlink;
}

static void account_mappings(struct holders *holders, struct address_space *mapping)
{
	struct vm_area_struct *vma;

	i_mmap_lock_read(mapping);
	mapping_rmap_tree_foreach(vma, mapping, 0, ULONG_MAX)
		account(holders, vma->vm_file);
	i_mmap_unlock_read(mapping);
}

/* Do the mappings and these processes' descriptors hold all references to an object? */
static bool is_theirs(struct file *file, struct task_struct *const *family, u32 nr)
{
	struct holders *holders = kvzalloc_obj(*holders);
	bool all;

	if (!holders)
		return false;
	holders->inode = file_inode(file);
	holders->fits = true;
	account_mappings(holders, file->f_mapping);
	for (u32 i = 0; i < nr; i++) {
		task_lock(family[i]);
		iterate_fd(family[i]->files, 0, account_fd, holders);
		task_unlock(family[i]);
	}
	all = holders->fits &&
	      openmosix_open_files(file_inode(file)) == holders->nr + has_id(file);
	for (unsigned int i = 0; i < holders->nr; i++)
		all &= file_count(holders->files[i].file) == holders->files[i].refs;
	kvfree(holders);
	return all;
}

/**
 * openmosix_joins - can an object go along with all who use it?
 * @vma: a mapping that is shared with others
 */
bool openmosix_joins(struct vm_area_struct *vma)
{
	struct file *file = vma->vm_file;

	return file && (vma->vm_flags & VM_MAYSHARE) && shmem_mapping(file->f_mapping);
}

/**
 * openmosix_are_theirs - has nobody but these processes open what one of them shares?
 * @mm: its address space
 * @family: a task of each of them
 * @nr: how many
 */
bool openmosix_are_theirs(struct mm_struct *mm, struct task_struct *const *family, u32 nr)
{
	struct vm_area_struct *vma;
	bool all = true;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		if (openmosix_shares(vma) && openmosix_joins(vma))
			all &= is_theirs(vma->vm_file, family, nr);
	mmap_read_unlock(mm);
	return all;
}

/**
 * openmosix_can_share - may a child share all that the current process, which is away, has alone?
 *
 * Parts of objects may not be shared: of each the guest's node has one of its own.
 */
bool openmosix_can_share(void)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	bool all = true;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		all &= !openmosix_is_taken(vma) && (!openmosix_is_shmem(vma) || openmosix_is_whole(vma) ||
						    (vma->vm_flags & VM_OPENMOSIX_FAMILY));
	mmap_read_unlock(mm);
	return all;
}

/**
 * openmosix_share - mark what a child will share with the current process, which is away
 *
 * Return: whether there is any.
 */
bool openmosix_share(void)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	bool any = false;

	mmap_write_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		if (!openmosix_is_shmem(vma))
			continue;
		vm_flags_set(vma, VM_OPENMOSIX_FAMILY);
		any = true;
	}
	mmap_write_unlock(mm);
	return any;
}

/**
 * openmosix_describe_object - tell which object a mapping of a family shows, and which part of it
 * @vma: a mapping
 * @out: filled in; zeros for any other mapping
 */
void openmosix_describe_object(const struct vm_area_struct *vma, struct openmosix_vma *out)
{
	const struct inode *inode;

	out->object = out->offset = out->size = 0;
	if (!(vma->vm_flags & VM_OPENMOSIX_FAMILY))
		return;
	inode = file_inode(vma->vm_file);
	out->object = openmosix_name_file(vma->vm_file) | 1;
	out->offset = (u64)vma->vm_pgoff << PAGE_SHIFT;
	out->size = round_up(i_size_read(inode), PAGE_SIZE);
}

/* The mappings of an object have an order, in which each brings what those before it do not show. */
static bool comes_before(const struct vm_area_struct *vma, const struct vm_area_struct *other)
{
	return vma->vm_mm < other->vm_mm ||
	       (vma->vm_mm == other->vm_mm && vma->vm_start < other->vm_start);
}

/* Is a mapping marked as all others of its object, and the first of them? */
static bool is_marked(struct vm_area_struct *vma, bool *first)
{
	struct address_space *mapping = vma->vm_file->f_mapping;
	struct vm_area_struct *other;
	bool all = true;

	*first = true;
	i_mmap_lock_read(mapping);
	mapping_rmap_tree_foreach(other, mapping, 0, ULONG_MAX) {
		all &= !!(other->vm_flags & VM_OPENMOSIX_FAMILY);
		*first &= !comes_before(other, vma);
	}
	i_mmap_unlock_read(mapping);
	return all;
}

/**
 * openmosix_is_gathered - do all who use objects of the current process move together?
 * @family: a task of each process that does
 * @nr: how many
 *
 * They stand still, and have marked their mappings.
 */
bool openmosix_is_gathered(struct task_struct *const *family, u32 nr)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	bool all = true, first;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		if (vma->vm_flags & VM_OPENMOSIX_FAMILY)
			all &= is_marked(vma, &first) && (!first || is_theirs(vma->vm_file, family, nr));
	}
	mmap_read_unlock(mm);
	return all;
}

/**
 * openmosix_next_brought - find pages of an object that move by this mapping
 * @vma: one of a family that stands still
 * @addr: where to search from; the first of them on return
 * @end: the end of the mapping; where they end on return
 *
 * Return: false if there are none.
 */
bool openmosix_next_brought(struct vm_area_struct *vma, unsigned long *addr, unsigned long *end)
{
	struct address_space *mapping = vma->vm_file->f_mapping;
	pgoff_t first = linear_page_index(vma, *addr), last = linear_page_index(vma, *end - 1);
	struct vm_area_struct *other;
	bool moved;

	i_mmap_lock_read(mapping);
	do {
		moved = false;
		mapping_rmap_tree_foreach(other, mapping, first, first) {
			if (comes_before(other, vma)) {
				first = other->vm_pgoff + vma_pages(other);
				moved = true;
				break;
			}
		}
	} while (moved && first <= last);
	mapping_rmap_tree_foreach(other, mapping, first, last)
		if (comes_before(other, vma))
			last = min(last, other->vm_pgoff - 1);
	i_mmap_unlock_read(mapping);
	*addr = vma->vm_start + ((first - vma->vm_pgoff) << PAGE_SHIFT);
	*end = vma->vm_start + ((last + 1 - vma->vm_pgoff) << PAGE_SHIFT);
	return !moved;
}

/**
 * openmosix_object_user - who has taken along what the current process has open?
 * @fd: a descriptor
 *
 * Return: an address space, for comparison only; 0 if that is no object, or at home.
 */
unsigned long openmosix_object_user(unsigned int fd)
{
	CLASS(fd_raw, file)(fd);

	return fd_empty(file) ? 0 : openmosix_delegatee(fd_file(file)->f_mapping);
}

static int shared_fd(const void *data, struct file *file, unsigned int fd)
{
	return shmem_mapping(file->f_mapping) ? fd + 1 : 0;
}

/** openmosix_next_object_user - the same by any descriptor */
unsigned long openmosix_next_object_user(void)
{
	unsigned long user = 0;
	int next = 0;

	while (!user && (next = iterate_fd(current->files, next, shared_fd, NULL)))
		user = openmosix_object_user(next - 1);
	return user;
}

/* Adds the address spaces that map an object, with a reference on their users; false if there is no room. */
static bool add_mappers(struct address_space *mapping, struct mm_struct **members,
			unsigned long *nr, unsigned long room)
{
	struct vm_area_struct *vma;
	unsigned long i;
	bool fits = true;

	i_mmap_lock_read(mapping);
	mapping_rmap_tree_foreach(vma, mapping, 0, ULONG_MAX) {
		for (i = 0; i < *nr && members[i] != vma->vm_mm; i++)
			;
		if (i < *nr || !mmget_not_zero(vma->vm_mm))
			continue;
		if (*nr < room) {
			members[(*nr)++] = vma->vm_mm;
		} else {
			mmput_async(vma->vm_mm);
			fits = false;
		}
	}
	i_mmap_unlock_read(mapping);
	return fits;
}

/**
 * openmosix_family - find the processes that share objects, directly or by others
 * @mm: the address space of one of them
 * @members: filled in, with a reference on the users of each
 * @room: for so many
 * @nr: how many there are
 *
 * Return: false if there are more.
 */
bool openmosix_family(struct mm_struct *mm, struct mm_struct **members, unsigned long room,
		      unsigned long *nr)
{
	bool fits = true;

	mmget(mm);
	members[0] = mm;
	*nr = 1;
	for (unsigned long i = 0; i < *nr && fits; i++) {
		struct vm_area_struct *vma;

		mmap_read_lock(members[i]);
		VMA_ITERATOR(vmi, members[i], 0);
		for_each_vma(vmi, vma)
			if (openmosix_shares(vma) && openmosix_joins(vma))
				fits &= add_mappers(vma->vm_file->f_mapping, members, nr, room);
		mmap_read_unlock(members[i]);
	}
	return fits;
}

/**
 * openmosix_user - a task that uses an address space, with a reference
 * @mm: the address space
 *
 * Return: NULL if its process ends, or is yet to begin.
 */
struct task_struct *openmosix_user(struct mm_struct *mm)
{
	struct task_struct *process, *thread;

	guard(rcu)();
	for_each_process_thread(process, thread) {
		if (READ_ONCE(thread->mm) == mm &&
		    !(READ_ONCE(thread->flags) & (PF_EXITING | PF_KTHREAD | PF_USER_WORKER)))
			return get_task_struct(thread);
	}
	return NULL;
}

/**
 * openmosix_new_object - make an object that guests share
 * @size: bytes
 *
 * Return: its file, or a pointer error.
 */
struct file *openmosix_new_object(unsigned long size)
{
	return shmem_kernel_file_setup("dev/zero", size, mk_vma_flags(VMA_NORESERVE_BIT));
}

/**
 * openmosix_map_object - map a part of an object into the current guest
 * @object: openmosix_new_object()
 * @vma: the mapping as it is at home
 *
 * Return: 0 or -errno.
 */
int openmosix_map_object(struct file *object, const struct openmosix_vma *vma)
{
	unsigned long flags = MAP_FIXED_NOREPLACE | MAP_NORESERVE | MAP_SHARED;
	unsigned long len = vma->end - vma->start;
	unsigned long addr;

	if (i_size_read(file_inode(object)) != vma->size || vma->offset % PAGE_SIZE ||
	    vma->offset > vma->size || vma->size - vma->offset < len)
		return -EINVAL;
	addr = vm_mmap(object, vma->start, len, vma->prot, flags, vma->offset);
	if (IS_ERR_VALUE(addr))
		return (long)addr;
	openmosix_mark(addr, VM_OPENMOSIX_FAMILY);
	return addr == vma->start ? 0 : -EINVAL;
}

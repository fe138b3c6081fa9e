// SPDX-License-Identifier: GPL-2.0-only
/*
 * Shared memory of families.
 *
 * An object is a shmem inode: named, anonymous or created by shmget(). An object migrates if all
 * processes that map it or have it open migrate together. The mappings of the object are then
 * delegated; see mm/openmosix/delegate.c.
 */
#include <linux/dcache.h>
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/openmosix/home_file.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/vma.h>
#include <linux/pagemap.h>
#include <linux/sched/mm.h>
#include <linux/sched/signal.h>
#include <linux/shmem_fs.h>

#include "internal.h"

/* Maximum number of open files that are tracked per object. */
#define MAX_HOLDERS	512

/* The references found so far to each open file of an object. */
struct holders {
	const struct inode *inode;
	unsigned int nr;
	bool fits;
	struct {
		struct file *file;
		long refs;
	} files[MAX_HOLDERS];
};

static void account(struct holders *holders, struct file *file)
{
	unsigned int i;

	for (i = 0; i < holders->nr && holders->files[i].file != file; i++)
		;
	if (i == MAX_HOLDERS) {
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

/* Check for System V shared memory, which the kernel keeps open even while it is unmapped. */
static bool is_sysv_shm(const struct file *file)
{
	return IS_PRIVATE(file_inode(file)) &&
	       !strncmp(file->f_path.dentry->d_name.name, "SYSV", 4);
}

/* Count the open files of an inode. Each open file and each link holds a dentry reference. */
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

/* Check whether mappings and the descriptors of @family hold all references to an object. */
static bool is_family_only(struct file *file, struct task_struct *const *family, u32 nr)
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
	      openmosix_open_files(file_inode(file)) == holders->nr + is_sysv_shm(file);
	for (unsigned int i = 0; i < holders->nr; i++)
		all &= file_count(holders->files[i].file) == holders->files[i].refs;
	kvfree(holders);
	return all;
}

/**
 * openmosix_is_family_object - check whether a shared object can migrate together with its users
 * @vma: a mapping that is shared with other processes
 */
bool openmosix_is_family_object(struct vm_area_struct *vma)
{
	struct file *file = vma->vm_file;

	return file && (vma->vm_flags & VM_MAYSHARE) && shmem_mapping(file->f_mapping);
}

/**
 * openmosix_is_family_only - check that only a family has the shared objects of a member open
 * @mm: address space of the member
 * @family: one task of each member
 * @nr: number of members
 *
 * The check also fails for an object that must not be delegated.
 */
bool openmosix_is_family_only(struct mm_struct *mm, struct task_struct *const *family, u32 nr)
{
	struct vm_area_struct *vma;
	bool all = true;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		if (openmosix_shares(vma) && openmosix_is_family_object(vma))
			all &= is_family_only(vma->vm_file, family, nr) &&
			       openmosix_may_delegate(vma);
	mmap_read_unlock(mm);
	return all;
}

/**
 * openmosix_can_share - check whether a child can share the current deputy's shared memory
 *
 * Partial mappings cannot be shared, because the guest's node backs each with a separate object.
 */
bool openmosix_can_share(void)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	bool all = true;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		all &= !openmosix_is_delegated_file(vma) &&
		       (!openmosix_is_shmem(vma) || openmosix_is_whole(vma) ||
			(vma->vm_flags & VM_OPENMOSIX_FAMILY));
	mmap_read_unlock(mm);
	return all;
}

/**
 * openmosix_share - mark the mappings that the current deputy will share with a child
 *
 * Return: true if there is such a mapping.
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
 * openmosix_describe_object - identify the object and the range behind a family mapping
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
	out->object = openmosix_file_id(vma->vm_file) | 1;
	out->offset = (u64)vma->vm_pgoff << PAGE_SHIFT;
	out->size = round_up(i_size_read(inode), PAGE_SIZE);
}

/* Order the mappings of an object. Each transfers the pages that no earlier mapping covers. */
static bool comes_before(const struct vm_area_struct *vma, const struct vm_area_struct *other)
{
	return vma->vm_mm < other->vm_mm ||
	       (vma->vm_mm == other->vm_mm && vma->vm_start < other->vm_start);
}

/* Check whether all mappings of the object are marked. Set @first if @vma sorts first. */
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
 * openmosix_family_is_complete - check that a family includes all users of current's shared objects
 * @family: one task of each member
 * @nr: number of members
 *
 * The members must be quiesced and must have marked their mappings.
 */
bool openmosix_family_is_complete(struct task_struct *const *family, u32 nr)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	bool all = true, first;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		if (vma->vm_flags & VM_OPENMOSIX_FAMILY)
			all &= is_marked(vma, &first) && openmosix_may_delegate(vma) &&
				(!first || is_family_only(vma->vm_file, family, nr));
	}
	mmap_read_unlock(mm);
	return all;
}

/**
 * openmosix_next_transfer_range - find the next range of an object that this mapping transfers
 * @vma: a mapping of a quiesced family
 * @addr: start of the search; set to the start of the range
 * @end: end of the mapping; set to the end of the range
 *
 * Return: false if there is no such range.
 */
bool openmosix_next_transfer_range(struct vm_area_struct *vma, unsigned long *addr,
				   unsigned long *end)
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
 * openmosix_object_user - find a process to which an open file of current is delegated
 * @fd: a descriptor
 *
 * Return: an address space, for comparison only, or 0 if the file is not delegated.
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

/**
 * openmosix_next_object_user - apply openmosix_object_user() to all descriptors until one matches
 */
unsigned long openmosix_next_object_user(void)
{
	unsigned long user = 0;
	int next = 0;

	while (!user && (next = iterate_fd(current->files, next, shared_fd, NULL)))
		user = openmosix_object_user(next - 1);
	return user;
}

/*
 * Add each address space that maps an object to @members, with an mm_users reference. Return false
 * if @members is full.
 */
static bool add_mappers(struct address_space *mapping, struct mm_struct **members,
			unsigned long *nr, unsigned long capacity)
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
		if (*nr < capacity) {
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
 * openmosix_family - find the processes that share objects, directly or transitively
 * @mm: address space of one member
 * @members: filled in, with an mm_users reference on each entry
 * @capacity: capacity of @members
 * @nr: set to the number of entries
 *
 * Return: false if the family has more than @capacity members.
 */
bool openmosix_family(struct mm_struct *mm, struct mm_struct **members, unsigned long capacity,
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
			if (openmosix_shares(vma) && openmosix_is_family_object(vma))
				fits &= add_mappers(vma->vm_file->f_mapping, members, nr, capacity);
		mmap_read_unlock(members[i]);
	}
	return fits;
}

/**
 * openmosix_user - find a task that uses an address space
 * @mm: the address space
 *
 * Return: the task, with a reference, or NULL if the process is exiting or not yet visible.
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
 * openmosix_new_object - create an object for guests to share
 * @size: bytes
 *
 * Return: the object's file, or an ERR_PTR().
 */
struct file *openmosix_new_object(unsigned long size)
{
	return shmem_kernel_file_setup("dev/zero", size, mk_vma_flags(VMA_NORESERVE_BIT));
}

/**
 * openmosix_map_object - map a part of an object into the current guest
 * @object: result of openmosix_new_object()
 * @vma: description of the mapping on the home node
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
	openmosix_mark(addr, VM_OPENMOSIX_FAMILY | VM_NOHUGEPAGE);
	return addr == vma->start ? 0 : -EINVAL;
}

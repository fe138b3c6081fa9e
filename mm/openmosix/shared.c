// SPDX-License-Identifier: GPL-2.0-only
/*
 * Memory that a process shares with others, or may.
 *
 * Mappings of the process alone move as memory. So do small files that nobody
 * else has open: somebody who opens one waits until the process is home. Memory
 * that others may use is kept at home: the guest has a mapping without pages
 * there, and comes home when its program touches that. So such memory keeps a
 * process from moving only while the program uses it. What only a family can get
 * at goes along with all of it: mm/openmosix/family.c.
 *
 * All take mmap_lock themselves, but for those whose argument is a mapping.
 */
#include <linux/fs.h>
#include <linux/futex.h>
#include <linux/hugetlb.h>
#include <linux/mm.h>
#include <linux/openmosix_edge.h>
#include <linux/pagewalk.h>
#include <linux/sched/signal.h>
#include <linux/shmem_fs.h>
#include <linux/uaccess.h>

#include <asm/tlbflush.h>

#include "internal.h"

/* Pages of a file that goes along, at most. */
#define MOST_ALONE	64

/* Larger mappings are not looked through for touched pages: they are a server's, which uses them. */
#define LOOKED_THROUGH	(SZ_1G >> PAGE_SHIFT)

/*
 * Is a shared anonymous object this process's alone, and does each page of it
 * appear at one address? Its file is held by its mappings. On the way each
 * mapping becomes an object of its own.
 */
static bool moves_as_memory(struct vm_area_struct *shared)
{
	struct file *file = shared->vm_file;
	pgoff_t size = openmosix_file_pages(shared);
	VMA_ITERATOR(vmi, shared->vm_mm, 0);
	struct vm_area_struct *vma;
	unsigned long pages = 0;
	long mine = 0;

	/* An unlinked file may have been opened twice, or linked again. */
	if (file_inode(file)->i_nlink || openmosix_open_files(file_inode(file)) != 1)
		return false;
	/* Mostly it is one mapping. */
	if (file_count(file) == 1)
		return !shared->vm_pgoff && vma_pages(shared) == size;
	for_each_vma(vmi, vma) {
		if (vma->vm_file != file)
			continue;
		mine++;
		pages += vma_pages(vma);
		if (vma->vm_pgoff + vma_pages(vma) > size)
			return false;
		if (vma != shared && vma->vm_pgoff < shared->vm_pgoff + vma_pages(shared) &&
		    shared->vm_pgoff < vma->vm_pgoff + vma_pages(vma))
			return false;
	}
	return pages == size && file_count(file) == mine;
}

/*
 * Is a small file mapped writable, and open for nothing else? Every other access
 * must pass openmosix_recall_file(), so the file system has to be local and not
 * stacked. Those with multigrain timestamps are local. Writeback would clear
 * set-ID bits, which stores do not.
 */
static bool is_alone(struct vm_area_struct *vma)
{
	struct file *file = vma->vm_file;
	struct inode *inode = file_inode(file);
	pgoff_t pages = DIV_ROUND_UP(i_size_read(inode), PAGE_SIZE);

	return (vma->vm_flags & VM_SHARED) && S_ISREG(inode->i_mode) &&
	       is_mgtime(inode) && !(file->f_mode & FMODE_BACKING) && !is_sxid(inode->i_mode) &&
	       !(file->f_flags & (O_APPEND | O_DIRECT)) && file_count(file) == 1 &&
	       atomic_read(&inode->i_writecount) == 1 && !atomic_read(&inode->i_readcount) &&
	       vma_pages(vma) <= MOST_ALONE && vma->vm_pgoff + vma_pages(vma) <= pages;
}

/**
 * openmosix_is_taken - is it a mapping of a file that has gone along as memory?
 * @vma: a mapping of a process that is away, at its home
 *
 * Other files that it maps writable are kept.
 */
bool openmosix_is_taken(const struct vm_area_struct *vma)
{
	return (vma->vm_flags & (VM_SHARED | VM_OPENMOSIX_KEPT | VM_OPENMOSIX_FAMILY)) == VM_SHARED &&
	       vma->vm_file && !vma_is_anon_shmem(vma);
}

/**
 * openmosix_changes_silently - may what is mapped change without notice?
 * @vma: a mapping, not of anonymous memory
 *
 * So it does by stores, and by writes to what is no file of anybody's, such as
 * what memfd_create() makes.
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
 * openmosix_shares - may others see what the process does to a mapping, or the process what they do?
 * @vma: a mapping
 *
 * Return: OPENMOSIX_STAY_* bits that tell why, 0 if it can be elsewhere.
 */
u32 openmosix_shares(struct vm_area_struct *vma)
{
	if (!vma->vm_file || !(vma->vm_flags & VM_MAYSHARE))
		return 0;
	if (!vma_is_anon_shmem(vma))
		return openmosix_changes_silently(vma) && !is_alone(vma) ? OPENMOSIX_STAY_MONKEY : 0;
	if (moves_as_memory(vma))
		return 0;
	return openmosix_is_nameless(vma) ? OPENMOSIX_STAY_SHM : OPENMOSIX_STAY_MONKEY;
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
 * openmosix_uses_shared - has a process touched memory that it shares since this was asked last?
 * @mm: its address space
 */
enum openmosix_sharing openmosix_uses_shared(struct mm_struct *mm)
{
	enum openmosix_sharing found = OPENMOSIX_SHARES_NOTHING;
	struct vm_area_struct *vma;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		bool touched = false;

		if (!openmosix_shares(vma))
			continue;
		found = max(found, OPENMOSIX_SHARES_QUIETLY);
		if (vma_pages(vma) > LOOKED_THROUGH) {
			touched = true;
		} else {
			walk_page_range(mm, vma->vm_start, vma->vm_end, &touched_ops, &touched);
			/* A processor that knows the page marks it no more. */
			if (touched)
				flush_tlb_range(vma, vma->vm_start, vma->vm_end);
		}
		if (touched)
			found = max(found, openmosix_joins(vma) ? OPENMOSIX_USES_FAMILYS : OPENMOSIX_USES_SHARED);
	}
	mmap_read_unlock(mm);
	return found;
}

/* Has a thread a stack there, or a robust futex locked anywhere? What is not in memory is not known. */
static bool depends_on_kept(struct mm_struct *mm, struct task_struct *thread)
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
 * openmosix_keep_shared - mark what is kept at home, as the current process leaves
 * @gathers: others come, too, with whom it shares memory: that is marked as theirs
 *
 * Whoever else uses it may be gone before the process is back. That changes
 * nothing: the guest does not have it. All threads stand still.
 *
 * Return: false if the process has to stay after all: it needs such memory for
 * its next signal, or would have to tell those who wait for it there if it died.
 */
bool openmosix_keep_shared(bool gathers)
{
	struct mm_struct *mm = current->mm;
	struct task_struct *thread;
	struct vm_area_struct *vma;
	bool leaves = true;
	bool any = false;

	mmap_write_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		bool shares;

		if (openmosix_is_taken(vma) || openmosix_joins(vma))
			openmosix_delegate(vma->vm_file);
		shares = openmosix_shares(vma);
		if (gathers && shares && openmosix_joins(vma)) {
			vm_flags_set(vma, VM_OPENMOSIX_FAMILY);
		} else if (shares) {
			vm_flags_set(vma, VM_OPENMOSIX_KEPT);
			any = true;
		}
	}
	if (any) {
		guard(rcu)();
		for_each_thread(current, thread)
			leaves &= !depends_on_kept(mm, thread);
	}
	mmap_write_unlock(mm);
	return leaves;
}

/**
 * openmosix_mark - mark a mapping of the current process
 * @addr: an address in it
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
 * openmosix_keep_new - mark a mapping that the current process has made while it is away, if it is shared
 * @addr: its first address
 *
 * Return: whether its pages are kept.
 */
bool openmosix_keep_new(unsigned long addr)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	bool kept;

	mmap_read_lock(mm);
	vma = vma_lookup(mm, addr);
	kept = vma && (openmosix_shares(vma) || openmosix_is_taken(vma));
	mmap_read_unlock(mm);
	if (kept)
		openmosix_mark(addr, VM_OPENMOSIX_KEPT);
	return kept;
}

/**
 * openmosix_unkeep - take the marks off: the process is at home
 * @mm: its address space
 */
void openmosix_unkeep(struct mm_struct *mm)
{
	struct vm_area_struct *vma;

	mmap_write_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma)
		if (vma->vm_flags & (VM_OPENMOSIX_KEPT | VM_OPENMOSIX_FAMILY))
			vm_flags_clear(vma, VM_OPENMOSIX_KEPT | VM_OPENMOSIX_FAMILY);
	mmap_write_unlock(mm);
}

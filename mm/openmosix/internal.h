/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Internal interfaces of mm/openmosix/. Callers hold mmap_lock for reading.
 */
#ifndef __MM_OPENMOSIX_H
#define __MM_OPENMOSIX_H

#include <linux/leafops.h>
#include <linux/mm.h>
#include <linux/pagemap.h>

void openmosix_set_limit(unsigned int which, unsigned long was, unsigned long soft);
bool openmosix_has_own_page(struct mm_struct *mm, unsigned long addr);
bool openmosix_is_own(struct vm_area_struct *vma, unsigned long addr, pte_t pte);
int openmosix_find_page(struct vm_area_struct *vma, unsigned long addr, enum fault_flag flags,
			struct page **page);
bool openmosix_accepts_anon_pages(const struct vm_area_struct *vma);
int openmosix_share_anon_vma(struct mm_struct *mm, unsigned long addr);
void openmosix_drop_shmem(struct vm_area_struct *vma, unsigned long start, unsigned long len);
long openmosix_open_files(struct inode *inode);
bool openmosix_is_retained(const struct vm_area_struct *vma);
bool openmosix_may_delegate(struct vm_area_struct *vma);
void openmosix_delegate(struct file *file);
unsigned long openmosix_delegatee(struct address_space *mapping);
int openmosix_store_pages(struct vm_area_struct *vma, unsigned long addr, struct page **pages,
			  unsigned long nr);
bool openmosix_has_guards(struct vm_area_struct *vma, unsigned long start, unsigned long end);

/* Check whether @pte is the marker of a guard page. */
static inline bool openmosix_is_guard(pte_t pte)
{
	return softleaf_is_guard_marker(softleaf_from_pte(pte));
}

/* Check whether the process can store to the file through @vma, now or after mprotect(). */
static inline bool openmosix_may_write(const struct vm_area_struct *vma)
{
	return (vma->vm_flags & (VM_SHARED | VM_MAYWRITE)) == (VM_SHARED | VM_MAYWRITE);
}

/* Check for shared anonymous memory, as opposed to an unlinked file or a memfd. */
static inline bool openmosix_is_anon_shared(const struct vm_area_struct *vma)
{
	return IS_PRIVATE(file_inode(vma->vm_file)) &&
	       !strcmp(vma->vm_file->f_path.dentry->d_name.name, "dev/zero");
}

/* Size of the mapped file in pages, rounded down. */
static inline pgoff_t openmosix_file_pages(const struct vm_area_struct *vma)
{
	return i_size_read(file_inode(vma->vm_file)) >> PAGE_SHIFT;
}

/* Check whether @vma covers its whole object. Round up: a semaphore is smaller than a page. */
static inline bool openmosix_is_whole(const struct vm_area_struct *vma)
{
	return !vma->vm_pgoff &&
	       vma_pages(vma) == DIV_ROUND_UP(i_size_read(file_inode(vma->vm_file)), PAGE_SIZE);
}

#endif

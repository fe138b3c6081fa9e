/* SPDX-License-Identifier: GPL-2.0-only */
/* Functions that the openmosix files of mm/ share. mmap_lock is held for reading. */
#ifndef __MM_OPENMOSIX_H
#define __MM_OPENMOSIX_H

#include <linux/mm.h>
#include <linux/pagemap.h>

bool openmosix_is_own(struct vm_area_struct *vma, unsigned long addr, pte_t pte);
int openmosix_find_page(struct vm_area_struct *vma, unsigned long addr, enum fault_flag flags,
			struct page **page);
void openmosix_drop_shmem(struct vm_area_struct *vma, unsigned long start, unsigned long len);
long openmosix_open_files(struct inode *inode);
bool openmosix_is_retained(const struct vm_area_struct *vma);
void openmosix_delegate(struct file *file);
unsigned long openmosix_delegatee(struct address_space *mapping);
int openmosix_store_pages(struct vm_area_struct *vma, unsigned long addr, struct page **pages,
			  unsigned long nr);

/* May the process store to the file through this mapping, now or after mprotect()? */
static inline bool openmosix_may_write(const struct vm_area_struct *vma)
{
	return (vma->vm_flags & (VM_SHARED | VM_MAYWRITE)) == (VM_SHARED | VM_MAYWRITE);
}

/* Is it shared anonymous memory, as opposed to an unlinked file or a memfd? */
static inline bool openmosix_is_nameless(const struct vm_area_struct *vma)
{
	return IS_PRIVATE(file_inode(vma->vm_file)) &&
	       !strcmp(vma->vm_file->f_path.dentry->d_name.name, "dev/zero");
}

/* Whole pages of the file that is mapped. */
static inline pgoff_t openmosix_file_pages(const struct vm_area_struct *vma)
{
	return i_size_read(file_inode(vma->vm_file)) >> PAGE_SHIFT;
}

/* Does a mapping show all of its object? A semaphore has a few bytes of a page. */
static inline bool openmosix_is_whole(const struct vm_area_struct *vma)
{
	return !vma->vm_pgoff &&
	       vma_pages(vma) == DIV_ROUND_UP(i_size_read(file_inode(vma->vm_file)), PAGE_SIZE);
}

#endif

/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The layout of an address space: the kinds of its mappings, and its size.
 */
#ifndef _LINUX_OPENMOSIX_VMA_H
#define _LINUX_OPENMOSIX_VMA_H

#include <linux/mm.h>
#include <linux/openmosix/home_file.h>

/**
 * enum openmosix_vma_kind - how a mapping is backed
 */
enum openmosix_vma_kind {
	OPENMOSIX_VMA_ANON = 1,	/* private memory; absent pages are zero */
	OPENMOSIX_VMA_FILE,	/* private file mapping; clean pages come from home */
	OPENMOSIX_VMA_SHARED,	/* read-only shared file mapping; all pages come from home */
	OPENMOSIX_VMA_SHMEM,	/* shared memory with one user; migrates like private memory */
	OPENMOSIX_VMA_SPECIAL,	/* the vDSO and its data, provided by each node */
	OPENMOSIX_VMA_PART,	/* part of a shared object, or a delegated file */
	OPENMOSIX_VMA_DROPPABLE,	/* private memory that is dropped instead of swapped */
	OPENMOSIX_VMA_KEPT,	/* home-resident: the guest has no pages */
	OPENMOSIX_VMA_FAMILY,	/* a whole object shared within a family */
	OPENMOSIX_VMA_FAMILY_PART,	/* part of an object shared within a family */
};

/**
 * struct openmosix_vma - description of one mapping
 * @start: first address
 * @end: end address, exclusive
 * @prot: PROT_* bits
 * @growsdown: the mapping is a stack
 * @advice: MADV_HUGEPAGE, MADV_NOHUGEPAGE or 0
 * @kind: enum openmosix_vma_kind
 * @may_write: the mapping is shared, and writable now or after mprotect()
 * @stay: OPENMOSIX_STAY_* bits
 * @shares: OPENMOSIX_STAY_* bits that apply only while the process uses the mapping
 * @file_ref: for a file mapping, the file mapping reference
 * @object: id of the family object that is mapped, or 0
 * @offset: byte offset of the mapping in the object
 * @size: size of the object in bytes
 */
struct openmosix_vma {
	unsigned long start;
	unsigned long end;
	u32 prot;
	u32 growsdown;
	u32 advice;
	u32 kind;
	u32 may_write;
	u32 stay;
	u32 shares;
	struct openmosix_file_ref file_ref;
	u64 object;
	u64 offset;
	u64 size;
};

/*
 * Flags for home-resident mappings and for mappings delegated to a family. <linux/mm.h> reserves
 * these bits for the architecture, and x86-64 does not use them.
 */
#define VM_OPENMOSIX_KEPT	INIT_VM_FLAG(HIGH_ARCH_6)
#define VM_OPENMOSIX_FAMILY	INIT_VM_FLAG(HIGH_ARCH_4)

/**
 * struct openmosix_lifted - the soft limits that openmosix_lift_limits() has replaced
 * @space: RLIMIT_AS
 * @data: RLIMIT_DATA
 */
struct openmosix_lifted {
	unsigned long space;
	unsigned long data;
};

/**
 * enum openmosix_limit - the effect of a cgroup's limit on memory that is on another node
 * @OPENMOSIX_LIMIT_FAILS: a charge that exceeds the limit fails
 * @OPENMOSIX_LIMIT_KILLS: such a charge is also an OOM event, whose victim is the current process
 * @OPENMOSIX_LIMIT_EXEMPT: the cgroup is not charged, unless it has been since the process left
 */
enum openmosix_limit {
	OPENMOSIX_LIMIT_FAILS,
	OPENMOSIX_LIMIT_KILLS,
	OPENMOSIX_LIMIT_EXEMPT,
};

/* mm/openmosix/vma.c */
bool openmosix_next_vma(struct mm_struct *mm, unsigned long from, struct openmosix_vma *out);
bool openmosix_is_pinned(struct page *const *pages, unsigned long nr);
void openmosix_zap_truncated(struct mm_struct *mm, unsigned long start, unsigned long len);
unsigned long openmosix_space_pages(void);
unsigned long openmosix_private_len(struct mm_struct *mm, unsigned long addr);
bool openmosix_near_map_limit(struct mm_struct *mm);
unsigned long openmosix_stack_pages(struct mm_struct *mm);
bool openmosix_range_has(struct mm_struct *mm, unsigned long start, unsigned long len, u32 kinds);
bool openmosix_range_writable(unsigned long start, unsigned long len);
struct vm_area_struct *openmosix_grow_stack(struct mm_struct *mm, unsigned long addr);
void openmosix_grow(struct mm_struct *mm, unsigned long addr);
u32 openmosix_vma_stay(struct vm_area_struct *vma);
bool openmosix_is_special(const struct vm_area_struct *vma);
int openmosix_read_special(struct vm_area_struct *vma, unsigned long addr, void *data, size_t len);
bool openmosix_is_shmem(const struct vm_area_struct *vma);
bool openmosix_is_common(const struct vm_area_struct *vma);
bool openmosix_is_home_resident(const struct vm_area_struct *vma);
void openmosix_forget_probes(struct mm_struct *mm);
bool openmosix_mm_claim(struct mm_struct *mm, bool is_guest);
void openmosix_mm_free(struct mm_struct *mm, bool no_huge);

/* mm/openmosix/layout.c */
bool openmosix_may_defer_layout(void);
void openmosix_set_limit(unsigned int which, unsigned long was, unsigned long soft);
unsigned long openmosix_mmap_base(void);
void openmosix_set_mmap_base(unsigned long base);
unsigned long openmosix_find_room(unsigned long hint, unsigned long len);
struct openmosix_lifted openmosix_lift_limits(void);
void openmosix_restore_limits(struct openmosix_lifted lifted);

/* mm/openmosix/size.c */
unsigned long openmosix_resident(struct mm_struct *mm);
unsigned long openmosix_private(struct mm_struct *mm);
unsigned long openmosix_needed(struct mm_struct *mm);
long openmosix_show_resident(struct mm_struct *mm, struct mem_cgroup **group, unsigned long shown,
			     u64 bytes, enum openmosix_limit limit);
unsigned long openmosix_peak(struct mm_struct *mm);

#endif /* _LINUX_OPENMOSIX_VMA_H */

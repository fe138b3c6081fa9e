/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The pages of a migrating process: finding, copying, installing and freeing them.
 */
#ifndef _LINUX_OPENMOSIX_PAGES_H
#define _LINUX_OPENMOSIX_PAGES_H

#include <linux/types.h>

struct mm_struct;
struct openmosix_file_ref;
struct page;
struct vm_fault;

/**
 * enum openmosix_page_scope - the pages that an image contains
 */
enum openmosix_page_scope {
	OPENMOSIX_PAGES_PRIVATE,	/* those of private mappings */
	OPENMOSIX_PAGES_OWN,	/* also shared memory that has no other user */
	OPENMOSIX_PAGES_FAMILY,	/* also the objects of the family */
};

/**
 * enum openmosix_huge - where a process may use huge pages
 */
enum openmosix_huge {
	OPENMOSIX_HUGE_NEVER,
	OPENMOSIX_HUGE_ADVISED,	/* only after MADV_HUGEPAGE */
	OPENMOSIX_HUGE_ALWAYS,
};

/* mm/openmosix/runs.c */
long openmosix_next_run(struct mm_struct *mm, unsigned long *addr, unsigned long max,
			enum openmosix_page_scope scope, bool *blank);
unsigned long openmosix_next_shared_run(struct mm_struct *mm, unsigned long *addr,
					unsigned long end, unsigned long max);

/* mm/openmosix/pages.c */
long openmosix_get_pages(struct mm_struct *mm, unsigned long addr, unsigned long nr,
			 struct page **pages);
void openmosix_put_pages(struct page **pages, unsigned long nr);
unsigned long openmosix_new_pages(struct page **pages, unsigned long nr);
int openmosix_map_pages(struct mm_struct *mm, unsigned long addr, struct page **pages,
			unsigned long nr);
int openmosix_put_page(struct mm_struct *mm, unsigned long addr, const void *data);
int openmosix_supply_page(struct mm_struct *mm, unsigned long addr, const void *data);
void openmosix_release(struct mm_struct *mm);
void openmosix_unlock_fault(struct vm_fault *vmf);
bool openmosix_is_probe(const struct vm_fault *vmf);

/* mm/openmosix/access.c */
long openmosix_get_file_pages(struct mm_struct *mm, unsigned long addr,
			      const struct openmosix_file_ref *file_ref, unsigned long nr,
			      struct page **pages);
int openmosix_peek_page(struct mm_struct *mm, unsigned long addr, void *data);
int openmosix_take_page(struct mm_struct *mm, unsigned long addr, void *data, struct page **held);
bool openmosix_copy_taken(struct page *page, void *data);
int openmosix_read(struct mm_struct *mm, unsigned long addr, void *data, size_t len);
int openmosix_fresh_page(struct mm_struct *mm, unsigned long addr, void *data);
int openmosix_patch_page(struct mm_struct *mm, unsigned long addr, const u8 *data, size_t len,
			 bool skips_zeros);
bool openmosix_is_held(struct mm_struct *mm, unsigned long addr);

/* mm/openmosix/guards.c */
unsigned long openmosix_next_guard(struct mm_struct *mm, unsigned long *addr);
int openmosix_install_guard(unsigned long start, unsigned long end);

/* mm/openmosix/huge.c */
u32 openmosix_huge_policy(struct mm_struct *mm, bool no_huge);
void openmosix_allow_huge(u32 policy);
unsigned long openmosix_collapse_next(struct mm_struct *mm, unsigned long addr);

#endif /* _LINUX_OPENMOSIX_PAGES_H */

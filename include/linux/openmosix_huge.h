/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Transparent huge pages of migrating processes, for openmosix/sys/huge.rs.
 */
#ifndef _LINUX_OPENMOSIX_HUGE_H
#define _LINUX_OPENMOSIX_HUGE_H

#include <linux/types.h>

struct mm_struct;

/**
 * enum openmosix_huge - where a process may use huge pages
 */
enum openmosix_huge {
	OPENMOSIX_HUGE_NEVER,
	OPENMOSIX_HUGE_ADVISED,	/* only after MADV_HUGEPAGE */
	OPENMOSIX_HUGE_ALWAYS,
};

/* mm/openmosix/huge.c */
u32 openmosix_huge_policy(struct mm_struct *mm, bool no_huge);
void openmosix_allow_huge(u32 policy);
unsigned long openmosix_collapse_next(struct mm_struct *mm, unsigned long addr);

#endif /* _LINUX_OPENMOSIX_HUGE_H */

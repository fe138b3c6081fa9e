/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Shared memory: its use, its delegation to a guest, and the objects of families.
 */
#ifndef _LINUX_OPENMOSIX_SHARED_H
#define _LINUX_OPENMOSIX_SHARED_H

#include <linux/mm_types.h>

struct openmosix_vma;

/**
 * enum openmosix_sharing - a process's recent use of memory that it shares
 */
enum openmosix_sharing {
	OPENMOSIX_SHARES_NOTHING,	/* no shared memory */
	OPENMOSIX_SHARES_IDLE,	/* shared memory was not accessed */
	OPENMOSIX_USES_FAMILY_ONLY,	/* accessed only memory that a family can migrate */
	OPENMOSIX_USES_SHARED,	/* accessed other shared memory */
};

/**
 * enum openmosix_writeback - the pages of a mapping to write back when its process exits
 */
enum openmosix_writeback {
	OPENMOSIX_WRITEBACK_NONE,
	OPENMOSIX_WRITEBACK_TOUCHED,	/* accessed pages; another process writes the rest */
	OPENMOSIX_WRITEBACK_ALL,
};

/* mm/openmosix/shared.c */
u32 openmosix_shares(struct vm_area_struct *vma);
bool openmosix_changes_silently(struct vm_area_struct *vma);
enum openmosix_sharing openmosix_uses_shared(struct mm_struct *mm, bool small);
bool openmosix_mark_shared(bool with_family);
bool openmosix_is_delegated_file(const struct vm_area_struct *vma);
void openmosix_mark(unsigned long addr, vm_flags_t flag);
bool openmosix_mark_new_shared(unsigned long addr);
void openmosix_unmark_shared(struct mm_struct *mm);

/* mm/openmosix/delegate.c */
bool openmosix_can_restart(void);
enum openmosix_writeback openmosix_writeback_at(struct mm_struct *mm, unsigned long addr);
bool openmosix_is_needed(unsigned long start, unsigned long len);
void openmosix_end_delegation(struct mm_struct *mm);
bool openmosix_must_return(struct mm_struct *mm, dev_t device);

/* mm/openmosix/family.c */
bool openmosix_can_share(void);
bool openmosix_share(void);
bool openmosix_is_family_object(struct vm_area_struct *vma);
void openmosix_describe_object(const struct vm_area_struct *vma, struct openmosix_vma *out);
bool openmosix_family_is_complete(struct task_struct *const *family, u32 nr);
bool openmosix_is_family_only(struct mm_struct *mm, struct task_struct *const *family, u32 nr);
bool openmosix_next_transfer_range(struct vm_area_struct *vma, unsigned long *addr,
				   unsigned long *end);
unsigned long openmosix_object_user(unsigned int fd);
unsigned long openmosix_next_object_user(void);
bool openmosix_family(struct mm_struct *mm, struct mm_struct **members, unsigned long capacity,
		      unsigned long *nr);
struct task_struct *openmosix_user(struct mm_struct *mm);
struct file *openmosix_new_object(unsigned long size);
int openmosix_map_object(struct file *object, const struct openmosix_vma *vma);

/* openmosix/hooks.rs */
void openmosix_recall(unsigned long mm);

#endif /* _LINUX_OPENMOSIX_SHARED_H */

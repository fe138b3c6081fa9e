/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The CPUs and the memory that guests may use on this node.
 */
#ifndef _LINUX_OPENMOSIX_ROOM_H
#define _LINUX_OPENMOSIX_ROOM_H

#include <linux/types.h>

struct kernel_clone_args;
struct mm_struct;
struct task_struct;

/* The control group of the guests, below the root of the hierarchy. */
#define OPENMOSIX_SLICE		"/openmosix.slice"

/**
 * struct openmosix_group_memory - the tightest memory limit of a control group and its ancestors
 * @limit: the limit in bytes, or 0 if there is none
 * @free: the bytes below the limit that are unused or can be reclaimed
 * @swap: the bytes that the group may still swap out
 */
struct openmosix_group_memory {
	u64 limit;
	u64 free;
	u64 swap;
};

/* mm/openmosix/room.c */
u64 openmosix_free_swap(void);
u64 openmosix_commit_limit(void);
void openmosix_slice_memory(struct openmosix_group_memory *out);
void openmosix_own_group_memory(struct openmosix_group_memory *out);
u64 openmosix_dirty_bytes(struct mm_struct *mm);

/* kernel/openmosix/slice.c */
u64 openmosix_slice_number(const char *name);
u32 openmosix_slice_cpus(void);
pid_t openmosix_clone_into_slice(struct kernel_clone_args *args);

/* kernel/openmosix/cpus.c */
u32 openmosix_cpus(void);
u32 openmosix_cpu_ids(void);
void openmosix_set_cpus(u32 cpus);
u32 openmosix_allowed_cpus(struct task_struct *task, u32 *cpus, u32 capacity);
bool openmosix_is_confined(struct task_struct *task, const u32 *cpus, u32 count);
int openmosix_confine(struct task_struct *task, const u32 *cpus, u32 count);

/* kernel/openmosix/sched.c */
u32 openmosix_cpu_load(u32 cpu);

#endif /* _LINUX_OPENMOSIX_ROOM_H */

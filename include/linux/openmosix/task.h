/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The state of a task: its registered user addresses, its stay reasons and its system call.
 */
#ifndef _LINUX_OPENMOSIX_TASK_H
#define _LINUX_OPENMOSIX_TASK_H

#include <linux/types.h>

struct task_struct;

/**
 * struct openmosix_registrations - user addresses that a task has registered with the kernel
 */
struct openmosix_registrations {
	u64 rseq;
	u32 rseq_len;
	u32 rseq_sig;
	u64 robust_list;
	u64 clear_child_tid;
	u64 altstack;
	u64 altstack_size;
	u32 altstack_flags;
	u32 rseq_cpu;	/* values last written to the rseq area */
	u32 rseq_cid;
	u32 rseq_node;
};

/* kernel/openmosix/task.c */
u32 openmosix_task_stay(struct task_struct *task);
void openmosix_set_asleep(bool asleep);
bool openmosix_is_asleep(void);
bool openmosix_lost_fd(void);
void openmosix_registrations_get(struct openmosix_registrations *out);
void openmosix_registrations_clear(void);
void openmosix_registrations_set(const struct openmosix_registrations *in);
void openmosix_after_call(void);
void openmosix_intercept(void);
void openmosix_raise_resume(void);
void openmosix_raise_restart(void);
bool openmosix_writes_in_parts(unsigned int fd);
bool openmosix_is_stream(unsigned int fd);
bool openmosix_is_device(unsigned int fd);
unsigned int openmosix_fdtable_size(void);
bool openmosix_restarts_here(void);
void openmosix_end_restart(void);
void openmosix_set_restart_pointer(u32 nr, unsigned long addr);
unsigned long openmosix_restart_pointer(u32 nr);

#endif /* _LINUX_OPENMOSIX_TASK_H */

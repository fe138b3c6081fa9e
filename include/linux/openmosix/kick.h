/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Interrupting a task for a request, and continuing a futex wait afterwards.
 */
#ifndef _LINUX_OPENMOSIX_KICK_H
#define _LINUX_OPENMOSIX_KICK_H

#include <linux/limits.h>
#include <linux/types.h>

struct task_struct;

/* Value of task->openmosix_kick in a stopped task that was woken for a request. */
#define OPENMOSIX_UNSTOPPED U64_MAX

/* kernel/openmosix/kick.c */
bool openmosix_awaits_futex(struct task_struct *task);
void openmosix_kick(struct task_struct *task);
void openmosix_quiesce(struct task_struct *task);
void openmosix_quiesce_threads(struct task_struct *task);
u32 openmosix_quiesced_threads(struct task_struct *task);
u32 openmosix_waiting_threads(struct task_struct *task);
void openmosix_interrupt_futex_waits(struct task_struct *task);
void openmosix_kick_threads(struct task_struct *task);
void openmosix_forget_kick(void);
u64 openmosix_take_kick(void);
bool openmosix_kick_later(s64 time);

/* kernel/openmosix/futex.c */
long openmosix_futex(const u64 *args, u64 waited);
bool openmosix_restarts_futex(u64 uaddr);
u64 openmosix_futex_waited(u64 timeout);

#endif /* _LINUX_OPENMOSIX_KICK_H */

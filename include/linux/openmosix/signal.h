/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The signals of a migrated task.
 */
#ifndef _LINUX_OPENMOSIX_SIGNAL_H
#define _LINUX_OPENMOSIX_SIGNAL_H

#include <linux/signal_types.h>

struct task_struct;

/**
 * struct openmosix_signal - a signal that the home node has dequeued for delivery
 * @info: siginfo
 * @action: the handler, as user space set it
 * @blocked: mask at the moment of delivery
 * @saved: mask to restore afterwards, if @has_saved (sigsuspend(), ppoll() ...)
 * @has_saved: @saved is valid
 */
struct openmosix_signal {
	struct kernel_siginfo info;
	struct sigaction action;
	u64 blocked;
	u64 saved;
	bool has_saved;
};

/* kernel/openmosix/signal.c */
void openmosix_kill(struct task_struct *task);
void openmosix_consume_kill(void);
bool openmosix_die_without_core(u32 sig);
void openmosix_fail_exit(u32 sig);
bool openmosix_next_signal(struct openmosix_signal *out);
void openmosix_unstop(struct task_struct *task);
bool openmosix_is_stopped(struct task_struct *task);
int openmosix_deliver_signal(const struct openmosix_signal *in);
u64 openmosix_blocked(void);
bool openmosix_is_quiet(void);
void openmosix_set_blocked(u64 blocked);
bool openmosix_has_call_mask(void);
void openmosix_end_call_mask(void);
void openmosix_get_action(int sig, struct sigaction *out);
void openmosix_set_action(int sig, const struct sigaction *in);
bool openmosix_handled(int sig);
bool openmosix_dumps_core(void);
bool openmosix_will_terminate(void);
void openmosix_unstop_threads(struct task_struct *task);
bool openmosix_end_unstop(void);

#endif /* _LINUX_OPENMOSIX_SIGNAL_H */

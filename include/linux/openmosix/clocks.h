/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The clocks of a guest, and the sleep of its home node.
 */
#ifndef _LINUX_OPENMOSIX_CLOCKS_H
#define _LINUX_OPENMOSIX_CLOCKS_H

#include <linux/types.h>

struct task_struct;

/**
 * struct openmosix_offsets - the clocks of a guest minus those of its node, in nanoseconds
 * @monotonic: CLOCK_MONOTONIC
 * @boottime: CLOCK_BOOTTIME
 * @realtime: CLOCK_REALTIME
 */
struct openmosix_offsets {
	s64 monotonic;
	s64 boottime;
	s64 realtime;
};

/* kernel/openmosix/clocks.c */
int openmosix_set_clocks(const struct openmosix_offsets *ahead);
s64 openmosix_realtime_ahead(void);
s64 openmosix_clock_epoch(void);
void openmosix_stop_clocks(struct task_struct *task);
bool openmosix_clocks_stopped(struct task_struct *task);
int openmosix_restart_clocks(struct task_struct *task, const struct openmosix_offsets *ahead,
			     u32 epoch);

/* kernel/openmosix/sleep.c */
int openmosix_register_sleep(void);
void openmosix_freeze_for_sleep(void);

/* openmosix/hooks.rs */
void openmosix_announce_sleep(bool is_asleep);

#endif /* _LINUX_OPENMOSIX_CLOCKS_H */

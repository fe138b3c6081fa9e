// SPDX-License-Identifier: GPL-2.0-only
/*
 * The time of the boot. A recovering client takes a later time of a file for a change since the
 * crash, so the earliest value is the safe one: the clock may have been stepped in both directions.
 */
#include <linux/pvclock_gtod.h>
#include <linux/timekeeper_internal.h>

#include "server.h"

static ktime_t boot_time = KTIME_MAX;
/* No disk is mounted before this uptime. It offsets the error of a hardware clock that counts seconds. */
static ktime_t earliest_mount;

/* Runs under the timekeeper's lock: once at its registration, and then after each update. */
static int note_step(struct notifier_block *block, unsigned long was_set, void *data)
{
	const struct timekeeper *keeper = data;

	if (keeper->offs_real < boot_time)
		WRITE_ONCE(boot_time, keeper->offs_real);
	return NOTIFY_OK;
}

void mfs_vfs_boot_time(struct timespec64 *time)
{
	*time = ktime_to_timespec64(ktime_add_safe(READ_ONCE(boot_time), earliest_mount));
}

static int __init start_clock(void)
{
	static struct notifier_block steps = { .notifier_call = note_step };

	return pvclock_gtod_register_notifier(&steps);
}
fs_initcall(start_clock);

static int __init note_uptime(void)
{
	earliest_mount = ktime_get_coarse();
	return 0;
}
late_initcall(note_uptime);

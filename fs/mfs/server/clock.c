// SPDX-License-Identifier: GPL-2.0-only
/*
 * Relates the times of files to the boot. A recovering client takes a time after the boot for a change
 * since the crash, so the earliest value is the safe one: the clock may have been stepped in both
 * directions.
 */
#include <linux/pvclock_gtod.h>
#include <linux/timekeeper_internal.h>

#include "server.h"

static ktime_t boot_time = KTIME_MAX;
/* No disk is mounted before this uptime. It offsets the error of a hardware clock that counts seconds. */
static ktime_t earliest_mount;
/* The uptime at which the clock was last set. */
static ktime_t stepped_at;

/* Runs under the timekeeper's lock: once at its registration, and then after each update. */
static int note_step(struct notifier_block *block, unsigned long was_set, void *data)
{
	const struct timekeeper *keeper = data;

	if (keeper->offs_real < boot_time)
		WRITE_ONCE(boot_time, keeper->offs_real);
	if (was_set)
		WRITE_ONCE(stepped_at, ktime_get_mono_fast_ns());
	return NOTIFY_OK;
}

/** mfs_latest_uptime - the latest uptime that @time of a file can stand for, if it may @lag behind */
s64 mfs_latest_uptime(struct timespec64 time, s64 lag)
{
	ktime_t real = ktime_add_safe(max(timespec64_to_ktime(time), 0), lag);
	s64 after_step = real - ktime_mono_to_real(0);
	s64 before_step = min(real - READ_ONCE(boot_time), READ_ONCE(stepped_at));

	return clamp(max(after_step, before_step), 0, ktime_get());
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

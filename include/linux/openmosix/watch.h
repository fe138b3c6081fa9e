/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Change detection for the files that a migrated process maps.
 */
#ifndef _LINUX_OPENMOSIX_WATCH_H
#define _LINUX_OPENMOSIX_WATCH_H

#include <linux/types.h>

struct inode;
struct mm_struct;
struct openmosix_watch;

/**
 * struct openmosix_area - a file mapping affected by file events
 * @start: first address
 * @end: end address, exclusive
 * @kept: bytes from @start to the end of the last page that was never truncated
 * @stay: OPENMOSIX_STAY_* bits that now require the process to return home
 * @changed: the guest's cached pages are stale
 * @ever_changed: they are, or have been after an earlier event
 */
struct openmosix_area {
	unsigned long start;
	unsigned long end;
	unsigned long kept;
	u32 stay;
	bool changed;
	bool ever_changed;
};

/* kernel/openmosix/watch.c */
int openmosix_watch_start(void);
void openmosix_watch_invalidate(struct inode *inode);
struct openmosix_watch *openmosix_watch_new(void);
void openmosix_watch_end(struct openmosix_watch *watch);
int openmosix_watch_range(struct openmosix_watch *watch, struct mm_struct *mm,
			  unsigned long start, unsigned long end);
void openmosix_watch_sleep(struct openmosix_watch *watch, bool asleep);
bool openmosix_watch_has_events(const struct openmosix_watch *watch);
u32 openmosix_watch_takes(const struct openmosix_watch *watch);
bool openmosix_watch_is_open(const struct openmosix_watch *watch);
bool openmosix_watch_take(struct openmosix_watch *watch);
bool openmosix_watch_next(struct openmosix_watch *watch, struct mm_struct *mm,
			  unsigned long from, struct openmosix_area *out);

#endif /* _LINUX_OPENMOSIX_WATCH_H */

// SPDX-License-Identifier: GPL-2.0-only
/* Notes when a program without a log changes a file; see openmosix/omfs/server/unlogged.rs. */
#include <linux/fsnotify_backend.h>
#include <linux/magic.h>
#include <linux/slab.h>

#include "server.h"

#define CHANGES	(FS_MODIFY | FS_ATTRIB | FS_MOVE_SELF | FS_CREATE | FS_DELETE | FS_MOVE)

/* The mark of a file that a hard client uses. It does not keep the inode in the cache. */
struct change_mark {
	struct fsnotify_mark mark;
	/* The monotonic time of the last unlogged change that the disk may lack, or zero. */
	atomic64_t changed_at;
	/* The same for the creation or renaming of the file itself. */
	atomic64_t named_at;
};

static struct fsnotify_group *changes __ro_after_init;

static struct change_mark *to_change_mark(struct fsnotify_mark *mark)
{
	return container_of(mark, struct change_mark, mark);
}

/* A change of names is reported under the lock of its directory, and so before the next one. */
static int note_change(struct fsnotify_mark *mark, u32 mask, struct inode *inode, struct inode *dir,
		       const struct qstr *name, u32 cookie)
{
	s64 now;

	if (mfs_is_logged())
		return 0;
	now = ktime_get_ns();
	atomic64_set(&to_change_mark(mark)->changed_at, now);
	if (mask & FS_MOVE_SELF)
		atomic64_set(&to_change_mark(mark)->named_at, now);
	return 0;
}

static void free_mark(struct fsnotify_mark *mark)
{
	kfree(to_change_mark(mark));
}

static const struct fsnotify_ops change_operations = {
	.handle_inode_event = note_change,
	.free_mark = free_mark,
};

/* Returns the latest monotonic time that the change time of @inode can stand for. */
static s64 last_change(struct inode *inode)
{
	struct timespec64 age = timespec64_sub(ns_to_timespec64(ktime_get_real_ns()),
					       inode_get_ctime(inode));
	s64 now = ktime_get_ns(), lag = inode->i_sb->s_time_gran + 2 * TICK_NSEC;

	return now + lag - clamp(timespec64_to_ns(&age), lag, now + lag);
}

/* Returns the mark of @inode with a reference. A new one takes any earlier change for unlogged. */
static struct change_mark *get_mark(struct inode *inode)
{
	struct fsnotify_mark *found = fsnotify_find_mark(inode, FSNOTIFY_OBJ_TYPE_INODE, changes);
	struct change_mark *new;
	s64 now, changed_at;

	if (found)
		return to_change_mark(found);
	new = kmalloc_obj(*new);
	if (!new)
		return NULL;
	fsnotify_init_mark(&new->mark, changes);
	new->mark.mask = CHANGES;
	new->mark.flags |= FSNOTIFY_MARK_FLAG_NO_IREF;
	now = ktime_get_ns();
	atomic64_set(&new->changed_at, now);
	atomic64_set(&new->named_at, now);
	if (fsnotify_add_inode_mark(&new->mark, inode, 0)) {
		fsnotify_put_mark(&new->mark);
		return NULL;
	}
	/* A concurrent change either finds the mark, or has already set the change time. */
	smp_mb();
	changed_at = last_change(inode);
	atomic64_cmpxchg(&new->changed_at, now, changed_at);
	atomic64_cmpxchg(&new->named_at, now, changed_at);
	return new;
}

/* Clears a time that is not after @synced_at, and returns its value. */
static s64 forget_until(atomic64_t *at, s64 synced_at)
{
	s64 time = atomic64_read(at);

	return time && time <= synced_at && atomic64_try_cmpxchg(at, &time, 0) ? 0 : time;
}

/*
 * Returns the monotonic time of the last unlogged change of @inode, or only @of_name, and zero if
 * the disk has it. The caller knows that for all changes up to @synced_at.
 */
s64 mfs_vfs_unlogged_at(struct inode *inode, bool of_name, s64 synced_at)
{
	struct change_mark *mark;
	s64 changed_at, named_at;

	if (inode->i_sb->s_magic == TMPFS_MAGIC)
		return 0;
	mark = changes ? get_mark(inode) : NULL;
	if (!mark)
		return last_change(inode);
	changed_at = forget_until(&mark->changed_at, synced_at);
	named_at = forget_until(&mark->named_at, synced_at);
	fsnotify_put_mark(&mark->mark);
	return of_name ? named_at : changed_at;
}

static int __init start_changes(void)
{
	struct fsnotify_group *group = fsnotify_alloc_group(&change_operations, 0);

	if (IS_ERR(group))
		return PTR_ERR(group);
	changes = group;
	return 0;
}
fs_initcall(start_changes);

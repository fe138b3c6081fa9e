// SPDX-License-Identifier: GPL-2.0-only
/* Notes when a program without a log changes a file; see openmosix/omfs/server/unlogged.rs. */
#include <linux/fsnotify_backend.h>
#include <linux/magic.h>
#include <linux/mount.h>
#include <linux/slab.h>

#include "server.h"

#define CHANGES	(FS_MODIFY | FS_ATTRIB | FS_MOVE_SELF | FS_CREATE | FS_DELETE | FS_MOVE)
#define WRITES	(OPENMOSIX_APPENDED | OPENMOSIX_OVERWRITTEN)

/* The mark of a file that a hard client uses. It does not keep the inode in the cache. */
struct change_mark {
	struct fsnotify_mark mark;
	/* Protects the fields below. */
	spinlock_t lock;
	/* For each kind, the monotonic time of the last change that the disk may lack, or zero. */
	s64 changed_at[MFS_UNLOGGED_KINDS];
	/* The size after the last change that the mark has noted. */
	loff_t size;
	/* The times do not yet include the changes from before the mark was attached. */
	bool is_new;
};

static struct fsnotify_group *changes __ro_after_init;

static struct change_mark *to_change_mark(struct fsnotify_mark *mark)
{
	return container_of(mark, struct change_mark, mark);
}

/* A change of names is reported under the lock of its directory, and so before the next one. */
static int note_change(struct fsnotify_group *group, u32 mask, const void *data, int data_type,
		       struct inode *dir, const struct qstr *name, u32 cookie,
		       struct fsnotify_iter_info *marks)
{
	struct fsnotify_mark *notified = fsnotify_iter_inode_mark(marks);
	bool is_logged = mfs_is_logged(), may_append = false;
	struct change_mark *mark;
	s64 now;

	if (!notified)
		return 0;
	mark = to_change_mark(notified);
	guard(spinlock)(&mark->lock);
	if (mask & FS_MODIFY) {
		loff_t size = i_size_read(fsnotify_data_inode(data, data_type));

		/* The event of a truncation has no path. That of fallocate() has. */
		may_append = data_type == FSNOTIFY_EVENT_PATH && size >= mark->size;
		mark->size = size;
	}
	if (is_logged)
		return 0;
	now = ktime_get_ns();
	mark->changed_at[MFS_UNLOGGED_ANY] = now;
	if (mask & FS_MOVE_SELF)
		mark->changed_at[MFS_UNLOGGED_NAME] = now;
	if (!may_append)
		mark->changed_at[MFS_UNLOGGED_NOT_APPEND] = now;
	return 0;
}

static void free_mark(struct fsnotify_mark *mark)
{
	kfree(to_change_mark(mark));
}

static const struct fsnotify_ops change_operations = {
	.handle_event = note_change,
	.free_mark = free_mark,
};

/* Returns the latest monotonic time that the change time of @inode can stand for. */
static s64 last_change(struct inode *inode)
{
	return mfs_latest_uptime(inode_get_ctime(inode), inode->i_sb->s_time_gran + 2 * TICK_NSEC);
}

/* Returns the mark of @inode with a reference. */
static struct change_mark *get_mark(struct inode *inode)
{
	struct fsnotify_mark *found = fsnotify_find_mark(inode, FSNOTIFY_OBJ_TYPE_INODE, changes);
	struct change_mark *new;

	if (found)
		return to_change_mark(found);
	new = kzalloc_obj(*new);
	if (!new)
		return NULL;
	fsnotify_init_mark(&new->mark, changes);
	new->mark.mask = CHANGES;
	new->mark.flags |= FSNOTIFY_MARK_FLAG_NO_IREF;
	spin_lock_init(&new->lock);
	new->is_new = true;
	if (fsnotify_add_inode_mark(&new->mark, inode, 0)) {
		fsnotify_put_mark(&new->mark);
		return NULL;
	}
	return new;
}

/*
 * Btrfs writes the times of a write only with its data. After a failed write no sync would bring them
 * to the disk, where the recovery of the next writer expects them.
 */
long mfs_vfs_dirty_times(const struct path *path)
{
	struct dentry *dentry = d_real(path->dentry, D_REAL_METADATA);
	struct iattr no_change = { .ia_valid = ATTR_FORCE };
	struct super_block *sb = dentry->d_sb;
	int error;

	if (sb->s_magic != BTRFS_SUPER_MAGIC || !d_is_reg(dentry) || sb_rdonly(sb))
		return -EOPNOTSUPP;
	if (!sb_start_write_trylock(sb))
		return -EBUSY;
	error = mnt_get_write_access(path->mnt);
	if (!error) {
		error = d_inode(dentry)->i_op->setattr(&nop_mnt_idmap, dentry, &no_change);
		mnt_put_write_access(path->mnt);
	}
	sb_end_write(sb);
	return error;
}

/* If a write may have left its times in memory only, makes them count as a new change. */
long mfs_vfs_note_unbuffered(const struct path *path)
{
	struct inode *real = d_inode(d_real(path->dentry, D_REAL_METADATA));
	struct change_mark *mark;
	long error;

	if (!(atomic_read(&real->i_openmosix) & OPENMOSIX_UNBUFFERED))
		return 0;
	error = mfs_vfs_dirty_times(path);
	if (error)
		return error;
	mark = changes ? get_mark(d_inode(path->dentry)) : NULL;
	if (!mark)
		return -ENOMEM;
	scoped_guard(spinlock, &mark->lock)
		mark->changed_at[MFS_UNLOGGED_ANY] = ktime_get_ns();
	atomic_andnot(OPENMOSIX_UNBUFFERED, &real->i_openmosix);
	fsnotify_put_mark(&mark->mark);
	return 0;
}

/* Adds what no event reports: earlier changes, stores, AIO, failed writes, and the kind of a write. */
static void note_unreported(struct change_mark *mark, struct inode *inode)
{
	/* Fully ordered: a concurrent change either finds the mark, or has set the change time. */
	int writes = atomic_fetch_andnot(WRITES, &inode->i_openmosix) & WRITES;
	unsigned long kinds = writes ? BIT(MFS_UNLOGGED_ANY) : 0;
	unsigned int kind;
	s64 time;

	if (writes & OPENMOSIX_OVERWRITTEN)
		kinds |= BIT(MFS_UNLOGGED_NOT_APPEND);
	if (mark->is_new)
		kinds = GENMASK(MFS_UNLOGGED_KINDS - 1, 0);
	mark->is_new = false;
	if (kinds & BIT(MFS_UNLOGGED_NOT_APPEND))
		mark->size = i_size_read(inode);
	/* An overlay does not copy the times that a store to a mapping has set. */
	time = writes && inode->i_sb->s_stack_depth ? ktime_get_ns() : last_change(inode);
	for_each_set_bit(kind, &kinds, MFS_UNLOGGED_KINDS)
		mark->changed_at[kind] = max(mark->changed_at[kind], time);
}

/*
 * Returns the monotonic time of the last unlogged change of @inode that is of @kind, and zero if the
 * disk has it. The caller knows that for all changes up to @synced_at.
 */
s64 mfs_vfs_unlogged_at(struct inode *inode, u32 kind, s64 synced_at)
{
	struct change_mark *mark;
	s64 changed_at;

	if (inode->i_sb->s_magic == TMPFS_MAGIC || WARN_ON_ONCE(kind >= MFS_UNLOGGED_KINDS))
		return 0;
	mark = changes ? get_mark(inode) : NULL;
	if (!mark)
		return last_change(inode);
	scoped_guard(spinlock, &mark->lock) {
		note_unreported(mark, inode);
		for (int each = 0; each < MFS_UNLOGGED_KINDS; each++)
			if (mark->changed_at[each] <= synced_at)
				mark->changed_at[each] = 0;
		changed_at = mark->changed_at[kind];
	}
	fsnotify_put_mark(&mark->mark);
	return changed_at;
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

// SPDX-License-Identifier: GPL-2.0-only
/*
 * Marks a shared mapping on the disk while a crash could leave it with a part of an update.
 *
 * No log has the stores of local programs and of soft clients, and their pages reach the disk in any
 * order. A hard client must not continue with such a file, so the mark makes it lose its locks. The
 * mark is an extended attribute with the identifier of the boot, and has no effect on later crashes.
 */
#include <linux/filelock.h>
#include <linux/mount.h>
#include <linux/pagemap.h>
#include <linux/sched/signal.h>
#include <linux/xattr.h>

#include "server.h"

#define INTENT_NAME	XATTR_TRUSTED_PREFIX "mfs.intent"

/* This boot has marked a file. */
static bool has_marks;

/* Returns the boot that has marked the file, or zero. */
u64 mfs_vfs_intent(struct file *file)
{
	__le64 boot;
	ssize_t size = __vfs_getxattr(file_dentry(file), file_inode(file), INTENT_NAME, &boot,
				      sizeof(boot));

	return size == sizeof(boot) ? le64_to_cpu(boot) : 0;
}

static bool is_marked(struct file *file)
{
	/* Wait for a removal that has been decided. */
	guard(rwsem_read)(&file_inode(file)->i_rwsem);
	return mfs_vfs_intent(file) == mfs_boot();
}

/* Like mnt_want_write(), but waits for a thaw killably, and only if it @may_wait. */
static int want_write(struct file *file, bool may_wait)
{
	struct super_block *sb = file_inode(file)->i_sb;
	int error;

	while (!sb_start_write_trylock(sb)) {
		if (!may_wait || fatal_signal_pending(current))
			return -EINTR;
		schedule_timeout_killable(HZ / 10);
	}
	error = mnt_get_write_access(file->f_path.mnt);
	if (error)
		sb_end_write(sb);
	return error;
}

static int write_mark(struct file *file)
{
	struct inode *inode = file_inode(file);
	__le64 boot = cpu_to_le64(mfs_boot());
	int error = want_write(file, true);

	if (error)
		return error;
	scoped_guard(rwsem_write, &inode->i_rwsem)
		error = __vfs_setxattr(file_mnt_idmap(file), file_dentry(file), inode, INTENT_NAME,
				       &boot, sizeof(boot), 0);
	mnt_drop_write(file->f_path.mnt);
	return error;
}

/* Syncs the file system of @file. Fails with -EBUSY during a freeze or a remount. */
long mfs_vfs_sync_disk(struct file *file)
{
	return mfs_sync_super(file_inode(file)->i_sb, false);
}

/* Marks the file if a hard client may be using it. The mark is on the disk when this returns. */
void mfs_vfs_set_intent(struct file *file, u16 writer)
{
	struct inode *inode = file_inode(file);
	int error;

	if (!(inode->i_sb->s_type->fs_flags & FS_REQUIRES_DEV) || !mfs_is_coherent(inode) ||
	    !mfs_has_client_locks(inode, writer) || !mfs_has_hard_clients())
		return;
	WRITE_ONCE(has_marks, true);
	error = is_marked(file) ? 0 : write_mark(file);
	if (!error)
		mfs_sync_quietly(file, false);
	else if (error != -EINTR)
		pr_warn_ratelimited("mfs: cannot protect the shared mapping of %pD against a crash (%pe)\n",
				    file, ERR_PTR(error));
}

static bool is_settled(struct file *file)
{
	return !mfs_has_unlogged_writers(file_inode(file)) && !mfs_has_dirty_pages(file) &&
	       !filemap_check_wb_err(file->f_mapping, 0);
}

static void clear_intent(struct file *file)
{
	struct inode *inode = file_inode(file);
	bool is_removed = false;

	if (!is_settled(file) || mfs_vfs_intent(file) != mfs_boot() || want_write(file, false))
		return;
	scoped_guard(rwsem_write, &inode->i_rwsem)
		is_removed = is_settled(file) &&
			     !__vfs_removexattr(file_mnt_idmap(file), file_dentry(file), INTENT_NAME);
	mnt_drop_write(file->f_path.mnt);
	if (is_removed)
		mfs_sync_quietly(file, false);
}

/** mfs_end_intent - follows the release of a local program's POSIX locks by close() or exit */
void mfs_end_intent(struct file *file)
{
	if (!READ_ONCE(has_marks) || mfs_has_unlogged_writers(file_inode(file)) ||
	    mfs_vfs_intent(file) != mfs_boot())
		return;
	/* The other files of the update may be closed by now. */
	if (!mfs_vfs_sync_disk(file))
		clear_intent(file);
}

/** mfs_update_intent - follows a successful @request, before its program can store to the file */
void mfs_update_intent(struct inode *inode, const struct file_lock_core *request)
{
	bool is_mapped = mapping_writably_mapped(inode->i_mapping);
	struct file *file = request->flc_file;

	if (is_mapped && request->flc_type != F_UNLCK &&
	    (mfs_has_dirty_pages(file) || mfs_has_unlogged_writers(inode)))
		mfs_vfs_set_intent(file, 0);
	else if (READ_ONCE(has_marks) && (is_mapped || mfs_has_client_locks(inode, 0)))
		clear_intent(file);
}

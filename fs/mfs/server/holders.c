// SPDX-License-Identifier: GPL-2.0-only
/* Stores the record of openmosix/omfs/server/holders.rs, an attribute of a disk's root directory. */
#include <linux/xattr.h>

#include "server.h"

#define HOLDERS_NAME	XATTR_TRUSTED_PREFIX "mfs.holders"

/* Reads the record of @sb, like getxattr(). */
long mfs_vfs_read_holders(struct super_block *sb, struct kvec buffer)
{
	if (!(sb->s_type->fs_flags & FS_REQUIRES_DEV))
		return -EOPNOTSUPP;
	return __vfs_getxattr(sb->s_root, d_inode(sb->s_root), HOLDERS_NAME, buffer.iov_base,
			      buffer.iov_len);
}

static int store(struct super_block *sb, struct kvec record)
{
	struct inode *root = d_inode(sb->s_root);
	struct timespec64 ctime;
	int error;

	if (sb_rdonly(sb) || !sb_start_write_trylock(sb))
		return -EAGAIN;
	inode_lock(root);
	openmosix_begin_touch(root);
	ctime = inode_get_ctime(root);
	error = __vfs_setxattr(&nop_mnt_idmap, sb->s_root, root, HOLDERS_NAME, record.iov_base,
			       record.iov_len, 0);
	/* A recovery tells by this time which changes of the directory a crash has undone. */
	inode_set_ctime_to_ts(root, ctime);
	mark_inode_dirty_sync(root);
	openmosix_end_touch(root);
	inode_unlock(root);
	sb_end_write(sb);
	return error;
}

/* Replaces the record. Fails with -EAGAIN if the disk is frozen or read-only. */
long mfs_vfs_write_holders(struct super_block *sb, struct kvec record)
{
	int error;

	if (!down_read_trylock(&sb->s_umount))
		return -EAGAIN;
	error = store(sb, record);
	up_read(&sb->s_umount);
	return error;
}

/* Writes the record to the disk, unless a freeze or a remount is about to do that. */
long mfs_vfs_sync_holders(struct super_block *sb)
{
	int error;

	if (!down_read_trylock(&sb->s_umount))
		return 0;
	error = sync_inode_metadata(d_inode(sb->s_root), 1);
	if (!error && sb->s_op->sync_fs)
		error = sb->s_op->sync_fs(sb, 1);
	up_read(&sb->s_umount);
	return error;
}

/* Calls mfs_visit_disk() if the disk is mounted. An unmount waits for that, and does not fail. */
void mfs_vfs_visit_disk(u64 device, u64 disk)
{
	struct super_block *sb = mfs_trylock_disk(device, disk);

	if (sb) {
		mfs_visit_disk(sb, device);
		up_read(&sb->s_umount);
	}
}

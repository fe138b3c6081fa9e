// SPDX-License-Identifier: GPL-2.0-only
/* Stores the record of openmosix/omfs/server/holders.rs, an attribute of a disk's root directory. */
#include <linux/mount.h>
#include <linux/xattr.h>

#include "server.h"

#define HOLDERS_NAME	XATTR_TRUSTED_PREFIX "mfs.holders"

/* Reads the record of the disk of @path, like getxattr(). */
long mfs_vfs_read_holders(const struct path *path, struct kvec buffer)
{
	struct super_block *sb = path->mnt->mnt_sb;

	if (!(sb->s_type->fs_flags & FS_REQUIRES_DEV))
		return -EOPNOTSUPP;
	return __vfs_getxattr(sb->s_root, d_inode(sb->s_root), HOLDERS_NAME, buffer.iov_base,
			      buffer.iov_len);
}

/* Replaces the record. Fails with -EAGAIN if the disk is frozen. */
long mfs_vfs_write_holders(const struct path *path, struct kvec record)
{
	struct dentry *root = path->mnt->mnt_sb->s_root;
	struct inode *inode = d_inode(root);
	int error = mfs_try_write(path->mnt);

	if (error)
		return error;
	inode_lock(inode);
	openmosix_begin_touch(inode);
	error = __vfs_setxattr(&nop_mnt_idmap, root, inode, HOLDERS_NAME, record.iov_base,
			       record.iov_len, 0);
	openmosix_end_touch(inode);
	inode_unlock(inode);
	mnt_drop_write(path->mnt);
	return error;
}

/* Writes the record to the disk, without the data of other files. */
long mfs_vfs_sync_holders(const struct path *path)
{
	struct super_block *sb = path->mnt->mnt_sb;
	int error = down_read_killable(&sb->s_umount);

	if (error)
		return error;
	error = sync_inode_metadata(d_inode(sb->s_root), 1);
	if (!error && sb->s_op->sync_fs)
		error = sb->s_op->sync_fs(sb, 1);
	up_read(&sb->s_umount);
	return error;
}

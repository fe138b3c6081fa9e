// SPDX-License-Identifier: GPL-2.0-only
/* Detects a file system that has stopped writing after an error. The VFS has no such test. */
#include <linux/magic.h>
#include <linux/mount.h>

#include "../../btrfs/fs.h"
#include "server.h"

/* A freeze or a remount holds s_umount, and the next check makes up for this one. */
static bool refuses_sync(struct super_block *sb)
{
	int error;

	if (!down_read_trylock(&sb->s_umount))
		return false;
	error = sb->s_op->sync_fs(sb, 0);
	up_read(&sb->s_umount);
	return error == -EIO || error == -EROFS;
}

bool mfs_has_failed(struct vfsmount *mnt)
{
	struct path root = { .mnt = mnt, .dentry = mnt->mnt_root };
	struct super_block *sb = mnt->mnt_sb;
	struct kstat stat;

	if (!strcmp(sb->s_type->name, "btrfs"))
		return BTRFS_FS_ERROR((struct btrfs_fs_info *)sb->s_fs_info);
	if (sb->s_magic == EXT4_SUPER_MAGIC)
		return refuses_sync(sb);
	return sb->s_magic == XFS_SUPER_MAGIC &&
	       vfs_getattr_nosec(&root, &stat, STATX_TYPE, AT_STATX_SYNC_AS_STAT) == -EIO;
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * Detects a file system that has stopped writing after an error. The VFS has no such test, and the
 * drivers may be modules, so this file reads their structures.
 */
#include <linux/mount.h>

#include "../../btrfs/fs.h"
/* Both drivers define this macro. */
#undef ASSERT
#include "../../ext4/ext4.h"
#include "server.h"

static bool is_type(const struct super_block *sb, const char *name)
{
	return !strcmp(sb->s_type->name, name);
}

/* ext4 notices that its journal has aborted only at the next change. */
static bool has_ext4_failed(struct super_block *sb)
{
	journal_t *journal = EXT4_SB(sb)->s_journal;

	return ext4_emergency_state(sb) || (journal && is_journal_aborted(journal));
}

bool mfs_has_failed(struct vfsmount *mnt)
{
	struct path root = { .mnt = mnt, .dentry = mnt->mnt_root };
	struct super_block *sb = mnt->mnt_sb;
	struct kstat stat;

	if (is_type(sb, "btrfs"))
		return BTRFS_FS_ERROR((struct btrfs_fs_info *)sb->s_fs_info);
	if (is_type(sb, "ext4") || is_type(sb, "ext3"))
		return has_ext4_failed(sb);
	return is_type(sb, "xfs") &&
	       vfs_getattr_nosec(&root, &stat, STATX_TYPE, AT_STATX_SYNC_AS_STAT) == -EIO;
}

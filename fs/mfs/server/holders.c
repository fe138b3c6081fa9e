// SPDX-License-Identifier: GPL-2.0-only
/*
 * Stores the record of openmosix/omfs/server/holders.rs, an attribute of a disk's root directory.
 *
 * The root file system keeps the records of those that cannot have the attribute.
 */
#include <linux/magic.h>
#include <linux/xattr.h>

#include "server.h"

#define HOLDERS_NAME	XATTR_TRUSTED_PREFIX "mfs.holders"

struct record_place {
	struct super_block *sb;
	char name[sizeof(HOLDERS_NAME ".0123456789abcdef")];
	/* The reference that keeps @sb, if it is not the file system that the record is about. */
	struct path root;
};

DEFINE_FREE(put_place, struct record_place, path_put(&_T.root))

/* Does a reboot destroy the files of @sb? */
bool mfs_vfs_is_volatile(struct super_block *sb)
{
	return sb->s_magic == TMPFS_MAGIC;
}

/* An overlay is excluded because it would wait for the thaw of its upper layer. */
static bool can_keep_record(struct super_block *sb)
{
	return !mfs_vfs_is_volatile(sb) && sb->s_magic != OVERLAYFS_SUPER_MAGIC &&
	       __vfs_getxattr(sb->s_root, d_inode(sb->s_root), HOLDERS_NAME, NULL, 0) != -EOPNOTSUPP;
}

/* Fails with -EOPNOTSUPP if @sb needs no record or cannot have one. */
static int locate(struct super_block *sb, struct record_place *place)
{
	struct path root;

	if (can_keep_record(sb)) {
		*place = (struct record_place){ .sb = sb, .name = HOLDERS_NAME };
		return 0;
	}
	if (mfs_vfs_is_volatile(sb) || mfs_vfs_root(&root))
		return -EOPNOTSUPP;
	*place = (struct record_place){ .sb = root.mnt->mnt_sb, .root = root };
	snprintf(place->name, sizeof(place->name), HOLDERS_NAME ".%016llx", mfs_vfs_disk_key(sb));
	return can_keep_record(place->sb) ? 0 : -EOPNOTSUPP;
}

/* Reads the record of @sb, like getxattr(). */
long mfs_vfs_read_holders(struct super_block *sb, struct kvec buffer)
{
	struct record_place place __free(put_place) = {};
	long result = locate(sb, &place);

	if (result)
		return result;
	result = __vfs_getxattr(place.sb->s_root, d_inode(place.sb->s_root), place.name,
				buffer.iov_base, buffer.iov_len);
	/* A read-only root may never take the record, although @sb is being written. */
	return result == -ENODATA && place.sb != sb && sb_rdonly(place.sb) ? -EOPNOTSUPP : result;
}

static int store(struct super_block *sb, const char *name, struct kvec record)
{
	struct inode *root = d_inode(sb->s_root);
	struct timespec64 ctime;
	int error;

	if (sb_rdonly(sb) || !sb_start_write_trylock(sb))
		return -EAGAIN;
	inode_lock(root);
	openmosix_begin_touch(root);
	ctime = inode_get_ctime(root);
	error = __vfs_setxattr(&nop_mnt_idmap, sb->s_root, root, name, record.iov_base,
			       record.iov_len, 0);
	/* A recovery tells by this time which changes of the directory a crash has undone. */
	inode_set_ctime_to_ts(root, ctime);
	mark_inode_dirty_sync(root);
	openmosix_end_touch(root);
	inode_unlock(root);
	sb_end_write(sb);
	return error;
}

/* Replaces the record. Fails with -EAGAIN if its disk is frozen or read-only. */
long mfs_vfs_write_holders(struct super_block *sb, struct kvec record)
{
	struct record_place place __free(put_place) = {};
	int error = locate(sb, &place);

	if (error)
		return error;
	if (!down_read_trylock(&place.sb->s_umount))
		return -EAGAIN;
	error = store(place.sb, place.name, record);
	up_read(&place.sb->s_umount);
	return error;
}

/* Writes the record to its disk, unless a freeze or a remount is about to do that. */
long mfs_vfs_sync_holders(struct super_block *sb)
{
	struct record_place place __free(put_place) = {};
	int error = locate(sb, &place);

	if (error || !down_read_trylock(&place.sb->s_umount))
		return error;
	error = sync_inode_metadata(d_inode(place.sb->s_root), 1);
	if (!error && place.sb->s_op->sync_fs)
		error = place.sb->s_op->sync_fs(place.sb, 1);
	up_read(&place.sb->s_umount);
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

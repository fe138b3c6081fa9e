// SPDX-License-Identifier: GPL-2.0-only
/*
 * The disk space that is left for the current task. The policy is in openmosix/recorder/space.rs.
 */
#include <linux/cred.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/openmosix_recorder.h>
#include <linux/quota.h>
#include <linux/statfs.h>

static u64 left_of(u64 used, u64 hard_limit, u64 soft_limit, s64 grace_end)
{
	bool is_overdue = soft_limit && grace_end && grace_end <= ktime_get_real_seconds();
	u64 limit = is_overdue ? soft_limit : hard_limit;

	return limit ? limit - min(used, limit) : U64_MAX;
}

static void apply_quota(struct super_block *sb, struct kqid id, struct openmosix_space *space)
{
	struct qc_dqblk quota = {};

	/* Reading a quota may create its entry on the disk. */
	if (sb_rdonly(sb) || !(sb->s_quota_types & BIT(id.type)) ||
	    !qid_has_mapping(sb->s_user_ns, id) || sb->s_qcop->get_dqblk(sb, id, &quota))
		return;
	space->bytes = min(space->bytes, left_of(quota.d_space, quota.d_spc_hardlimit,
						 quota.d_spc_softlimit, quota.d_spc_timer));
	space->inodes = min(space->inodes, left_of(quota.d_ino_count, quota.d_ino_hardlimit,
						   quota.d_ino_softlimit, quota.d_ino_timer));
}

/* Applies the quotas of a regular file, or of a new file in a directory. */
static void apply_quotas(struct inode *inode, struct openmosix_space *space)
{
	bool is_file = S_ISREG(inode->i_mode), has_group = is_file || inode->i_mode & S_ISGID;
	struct super_block *sb = inode->i_sb;

	/* These are the locks of quotactl_fd(). */
	if (!sb->s_qcop || !sb->s_qcop->get_dqblk || !sb_start_write_trylock(sb))
		return;
	if (down_read_trylock(&sb->s_umount)) {
		apply_quota(sb, make_kqid_uid(is_file ? inode->i_uid : current_fsuid()), space);
		apply_quota(sb, make_kqid_gid(has_group ? inode->i_gid : current_fsgid()), space);
		up_read(&sb->s_umount);
	}
	sb_end_write(sb);
}

/**
 * openmosix_path_space - measure what the current task may add to a file or a directory
 */
struct openmosix_space openmosix_path_space(const struct path *path)
{
	struct openmosix_space space = { U64_MAX, U64_MAX };
	struct kstatfs stat;

	/* This includes project quotas. */
	if (!vfs_statfs(path, &stat)) {
		if (stat.f_blocks)
			space.bytes = size_mul(stat.f_bavail, stat.f_frsize);
		if (stat.f_files)
			space.inodes = stat.f_ffree;
	}
	apply_quotas(d_inode(path->dentry), &space);
	return space;
}

/**
 * openmosix_descriptor_space - like openmosix_path_space(), for a descriptor of the current task
 */
struct openmosix_space openmosix_descriptor_space(u32 fd)
{
	CLASS(fd_raw, f)(fd);

	return fd_empty(f) ? (struct openmosix_space){} : openmosix_path_space(&fd_file(f)->f_path);
}

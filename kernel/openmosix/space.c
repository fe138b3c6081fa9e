// SPDX-License-Identifier: GPL-2.0-only
/*
 * The disk space that is left for the current task, and the stores to mappings that take some. The
 * policy is in openmosix/recorder/space.rs.
 */
#include <linux/backing-dev.h>
#include <linux/cred.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/jhash.h>
#include <linux/mount.h>
#include <linux/openmosix/hooks/mm.h>
#include <linux/openmosix/recorder.h>
#include <linux/openmosix/signal.h>
#include <linux/quota.h>
#include <linux/shmem_fs.h>
#include <linux/statfs.h>

/* The number of unanswered requests for space after which a fault in a system call fails. */
#define MAX_TIMEOUTS	10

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

	if (!IS_ENABLED(CONFIG_QUOTACTL) || !sb->s_qcop || !sb->s_qcop->get_dqblk)
		return;
	/* These are the locks of quotactl_fd(). */
	if (!sb_start_write_trylock(sb))
		return;
	if (down_read_trylock(&sb->s_umount)) {
		apply_quota(sb, make_kqid_uid(is_file ? inode->i_uid : current_fsuid()), space);
		apply_quota(sb, make_kqid_gid(has_group ? inode->i_gid : current_fsgid()), space);
		up_read(&sb->s_umount);
	}
	sb_end_write(sb);
}

/* A network file system may allocate only at writeback, when a failure loses the data. */
static bool allocates_late(struct super_block *sb)
{
	return !(sb->s_type->fs_flags & FS_REQUIRES_DEV) &&
	       (sb->s_bdi->capabilities & BDI_CAP_WRITEBACK);
}

/* Returns the written bytes that statfs() may still count as free. */
static u64 unallocated_bytes(struct super_block *sb)
{
	struct bdi_writeback *wb = &sb->s_bdi->wb;

	if (!allocates_late(sb))
		return 0;
	return (wb_stat_sum(wb, WB_RECLAIMABLE) + wb_stat_sum(wb, WB_WRITEBACK)) << PAGE_SHIFT;
}

/**
 * openmosix_path_space - measure what the current task may add to a file or a directory
 */
struct openmosix_space openmosix_path_space(const struct path *path)
{
	struct inode *real = d_inode(d_real(path->dentry, D_REAL_METADATA));
	struct openmosix_space space = { U64_MAX, U64_MAX };
	u64 cached = unallocated_bytes(real->i_sb) + openmosix_btrfs_limit(real, &space);
	u64 available = U64_MAX;
	struct kstatfs stat;

	/* This includes project quotas. */
	if (!vfs_statfs(path, &stat)) {
		if (stat.f_blocks)
			available = size_mul(stat.f_bavail, stat.f_frsize);
		if (stat.f_files)
			space.inodes = stat.f_ffree;
	}
	space.bytes = min(space.bytes, available - min(available, cached));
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

/**
 * openmosix_quota_scope - return a hash of what selects the quotas at a path
 *
 * The directory stands for the subvolume and the project.
 */
u32 openmosix_quota_scope(const struct path *path)
{
	const struct dentry *dentry = path->dentry;
	const struct inode *inode = d_inode(dentry);
	u64 directory = (uintptr_t)(d_is_dir(dentry) ? dentry : READ_ONCE(dentry->d_parent));

	return jhash_3words(__kuid_val(inode->i_uid), __kgid_val(inode->i_gid),
			    lower_32_bits(directory), upper_32_bits(directory));
}

/* ---- stores to mappings ---- */

static struct openmosix_change store_to(struct file *file)
{
	/* The file system may allocate a whole folio. */
	return (struct openmosix_change){
		.kind = OPENMOSIX_CHANGE_SPACE,
		.paths = { file_user_path(file) },
		.length = clamp_t(loff_t, i_size_read(file_inode(file)), PAGE_SIZE, PMD_SIZE),
	};
}

/**
 * openmosix_before_store - make room for a store to a page of a mapped file
 *
 * Return: the generation for openmosix_after_failed_store(). It is 0 if no record can affect the
 * store, and an error if the store must count as failed without an attempt.
 */
s64 openmosix_before_store(struct file *file)
{
	struct openmosix_change store = store_to(file);
	struct inode *inode = file_inode(file);

	if (!S_ISREG(inode->i_mode) || (file->f_path.mnt->mnt_flags & MNT_INTERNAL))
		return 0;
	return openmosix_charge_store(&store, allocates_late(inode->i_sb));
}

/**
 * openmosix_after_failed_store - ask the recorders for the space that a store may have lacked
 * @file: the mapped file
 * @space: the state of the store, which lasts through its attempts
 *
 * Return: 0 if the caller should retry, -ETIMEDOUT if a recorder has not replied, -EAGAIN if the
 * task waits until the user has freed space, or another error if the failure is final.
 */
int openmosix_after_failed_store(struct file *file, struct openmosix_fault_space *space)
{
	struct openmosix_change store = store_to(file);
	s64 generation = space->generation;
	int ret;

	if (!generation || fatal_signal_pending(current))
		return -ENOSPC;
	ret = generation < 0 ? generation : openmosix_reclaim_for_store(&store, generation);
	/* The user may have removed a restart's copies between the failure and the request. */
	space->is_last_attempt = ret == -ENOSPC && !space->is_last_attempt;
	return space->is_last_attempt ? 0 : ret;
}

/* Slow paths of openmosix_guard_fault(). */
vm_fault_t openmosix_charge_fault(struct vm_area_struct *vma, unsigned int flags,
				  struct openmosix_fault_space *space)
{
	bool is_store = (vma->vm_flags & VM_SHARED) && (flags & FAULT_FLAG_WRITE);

	/* tmpfs fills a hole at any access. */
	if (is_store || shmem_file(vma->vm_file))
		space->generation = openmosix_before_store(vma->vm_file);
	return space->generation < 0 ? VM_FAULT_SIGBUS : 0;
}

bool openmosix_retry_fault(struct vm_area_struct *vma, unsigned int flags,
			   struct openmosix_fault_space *space, vm_fault_t *result)
{
	int ret;

	/* After the other results, @vma may be gone. */
	if ((*result & (VM_FAULT_SIGBUS | VM_FAULT_RETRY | VM_FAULT_COMPLETED)) != VM_FAULT_SIGBUS)
		return false;
	ret = openmosix_after_failed_store(vma->vm_file, space);
	if (ret != -ETIMEDOUT && ret != -EAGAIN)
		return !ret;
	/* A system call would repeat the fault without handling its signals. */
	if (!(flags & FAULT_FLAG_USER) && openmosix_will_terminate())
		return false;
	/* The recorder may need a lock of this task. A system call releases it only by failing. */
	if (ret == -ETIMEDOUT && !(flags & FAULT_FLAG_USER)) {
		if (++space->timeouts < MAX_TIMEOUTS)
			return true;
		pr_warn_ratelimited("openmosix: a call of process %d fails: mosrecord has not freed disk space\n",
				    current->tgid);
		return false;
	}
	/* The task releases the fault's lock, and repeats the instruction. */
	*result = VM_FAULT_NOPAGE;
	return false;
}

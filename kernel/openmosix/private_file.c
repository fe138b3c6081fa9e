// SPDX-License-Identifier: GPL-2.0-only
/*
 * The home node's side of private files: which files qualify, the disk space that is reserved for
 * their deferred writes, and the replay of those. The policy is in openmosix/deputy/local/private.rs.
 */
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/mm.h>
#include <linux/mount.h>
#include <linux/openmosix/descriptors.h>
#include <linux/openmosix/names.h>
#include <linux/openmosix/private_file.h>
#include <linux/openmosix/recorder.h>
#include <linux/openmosix/vma.h>
#include <linux/sched/signal.h>
#include <linux/slab.h>
#include <linux/uio.h>
#include <linux/workqueue.h>

#include "../../fs/internal.h"

/* With less free space or quota, each write reports its own error, and nothing is reserved. */
#define LOW_SPACE	SZ_16M
#define LOW_INODES	64

/* The same this close to the largest size of a file. Exceeds the growth between two replies. */
#define SIZE_MARGIN	SZ_64M

static bool has_readers(struct inode *inode)
{
#ifdef CONFIG_FILE_LOCKING
	return atomic_read(&inode->i_readcount);
#else
	return true;
#endif
}

/**
 * openmosix_may_be_private - check that @file is the only use of a file, and writes to it
 *
 * Context: does not sleep.
 */
bool openmosix_may_be_private(struct file *file)
{
	struct inode *inode = file_inode(file);

	/* Without oMFS, the VFS has no hooks that wait for a lease. */
	return IS_ENABLED(CONFIG_OPENMOSIX_MFS) && S_ISREG(inode->i_mode) &&
	       file->f_mode & FMODE_WRITE && file_count(file) == 1 &&
	       atomic_read(&inode->i_writecount) == 1 && !has_readers(inode) &&
	       (file->f_flags & (O_DIRECT | O_LARGEFILE)) == O_LARGEFILE &&
	       openmosix_reports_changes(inode) && !IS_DAX(inode);
}

/**
 * openmosix_note_output - tell the balancer of a file that the current task has opened for writing
 */
void openmosix_note_output(struct file *file)
{
	if (!current->mm || file->f_flags & O_DSYNC || !openmosix_may_be_private(file))
		return;
	mm_flags_set(MMF_OPENMOSIX_WRITES, current->mm);
	if (file->f_mode & FMODE_READ)
		mm_flags_set(MMF_OPENMOSIX_UPDATES, current->mm);
}

static bool is_private(struct file *file)
{
	return openmosix_may_be_private(file) && !openmosix_has_file_leases(file_inode(file)) &&
	       !openmosix_is_watched(&file->f_path);
}

/**
 * openmosix_private_path - get the path of a descriptor that may become a private file
 * @fd: a descriptor of the current task
 * @path: receives a reference
 */
bool openmosix_private_path(u32 fd, struct path *path)
{
	CLASS(fd, f)(fd);

	if (fd_empty(f) || !is_private(fd_file(f)))
		return false;
	*path = fd_file(f)->f_path;
	path_get(path);
	return true;
}

static bool may_defer(struct file *file)
{
	struct inode *inode = file_inode(file);
	struct super_block *sb = inode->i_sb;

	return !(file->f_flags & O_DSYNC) && !IS_SYNC(inode) && !IS_IMMUTABLE(inode) &&
	       !IS_SWAPFILE(inode) && rlimit(RLIMIT_FSIZE) == RLIM_INFINITY &&
	       i_size_read(inode) < sb->s_maxbytes - SIZE_MARGIN && sb->s_blocksize <= PAGE_SIZE &&
	       !sb_rdonly(sb);
}

/**
 * openmosix_describe_private - describe a descriptor that has been a private file
 * @fd: a descriptor of the current task
 * @path: the result of openmosix_private_path() for it
 * @out: filled in
 *
 * Return: false if @fd is another file by now, or no longer qualifies.
 */
bool openmosix_describe_private(u32 fd, const struct path *path, struct openmosix_private_file *out)
{
	CLASS(fd, f)(fd);
	struct file *file = fd_file(f);

	if (!file || !path_equal(&file->f_path, path) || !is_private(file))
		return false;
	*out = (struct openmosix_private_file){
		.size = i_size_read(file_inode(file)),
		.position = file->f_pos,
		.is_readable = file->f_mode & FMODE_READ,
		.appends = file->f_flags & O_APPEND,
		.may_defer = may_defer(file),
		.is_frozen = READ_ONCE(file_inode(file)->i_sb->s_writers.frozen) != SB_UNFROZEN,
	};
	return true;
}

/**
 * openmosix_has_space_to_defer - check that the disk and the quotas of a file are far from full
 */
bool openmosix_has_space_to_defer(const struct path *path)
{
	struct openmosix_space space = openmosix_path_space(path);

	return space.bytes >= LOW_SPACE && space.inodes >= LOW_INODES;
}

/* Returns a new file without a name beside @path, which generates no fsnotify events. */
static struct file *create_beside(const struct path *path)
{
	struct path dir = { .mnt = path->mnt, .dentry = dget_parent(path->dentry) };
	struct file *file = NULL;

	if (path->dentry != path->mnt->mnt_root && !IS_DEADDIR(d_inode(dir.dentry)))
		file = alloc_empty_file_noaccount(O_WRONLY | O_EXCL | O_LARGEFILE, current_cred());
	if (!IS_ERR_OR_NULL(file)) {
		file_set_fsnotify_mode(file, FMODE_NONOTIFY);
		if (vfs_tmpfile(mnt_idmap(dir.mnt), &dir, file, S_IFREG)) {
			__fput_sync(file);
			file = NULL;
		}
	}
	dput(dir.dentry);
	return IS_ERR(file) ? NULL : file;
}

/**
 * openmosix_reserve_space - take disk space and quota that a file can get back later
 * @path: the file, which the current task has open for writing
 * @bytes: the amount
 *
 * The space belongs to a second file of the same owner. Blocks in the file itself would change its
 * layout, and would not cover the overwriting of holes or of shared extents.
 *
 * Return: the argument for openmosix_release_space(), or NULL.
 */
struct file *openmosix_reserve_space(const struct path *path, u32 bytes)
{
	struct inode *inode = d_inode(path->dentry);
	struct file *file;

	/* The open file keeps the mount writable. The task may be the one that has to thaw it. */
	if (!sb_start_write_trylock(inode->i_sb))
		return NULL;
	file = create_beside(path);
	if (file && (!uid_eq(file_inode(file)->i_uid, inode->i_uid) ||
		     !gid_eq(file_inode(file)->i_gid, inode->i_gid) ||
		     file->f_op->fallocate(file, 0, 0, bytes))) {
		__fput_sync(file);
		file = NULL;
	}
	sb_end_write(inode->i_sb);
	return file;
}

struct late_release {
	struct work_struct work;
	struct file *reserve;
};

static void release_after_thaw(struct work_struct *work)
{
	struct late_release *release = container_of(work, struct late_release, work);

	__fput_sync(release->reserve);
	kfree(release);
}

/**
 * openmosix_release_space - free the result of openmosix_reserve_space(), and its mount
 * @reserve: that result
 *
 * This happens at once, unless the file system is frozen.
 */
void openmosix_release_space(struct file *reserve)
{
	struct vfsmount *mnt = mntget(reserve->f_path.mnt);
	struct late_release *release;

	if (sb_start_write_trylock(mnt->mnt_sb)) {
		__fput_sync(reserve);
		sb_end_write(mnt->mnt_sb);
	} else {
		release = kmalloc_obj(*release, GFP_KERNEL | __GFP_NOFAIL);
		release->reserve = reserve;
		INIT_WORK(&release->work, release_after_thaw);
		queue_work(system_long_wq, &release->work);
	}
	mntput(mnt);
}

/**
 * openmosix_replay_write - write data that the guest has accepted from the program
 * @fd: a private file of the current task
 * @offset: the position of the data
 * @data: the data
 * @len: its length, not 0
 *
 * A limit on the file size that another process has set meanwhile does not apply.
 *
 * Return: the number of bytes written, which is not 0, or a negative error.
 */
int openmosix_replay_write(u32 fd, u64 offset, const void *data, size_t len)
{
	struct kvec vec = { .iov_base = (void *)data, .iov_len = len };
	unsigned long limit = rlimit(RLIMIT_FSIZE);
	struct iov_iter iter;
	loff_t pos = offset;
	int done;

	CLASS(fd, f)(fd);
	if (fd_empty(f))
		return -EBADF;
	iov_iter_kvec(&iter, ITER_SOURCE, &vec, 1, len);
	if (limit != RLIM_INFINITY)
		openmosix_set_limit(RLIMIT_FSIZE, limit, LONG_MAX);
	done = vfs_iter_write(fd_file(f), &iter, &pos, 0) ?: -EIO;
	if (limit != RLIM_INFINITY)
		openmosix_set_limit(RLIMIT_FSIZE, LONG_MAX, limit);
	return done;
}

/**
 * openmosix_replay_access - update the access time of a file that the guest has read
 * @fd: a descriptor of the current task
 */
void openmosix_replay_access(u32 fd)
{
	CLASS(fd, f)(fd);

	if (!fd_empty(f))
		file_accessed(fd_file(f));
}

/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The hooks in the VFS. <linux/fs.h> ends with this header, so the call sites need no include.
 *
 * An operation that concerns both the leases (leases.h) and the recorders (changes.h) at the same
 * point has one hook, openmosix_admit_*(), which fixes their order.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_VFS_H
#define _LINUX_OPENMOSIX_HOOKS_VFS_H

#include <linux/fs.h>
#include <linux/openmosix/hooks/changes.h>
#include <linux/openmosix/hooks/leases.h>
#include <linux/sched.h>

struct file_lock_core;
struct mount;

#ifdef CONFIG_OPENMOSIX_MFS
struct open_flags;

/* do_file_open() for open() and creat(): the target of /mfs/magic depends on O_CREAT. */
struct file *openmosix_file_open(int dfd, struct filename *name, const struct open_flags *op);

/* Decides whether a system call is repeated after ESTALE. @is_first: it has not been yet. */
bool openmosix_retry_call(bool is_first);
bool openmosix_retry_walk(bool is_stale, unsigned int retries);

/* An if whose statement repeats a path walk. It runs again if the file vanishes in oMFS again. */
#define openmosix_retry_if(is_stale)							\
	for (unsigned int __retries = 0;						\
	     (__retries || (is_stale)) && openmosix_retry_walk(is_stale, __retries);	\
	     __retries++)

struct openmosix_lock_guard {
	struct inode *inode;
	const struct file_lock_core *request;
	const int *error;
};

void openmosix_before_lock(struct inode *inode, const struct file_lock_core *request);
void openmosix_note_lock(const struct openmosix_lock_guard *guard);

/*
 * Precedes a lock request. Syncs a mapping that clients share before an unlock. Records a lock if
 * @error is zero when the caller returns, even before the node is configured.
 *
 * @request is evaluated now: posix_lock_inode() later points it at a lock that other tasks may free.
 */
#define openmosix_guard_lock(inode, request, error)					\
	struct openmosix_lock_guard __lock_guard __cleanup(openmosix_note_lock) =	\
		{ inode, &(request)->c, &(error) };					\
	openmosix_before_lock(inode, &(request)->c)

/* Is this a mount of the node's own files below /mfs, which a copy of the tree has to leave out? */
bool openmosix_is_own_node(struct mount *mount);

/* Is @source such a mount that was left out, so that @copy belongs to a later one? */
bool openmosix_has_skipped(struct mount *source, struct mount *copy);
#else
#define openmosix_file_open	do_file_open
#define openmosix_retry_call(is_first)	(is_first)
#define openmosix_retry_if(is_stale)	if (is_stale)
#define openmosix_guard_lock(inode, request, error)	do { } while (0)
static __always_inline bool openmosix_is_own_node(struct mount *mount)
{
	return false;
}
static __always_inline bool openmosix_has_skipped(struct mount *source, struct mount *copy)
{
	return false;
}
#endif

#ifdef CONFIG_OPENMOSIX

int __openmosix_recall_file(struct inode *inode, bool write);
void __openmosix_close_fd(unsigned int fd);
int __openmosix_share_file(struct pid *pid, struct file *file);
void __openmosix_note_marks(u32 mask);
void __openmosix_unpin_files(const struct path *mount, bool is_lazy);
void __openmosix_unpin_namespace(struct vfsmount *root);
void __openmosix_before_ioctl(struct file *file, unsigned int cmd);
void __openmosix_after_ioctl(struct file *file, unsigned int cmd);

#ifdef CONFIG_OPENMOSIX_MFS
int __openmosix_mount_flags(const struct vfsmount *mnt);
void __openmosix_refresh_size(struct file *file);
void __openmosix_note_overlap(const struct file_lock_core *wanted, const struct file_lock_core *held);
#endif

/**
 * openmosix_admit_open - recall the leases that conflict with an open, and report a read
 * @file: the file, after the permission checks and break_lease(), and before ->open()
 *
 * Context: process context, may sleep.
 * Return: 0, -EINTR or -ERESTARTNOINTR.
 */
static __always_inline int openmosix_admit_open(struct file *file)
{
	int error = openmosix_recall_leases(file_inode(file), file->f_mode & FMODE_WRITE);

	if (!error)
		openmosix_note_open(file);
	return error;
}

/**
 * openmosix_admit_access - recall a write lease, and report a read or a write
 * @read_write: READ or WRITE
 * @file: the file, after the permission check
 * @pos: the position, or NULL for a stream
 * @count: the number of bytes
 *
 * A write recalls the read leases later, in openmosix_begin_write().
 *
 * Context: process context, may sleep.
 * Return: 0 or -EINTR.
 */
static __always_inline int openmosix_admit_access(int read_write, struct file *file,
						  const loff_t *pos, size_t count)
{
	int error = openmosix_recall_leases(file_inode(file), false);

	if (!error)
		openmosix_before_access(read_write, file, pos, count);
	return error;
}

/**
 * openmosix_admit_remap - like openmosix_admit_access(), for a clone or a deduplication
 * @file: the source or the destination, after the permission check
 * @pos: the start of the range
 * @len: its length, or 0 for the rest of the source
 * @write: @file is the destination
 */
static __always_inline int openmosix_admit_remap(struct file *file, loff_t pos, loff_t len,
						 bool write)
{
	int error = openmosix_recall_leases(file_inode(file), false);

	if (!error)
		openmosix_before_remap(file, pos, len, write);
	return error;
}

/**
 * openmosix_admit_utimes - report a change of the times, and recall a write lease
 * @path: the file
 *
 * Other changes of attributes pass a client's data that waits for space. This one must not,
 * because the writeback would undo it.
 *
 * Context: process context, may sleep, before freeze protection.
 * Return: 0 or -EINTR.
 */
static __always_inline int openmosix_admit_utimes(const struct path *path)
{
	openmosix_before_setattr(path);
	return openmosix_recall_leases(d_inode(path->dentry), false);
}

/**
 * openmosix_recall_file - wait until no guest has a copy of a file's shared pages
 * @inode: a file that the current task opens, truncates or attaches, and on which
 * it already holds a reference
 * @write: whether the task may modify the file
 *
 * Context: process context, may sleep, no lock held that writing the file needs.
 * Return: 0 or -ERESTARTNOINTR.
 */
static __always_inline int openmosix_recall_file(struct inode *inode, bool write)
{
	if (!static_branch_unlikely(&openmosix_active))
		return 0;
	return __openmosix_recall_file(inode, write);
}

/**
 * openmosix_share_file - prepare for a second user of another process's open file
 * @pid: that process
 * @file: the file, on which the current task already holds a reference
 *
 * Like openmosix_recall_file(), and also waits until the guest has returned the file position.
 *
 * Context: process context, may sleep, no locks held.
 * Return: 0 or -ERESTARTNOINTR.
 */
static __always_inline int openmosix_share_file(struct pid *pid, struct file *file)
{
	return static_branch_unlikely(&openmosix_active) ? __openmosix_share_file(pid, file) : 0;
}

/**
 * openmosix_note_marks - make guests forward the file accesses that fsnotify has to see
 * @mask: the events that are now watched on some object
 *
 * Context: any.
 */
static __always_inline void openmosix_note_marks(u32 mask)
{
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_note_marks(mask);
}

/**
 * openmosix_before_umount - release the files that are kept for the caches of other nodes
 * @mount: the mount that is about to be unmounted
 * @is_lazy: the mounts below it are unmounted too
 *
 * Context: process context, may sleep, no locks held.
 */
static __always_inline void openmosix_before_umount(const struct path *mount, bool is_lazy)
{
	if (static_branch_unlikely(&openmosix_active)) {
		openmosix_recall_mount(mount->mnt->mnt_sb, mount);
		__openmosix_unpin_files(mount, is_lazy);
	}
}

/**
 * openmosix_unpin_namespace - release the files that are pinned in a mount namespace that ends
 * @root: its first mount
 *
 * Context: process context, may sleep, no locks held.
 */
static __always_inline void openmosix_unpin_namespace(struct vfsmount *root)
{
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_unpin_namespace(root);
}

struct openmosix_ioctl {
	struct file *file;
	unsigned int cmd;
	const int *result;
};

static __always_inline void openmosix_end_ioctl(const struct openmosix_ioctl *call)
{
	if (static_branch_unlikely(&openmosix_active) && *call->result >= 0 &&
	    (S_ISDIR(file_inode(call->file)->i_mode) || openmosix_is_leased(file_inode(call->file))))
		__openmosix_after_ioctl(call->file, call->cmd);
}

/*
 * Recalls the cached data that the ioctl @cmd needs. When the caller returns with @result, ends the
 * leases on @file, which its file system may have changed. May sleep; no locks are held.
 */
#define openmosix_guard_ioctl(file, cmd, result)						\
	struct openmosix_ioctl __ioctl __cleanup(openmosix_end_ioctl) = { file, cmd, &(result) };	\
	if (static_branch_unlikely(&openmosix_active) && S_ISDIR(file_inode(file)->i_mode))	\
		__openmosix_before_ioctl(file, cmd)

/**
 * openmosix_refresh_size - make i_size of a regular file current before the VFS reads it
 * @file: a file of this node that another node may be writing, or a file below /mfs
 *
 * Context: process context, may sleep, no locks held.
 */
static __always_inline void openmosix_refresh_size(struct file *file)
{
#ifdef CONFIG_OPENMOSIX_MFS
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_refresh_size(file);
#endif
}

/**
 * openmosix_note_overlap - note that a request may conflict with the lock of another node
 * @wanted: the request
 * @held: a lock of another owner that overlaps it
 *
 * Context: under flc_lock.
 */
static __always_inline void openmosix_note_overlap(const struct file_lock_core *wanted,
						   const struct file_lock_core *held)
{
#ifdef CONFIG_OPENMOSIX_MFS
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_note_overlap(wanted, held);
#endif
}

/**
 * openmosix_close_fd - mark threads that are blocked on a descriptor being closed
 * @file: the file that leaves the descriptor table
 * @fd: its descriptor
 *
 * Their calls keep the file, but could not be restarted by number after a migration.
 *
 * Context: process context; does not sleep.
 */
static __always_inline void openmosix_close_fd(struct file *file, unsigned int fd)
{
	if (static_branch_unlikely(&openmosix_active) && file && file_count(file) > 1)
		__openmosix_close_fd(fd);
}

/**
 * openmosix_mount_flags - get the restrictions on programs in an automounted file system
 * @mnt: a mount of any type
 *
 * Context: process context.
 * Return: MNT_* flags to add to those of the parent mount.
 */
static __always_inline int openmosix_mount_flags(const struct vfsmount *mnt)
{
#ifdef CONFIG_OPENMOSIX_MFS
	return __openmosix_mount_flags(mnt);
#else
	return 0;
#endif
}

#else /* !CONFIG_OPENMOSIX */

#define openmosix_admit_open(file)				0
#define openmosix_admit_access(read_write, file, pos, count)	0
#define openmosix_admit_remap(file, pos, len, write)		0
#define openmosix_admit_utimes(path)				0
#define openmosix_guard_ioctl(file, cmd, result)		do { } while (0)

static __always_inline int openmosix_recall_file(struct inode *inode, bool write)
{
	return 0;
}
static __always_inline int openmosix_share_file(struct pid *pid, struct file *file)
{
	return 0;
}
static __always_inline void openmosix_note_marks(u32 mask) { }
static __always_inline void openmosix_before_umount(const struct path *mount, bool is_lazy) { }
static __always_inline void openmosix_unpin_namespace(struct vfsmount *root) { }
static __always_inline void openmosix_refresh_size(struct file *file) { }
static __always_inline void openmosix_note_overlap(const struct file_lock_core *wanted,
						   const struct file_lock_core *held) { }
static __always_inline void openmosix_close_fd(struct file *file, unsigned int fd) { }
static __always_inline int openmosix_mount_flags(const struct vfsmount *mnt)
{
	return 0;
}

#endif /* CONFIG_OPENMOSIX */

#endif /* _LINUX_OPENMOSIX_HOOKS_VFS_H */

// SPDX-License-Identifier: GPL-2.0-only
/*
 * The home node's side of local descriptors: which open files a guest may read on its own node, and
 * the replay of the opens that it has completed there.
 */
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/filelock.h>
#include <linux/fsnotify_backend.h>
#include <linux/magic.h>
#include <linux/once.h>
#include <linux/openmosix/access.h>
#include <linux/openmosix/descriptors.h>
#include <linux/openmosix/home_file.h>
#include <linux/openmosix/landlock.h>
#include <linux/openmosix/names.h>
#include <linux/openmosix/recorder.h>
#include <linux/pid.h>
#include <linux/siphash.h>
#include <linux/task_work.h>
#include <linux/uio.h>

#include "../../fs/internal.h"
#include "../../fs/pnode.h"

/* The events that a replay cannot generate, or that must precede the access. */
#define SYNCHRONOUS_EVENTS	(FS_ACCESS | ALL_FSNOTIFY_PERM_EVENTS)

/* The deletion of a pinned file frees its blocks at once from this size on, or below this space. */
#define LARGE_FILE		SZ_1M
#define SHORT_SPACE		SZ_64M
#define SHORT_INODES		SZ_1K

/**
 * openmosix_owns_descriptors - check that no other process shares the current descriptor table
 */
bool openmosix_owns_descriptors(void)
{
	return atomic_read(&current->files->count) == get_nr_threads(current);
}

/* The number of open files is private to the VFS, so try an allocation. */
static bool exceeds_file_max(void)
{
	struct file *file;

	if (get_max_files() >= LONG_MAX)
		return false;
	file = alloc_empty_file(O_RDONLY, current_cred());
	if (IS_ERR(file))
		return true;
	fput(file);
	return false;
}

static bool is_landlocked(void)
{
	struct openmosix_domain domain;

	openmosix_domain_get(current_cred(), &domain);
	return domain.layers;
}

/**
 * openmosix_free_descriptors - get the numbers below 64 that a cached open() may use, as a mask
 */
u64 openmosix_free_descriptors(void)
{
	unsigned long limit = rlimit(RLIMIT_NOFILE);

	/* Landlock restricts open() without a security label, so it is not part of a view. */
	if (is_landlocked() || exceeds_file_max())
		return 0;
	guard(rcu)();
	return ~files_fdtable(current->files)->open_fds[0] &
	       (limit < BITS_PER_LONG ? BIT(limit) - 1 : ~0UL);
}

static bool is_local_file(struct file *file)
{
	struct inode *inode = file_inode(file);

	return (file->f_mode & (FMODE_READ | FMODE_WRITE)) == FMODE_READ &&
	       !(file->f_flags & O_DIRECT) && (S_ISREG(inode->i_mode) || S_ISDIR(inode->i_mode)) &&
	       openmosix_reports_changes(inode) && !IS_DAX(inode);
}

/**
 * openmosix_descriptor_path - get the path of a descriptor of the kind that becomes a local one
 * @fd: a descriptor of the current task
 * @unshared: @fd must be the only reference to the open file
 * @path: receives a reference
 *
 * Return: false if there is no such descriptor.
 */
bool openmosix_descriptor_path(u32 fd, bool unshared, struct path *path)
{
	CLASS(fd, f)(fd);
	/* In a table that threads share, the lookup has taken a reference. */
	unsigned long own = f.word & FDPUT_FPUT ? 2 : 1;

	if (fd_empty(f) || !is_local_file(fd_file(f)) || (unshared && file_count(fd_file(f)) != own))
		return false;
	*path = fd_file(f)->f_path;
	path_get(path);
	return true;
}

/**
 * openmosix_is_watched - check whether each access to @path must be reported before it completes
 */
bool openmosix_is_watched(const struct path *path)
{
#ifdef CONFIG_FSNOTIFY
	struct dentry *parent = dget_parent(path->dentry);
	u32 mask = READ_ONCE(d_inode(parent)->i_fsnotify_mask);

	dput(parent);
	mask |= READ_ONCE(d_inode(path->dentry)->i_fsnotify_mask) |
		READ_ONCE(path->dentry->d_sb->s_fsnotify_mask) |
		READ_ONCE(real_mount(path->mnt)->mnt_fsnotify_mask);
	return mask & SYNCHRONOUS_EVENTS;
#else
	return false;
#endif
}

/* Slow path of openmosix_note_marks(). */
void __openmosix_note_marks(u32 mask)
{
	if (mask & SYNCHRONOUS_EVENTS)
		openmosix_change_node_version();
}

/**
 * openmosix_has_file_leases - check whether a program has an F_SETLEASE lease on @inode
 */
bool openmosix_has_file_leases(struct inode *inode)
{
	struct file_lock_context *context = locks_inode_context(inode);

	return context && !list_empty_careful(&context->flc_lease);
}

/* autofs takes any reference to a mount for a user, and would never expire it. */
static bool is_below_autofs(struct vfsmount *mnt)
{
	struct mount *mount = real_mount(mnt);

	guard(mount_locked_reader)();
	while (mnt_has_parent(mount) && mount->mnt.mnt_sb->s_magic != AUTOFS_SUPER_MAGIC)
		mount = mount->mnt_parent;
	return mount->mnt.mnt_sb->s_magic == AUTOFS_SUPER_MAGIC;
}

/**
 * openmosix_describe_descriptor - describe a descriptor whose file has a non-blocking lease
 * @fd: a descriptor for which openmosix_descriptor_path() has succeeded
 * @out: filled in
 *
 * Return: false if a read has an effect at home.
 */
bool openmosix_describe_descriptor(u32 fd, struct openmosix_open_file *out)
{
	CLASS(fd, f)(fd);
	struct file *file = fd_file(f);

	if (!file || openmosix_updates_atime(&file->f_path) ||
	    openmosix_is_watched(&file->f_path) || openmosix_has_file_leases(file_inode(file)))
		return false;
	*out = (struct openmosix_open_file){
		.id = openmosix_file_id(file),
		.position = file->f_pos,
		.may_exec = !path_noexec(&file->f_path),
		/* If the file is unlinked before the replay, tmpfs maps it as anonymous memory. */
		.may_share = file_inode(file)->i_sb->s_magic != TMPFS_MAGIC,
		/* Otherwise no later event would release the pin. */
		.may_pin = is_mounted(file->f_path.mnt) && !d_unlinked(file->f_path.dentry) &&
			   !is_below_autofs(file->f_path.mnt),
	};
	return true;
}

/**
 * openmosix_read_content - read the beginning of a file, unnoticed by its position and /proc/PID/io
 * @fd: a descriptor for which openmosix_describe_descriptor() has succeeded
 * @buf: the destination
 * @len: its size
 *
 * Return: whether all of @buf was filled.
 */
bool openmosix_read_content(u32 fd, void *buf, size_t len)
{
	struct kvec vec = { .iov_base = buf, .iov_len = len };
	struct iov_iter iter;
	loff_t pos = 0;

	CLASS(fd, f)(fd);
	iov_iter_kvec(&iter, ITER_DEST, &vec, 1, len);
	return !fd_empty(f) && vfs_iter_read(fd_file(f), &iter, &pos, 0) == len;
}

/* Like dentry_open(), but ignores fs.file-max. */
static struct file *open_past_limit(const struct path *path, int flags, bool notify)
{
	struct file *file = alloc_empty_file(flags, current_cred());
	int error;

	/* Such files are few, because the next reply ends the guest's cached opens. */
	if (file == ERR_PTR(-ENFILE))
		file = alloc_empty_file_noaccount(flags, current_cred());
	if (IS_ERR(file))
		return file;
	if (!notify)
		file_set_fsnotify_mode(file, FMODE_NONOTIFY);
	error = vfs_open(path, file);
	if (!error)
		return file;
	fput(file);
	return ERR_PTR(error);
}

/**
 * openmosix_reopen - replay an open() that the guest has completed
 * @path: the file
 * @fd: the descriptor that the guest has returned to the program
 * @flags: the flags of the call, without any that create or change a file
 *
 * The limits on descriptors and on open files are ignored, because they may have been lowered or
 * reached since.
 *
 * Return: 0, -EPROTO if @fd is not the lowest free descriptor, or the error of the open.
 */
int openmosix_reopen(const struct path *path, u32 fd, u32 flags)
{
	/* The call has succeeded, so it waits for a lease that was set later. */
	int open_flags = (flags & ~(O_CLOEXEC | O_NONBLOCK)) | O_LARGEFILE;
	int got = __get_unused_fd_flags(flags, BITS_PER_LONG);
	struct file *file;

	if (got < 0)
		return got;
	file = got == fd ? open_past_limit(path, open_flags, true) : ERR_PTR(-EPROTO);
	/* The call has preceded the fanotify mark that denies it now. */
	if (file == ERR_PTR(-EPERM))
		file = open_past_limit(path, open_flags, false);
	if (IS_ERR(file)) {
		put_unused_fd(got);
		return PTR_ERR(file);
	}
	file->f_flags |= flags & O_NONBLOCK;
	fd_install(got, file);
	return 0;
}

/**
 * openmosix_count_io - add the guest's local reads or writes to the current task's /proc/PID/io
 * @is_write: the direction
 * @calls: the number of calls
 * @bytes: the bytes that they have transferred
 *
 * Both may wrap, which subtracts the reads that have only filled the cache of the guest's node.
 */
void openmosix_count_io(bool is_write, u64 calls, u64 bytes)
{
#ifdef CONFIG_TASK_XACCT
	*(is_write ? &current->ioac.syscw : &current->ioac.syscr) += calls;
	*(is_write ? &current->ioac.wchar : &current->ioac.rchar) += bytes;
#endif
}

/**
 * openmosix_path_id - get a number that no other path has while @path exists
 */
u64 openmosix_path_id(const struct path *path)
{
	static siphash_aligned_key_t key;

	get_random_once(&key, sizeof(key));
	return siphash_2u64((unsigned long)path->mnt, (unsigned long)path->dentry, &key);
}

/* Would @pinned keep @mount busy, or keep its file system alive after it has been unmounted? */
static bool outlives(struct vfsmount *pinned, struct mount *mount, bool propagates)
{
	if (pinned->mnt_sb != mount->mnt.mnt_sb)
		return false;
	/* An unmount propagates to the copies of the mount, which have the same root. */
	return pinned == &mount->mnt || !is_mounted(pinned) ||
	       (propagates && pinned->mnt_root == mount->mnt.mnt_root && IS_MNT_SHARED(mount->mnt_parent));
}

/**
 * openmosix_path_uses_mount - check whether a reference to @path changes the effect of an unmount
 * @path: the reference
 * @mount: the mount
 * @is_lazy: the mounts below @mount are unmounted too
 */
bool openmosix_path_uses_mount(const struct path *path, const struct path *mount, bool is_lazy)
{
	struct mount *top = real_mount(mount->mnt), *at = top;

	guard(mount_locked_reader)();
	/* The end of a namespace does not propagate. */
	while (at && !outlives(path->mnt, at, mnt_has_parent(top)))
		at = is_lazy ? openmosix_next_mount(at, top) : NULL;
	return at;
}

void __openmosix_unpin_namespace(struct vfsmount *root)
{
	__openmosix_unpin_files(&(struct path){ .mnt = root, .dentry = root->mnt_root }, true);
}

/**
 * openmosix_path_space_matters - check whether a program may need the space of a deleted file at once
 */
bool openmosix_path_space_matters(const struct path *path)
{
	struct openmosix_space space = openmosix_path_space(path);

	return i_size_read(d_inode(path->dentry)) >= LARGE_FILE || space.bytes < SHORT_SPACE ||
	       space.inodes < SHORT_INODES;
}

/**
 * openmosix_path_is_deleted - check whether @path keeps a file that has no name
 */
bool openmosix_path_is_deleted(const struct path *path)
{
	return !READ_ONCE(d_inode(path->dentry)->i_nlink);
}

struct unpin_work {
	struct callback_head head;
	u64 lease;
};

static void unpin_on_return(struct callback_head *head)
{
	struct unpin_work *work = container_of(head, struct unpin_work, head);

	openmosix_unpin_deleted(work->lease);
	kfree(work);
}

/**
 * openmosix_unpin_on_return - call openmosix_unpin_deleted() before the current call returns
 * @lease: the argument for that function
 *
 * Context: does not sleep. If this fails, a worker releases the pins a little later.
 */
void openmosix_unpin_on_return(u64 lease)
{
	struct unpin_work *work;

	if (current->flags & (PF_KTHREAD | PF_EXITING))
		return;
	work = kmalloc_obj(*work, GFP_NOWAIT);
	if (!work)
		return;
	init_task_work(&work->head, unpin_on_return);
	work->lease = lease;
	if (task_work_add(current, &work->head, TWA_RESUME))
		kfree(work);
}

/* Slow path of openmosix_share_file(). */
int __openmosix_share_file(struct pid *pid, struct file *file)
{
	struct task_struct *task = NULL;

	/* The guest may have the position of a local or direct descriptor, or deferred writes. */
	if (is_local_file(file) || S_ISREG(file_inode(file)->i_mode))
		task = get_pid_task(pid, PIDTYPE_PID);
	if (task) {
		openmosix_await_descriptors(task);
		put_task_struct(task);
	}
	return __openmosix_recall_file(file_inode(file), true);
}

/**
 * openmosix_is_regular_file - check whether a descriptor of the current task is a regular file
 * @fd: the descriptor
 */
bool openmosix_is_regular_file(u32 fd)
{
	CLASS(fd, file)(fd);

	return !fd_empty(file) && S_ISREG(file_inode(fd_file(file))->i_mode);
}

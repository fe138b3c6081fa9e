// SPDX-License-Identifier: GPL-2.0-only
/*
 * The slow paths of <linux/openmosix/hooks/changes.h>: translate the arguments of the VFS into
 * struct openmosix_change. The policy is in openmosix/recorder.rs.
 */
#include <linux/cred.h>
#include <linux/exportfs.h>
#include <linux/falloc.h>
#include <linux/file.h>
#include <linux/filelock.h>
#include <linux/jhash.h>
#include <linux/magic.h>
#include <linux/mman.h>
#include <linux/mount.h>
#include <linux/openmosix/recorder.h>
#include <linux/ptrace.h>
#include <linux/uio.h>

#include "../../fs/mount.h"

/* Whether @path is on a file system that stores files, and is visible to programs. */
static bool is_stored(const struct path *path)
{
	if (path->mnt->mnt_flags & MNT_INTERNAL)
		return false;
	/* overlayfs copies a file up through a private mount, after the change has been reported. */
	if (real_mount(path->mnt)->mnt_ns == MNT_NS_INTERNAL)
		return false;

	switch (path->mnt->mnt_sb->s_magic) {
	case BINFMTFS_MAGIC:
	case BPF_FS_MAGIC:
	case CGROUP2_SUPER_MAGIC:
	case CGROUP_SUPER_MAGIC:
	case DEBUGFS_MAGIC:
	case DEVPTS_SUPER_MAGIC:
	case PROC_SUPER_MAGIC:
	case SECURITYFS_MAGIC:
	case SELINUX_MAGIC:
	case SYSFS_MAGIC:
	case TRACEFS_MAGIC:
		return false;
	default:
		return true;
	}
}

static struct openmosix_inode_key key_of(struct inode *inode)
{
	const struct export_operations *ops = inode->i_sb->s_export_op;
	struct openmosix_inode_key key = {
		.number = inode->i_ino,
		.device = inode->i_sb->s_dev,
		.generation = inode->i_generation,
	};
	u32 handle[8];
	int words = ARRAY_SIZE(handle);

	/* A snapshot has the same numbers. Only the file handle names the subvolume. */
	if (inode->i_sb->s_magic == BTRFS_SUPER_MAGIC && ops && ops->encode_fh &&
	    ops->encode_fh(inode, handle, &words, NULL) != FILEID_INVALID)
		key.generation = jhash2(handle, words, 0);
	return key;
}

static struct openmosix_inode_key key_of_name(const char *name)
{
	return (struct openmosix_inode_key){ .number = hashlen_string(NULL, name) };
}

/* ---- names ---- */

static void report_name(u32 kind, const struct path *dir, const struct qstr *name, int flags)
{
	struct openmosix_change change = {
		.kind = kind,
		.name_lens = { name->len },
		.names = { name->name },
		.paths = { dir },
		.start = flags,
		/* No hook reports the writes of a core dump. */
		.length = !!(current->flags & PF_DUMPCORE),
	};

	if (is_stored(dir))
		openmosix_report_change(&change);
}

void __openmosix_before_create(const struct path *dir, const struct qstr *name)
{
	report_name(OPENMOSIX_CHANGE_CREATE, dir, name, O_EXCL);
}

void __openmosix_before_open(const struct path *dir, const struct qstr *name, int flags)
{
	/* A network file system may truncate the file during its lookup. */
	if ((flags & (O_TRUNC | O_EXCL)) == O_TRUNC && d_inode(dir->dentry)->i_op->atomic_open)
		report_name(OPENMOSIX_CHANGE_REPLACE, dir, name, flags);
	else if (flags & O_CREAT)
		report_name(OPENMOSIX_CHANGE_CREATE, dir, name, flags);
}

void __openmosix_before_remove(const struct path *dir, const struct qstr *name)
{
	report_name(OPENMOSIX_CHANGE_REMOVE, dir, name, 0);
}

void __openmosix_before_rename(const struct path *old_dir, const struct qstr *old_name,
			       const struct path *new_dir, const struct qstr *new_name,
			       unsigned int flags)
{
	struct openmosix_change change = {
		.kind = OPENMOSIX_CHANGE_RENAME,
		.name_lens = { old_name->len, new_name->len },
		.names = { old_name->name, new_name->name },
		.paths = { old_dir, new_dir },
		.start = flags,
	};

	if (is_stored(old_dir))
		openmosix_report_change(&change);
}

/* ---- attributes and contents ---- */

void __openmosix_before_setattr(const struct path *path)
{
	struct openmosix_change change = { .kind = OPENMOSIX_CHANGE_ATTRIBUTES, .paths = { path } };
	struct inode *inode = d_inode(path->dentry);

	/* The attributes of a device, such as a terminal, are the node's. */
	if (!S_ISCHR(inode->i_mode) && !S_ISBLK(inode->i_mode) && is_stored(path))
		openmosix_report_change(&change);
}

static u64 report_data(u32 kind, const struct path *path, u64 start, u64 length,
		       const struct iov_iter *data)
{
	struct inode *inode = d_inode(path->dentry);
	struct openmosix_change change;

	if (!inode || !S_ISREG(inode->i_mode) || !is_stored(path))
		return 0;
	/* A restart has nothing to undo in a file without a name, but its data takes space. */
	if (!inode->i_nlink && kind != OPENMOSIX_CHANGE_SPACE) {
		if (kind != OPENMOSIX_CHANGE_WRITE || length == S64_MAX)
			return 0;
		kind = OPENMOSIX_CHANGE_SPACE;
	}

	change = (struct openmosix_change){
		.kind = kind,
		.paths = { path },
		.key = key_of(inode),
		.start = start,
		.length = length,
		.data = data,
	};
	return openmosix_report_change(&change);
}

static void report_file(u32 kind, struct file *file, u64 start, u64 length)
{
	/* The file of a stacked file system has been reported, and not the one below it. */
	if ((file->f_mode & (FMODE_WRITE | FMODE_BACKING)) == FMODE_WRITE)
		report_data(kind, &file->f_path, start, length, NULL);
}

void __openmosix_before_truncate(const struct path *path, loff_t length)
{
#ifdef CONFIG_OPENMOSIX_MFS
	/* Like a write, an extension may fail after it has set the times. */
	if (length > i_size_read(d_inode(path->dentry)))
		__openmosix_end_write(d_inode(d_real(path->dentry, D_REAL_METADATA)), OPENMOSIX_UNBUFFERED);
#endif
	report_data(OPENMOSIX_CHANGE_REWRITE, path, length, S64_MAX, NULL);
}

void __openmosix_before_open_truncate(const struct path *path)
{
	/* The caller has yet to check this. */
	if (!path_permission(path, MAY_WRITE))
		__openmosix_before_truncate(path, 0);
}

void __openmosix_before_write(struct file *file, const loff_t *pos, size_t count)
{
	if (pos && count)
		report_file(OPENMOSIX_CHANGE_WRITE, file, file->f_flags & O_APPEND ? S64_MAX : *pos,
			    count);
}

/* __openmosix_before_write() takes a write with RWF_NOAPPEND for an append. */
void __openmosix_before_async_write(struct kiocb *iocb, size_t count)
{
	if ((iocb->ki_filp->f_flags & O_APPEND) && !(iocb->ki_flags & IOCB_APPEND) && count)
		report_file(OPENMOSIX_CHANGE_WRITE, iocb->ki_filp, iocb->ki_pos, count);
}

void __openmosix_before_remap(struct file *file, loff_t pos, loff_t len)
{
	report_file(OPENMOSIX_CHANGE_WRITE, file, pos, len ?: S64_MAX);
}

void __openmosix_before_fallocate(struct file *file, int mode, loff_t pos, loff_t len)
{
	/* openmosix_end_write() takes every change through such a file for an append. */
	if (file->f_flags & O_APPEND && mode & FALLOC_FL_MODE_MASK)
		openmosix_note_overwrite(file_inode(file));
	switch (mode & FALLOC_FL_MODE_MASK) {
	case FALLOC_FL_ALLOCATE_RANGE:
	case FALLOC_FL_UNSHARE_RANGE:
		/* Only the size may change. */
		pos = S64_MAX;
		break;
	case FALLOC_FL_COLLAPSE_RANGE:
	case FALLOC_FL_INSERT_RANGE:
		len = S64_MAX;
		break;
	}
	report_file(OPENMOSIX_CHANGE_REWRITE, file, pos, len);
	if (len != S64_MAX && !(mode & FALLOC_FL_PUNCH_HOLE))
		report_file(OPENMOSIX_CHANGE_SPACE, file, pos, len);
}

void __openmosix_before_mmap(struct file *file, unsigned long flags)
{
	/* mprotect() and mremap() can make any part of the file writable. */
	if (flags & MAP_SHARED)
		report_file(OPENMOSIX_CHANGE_REWRITE, file, 0, S64_MAX);
}

void __openmosix_note_read(struct file *file)
{
	if (!(file->f_mode & FMODE_BACKING))
		report_data(OPENMOSIX_CHANGE_READ, &file->f_path, 0, 0, NULL);
}

void __openmosix_note_found(const struct path *path)
{
	struct inode *inode = d_inode(path->dentry);
	bool is_empty = inode && !i_size_read(inode);

	report_data(is_empty ? OPENMOSIX_CHANGE_READ : OPENMOSIX_CHANGE_LOOKUP, path, 0, 0, NULL);
}

void __openmosix_note_missing(const struct filename *name)
{
	struct openmosix_change change = {
		.kind = OPENMOSIX_CHANGE_READ,
		.key = key_of_name(kbasename(name->name)),
	};

	openmosix_report_change(&change);
}

void __openmosix_after_write(struct file *file, const loff_t *end, ssize_t written)
{
	if (end)
		report_file(OPENMOSIX_CHANGE_WROTE, file, *end - written, written);
}

static bool repeats(struct file *file, const struct iov_iter *iter, loff_t *pos)
{
	u64 start = file->f_flags & O_APPEND ? S64_MAX : 0;
	size_t count = iov_iter_count(iter);
	u64 end;

	if (!count)
		return false;
	end = report_data(OPENMOSIX_CHANGE_REPEAT, &file->f_path, start, count, iter);
	if (end && start && pos)
		*pos = min_t(u64, end, i_size_read(file_inode(file)));
	return end;
}

bool __openmosix_repeats_write(struct file *file, const char __user *buf, size_t count,
			       loff_t *pos)
{
	struct iov_iter iter;

	iov_iter_ubuf(&iter, ITER_SOURCE, (void __user *)buf, count);
	return repeats(file, &iter, pos);
}

bool __openmosix_repeats_writev(struct file *file, const struct iov_iter *iter, loff_t *pos,
				rwf_t flags)
{
	if (!pos || !(flags & RWF_NOAPPEND))
		return repeats(file, iter, pos);

	/* __openmosix_before_write() may have taken this for an append. */
	report_file(OPENMOSIX_CHANGE_WRITE, file, *pos, iov_iter_count(iter));
	return false;
}

/* ---- services for the recorder ---- */

/**
 * openmosix_descriptor_key - identify the file behind a descriptor of the current task
 *
 * Return: 0, -EBADF, or -EACCES if the caller has no access to the file.
 */
int openmosix_descriptor_key(u32 fd, struct openmosix_inode_key *key)
{
	CLASS(fd_raw, f)(fd);

	if (fd_empty(f))
		return -EBADF;
	/* A watch reveals when others write to the file. */
	if (file_permission(fd_file(f), MAY_READ) && file_permission(fd_file(f), MAY_WRITE) &&
	    !inode_owner_or_capable(file_mnt_idmap(fd_file(f)), file_inode(fd_file(f))))
		return -EACCES;
	*key = key_of(file_inode(fd_file(f)));
	return 0;
}

/**
 * openmosix_descriptor_name_key - identify the last component of the path of a descriptor
 */
struct openmosix_inode_key openmosix_descriptor_name_key(u32 fd)
{
	struct openmosix_inode_key key = {};
	struct name_snapshot snapshot;
	CLASS(fd_raw, f)(fd);

	if (fd_empty(f))
		return key;
	take_dentry_name_snapshot(&snapshot, fd_file(f)->f_path.dentry);
	key = key_of_name(snapshot.name.name);
	release_dentry_name_snapshot(&snapshot);
	return key;
}

/**
 * openmosix_descriptor_is_mapped - check whether a file has a shared mapping that may be written
 */
bool openmosix_descriptor_is_mapped(u32 fd)
{
	CLASS(fd_raw, f)(fd);

	return !fd_empty(f) &&
	       mapping_writably_mapped(d_real_inode(fd_file(f)->f_path.dentry)->i_mapping);
}

/**
 * openmosix_descriptor_is_leased - check whether opening a file for reading would break a lease
 *
 * Only the leases of F_SETLEASE count, because their break sends a signal.
 */
bool openmosix_descriptor_is_leased(u32 fd)
{
	CLASS(fd_raw, f)(fd);
	struct file_lock_context *locks;
	struct file_lock_core *lease;

	locks = fd_empty(f) ? NULL : locks_inode_context(file_inode(fd_file(f)));
	if (!locks)
		return false;

	guard(spinlock)(&locks->flc_lock);
	list_for_each_entry(lease, &locks->flc_lease, flc_list)
		if ((lease->flc_flags & FL_LEASE) && lease->flc_type == F_WRLCK)
			return true;
	return false;
}

/**
 * openmosix_descriptor_has_writer - check whether a file is open for writing
 */
bool openmosix_descriptor_has_writer(u32 fd)
{
	CLASS(fd_raw, f)(fd);

	return !fd_empty(f) && inode_is_open_for_write(d_real_inode(fd_file(f)->f_path.dentry));
}

/**
 * openmosix_descriptor_is_locked - check whether a file has a lock of flock() or fcntl()
 */
bool openmosix_descriptor_is_locked(u32 fd)
{
	CLASS(fd_raw, f)(fd);

	return !fd_empty(f) && vfs_inode_has_locks(file_inode(fd_file(f)));
}

/**
 * openmosix_descriptor_is_in_call - check whether a system call holds the inode lock of a file
 */
bool openmosix_descriptor_is_in_call(u32 fd)
{
	CLASS(fd_raw, f)(fd);

	return !fd_empty(f) && inode_is_locked(d_real_inode(fd_file(f)->f_path.dentry));
}

/**
 * openmosix_path_to_descriptor - give the current task an O_PATH descriptor of @path
 *
 * Return: the descriptor, or -errno.
 */
int openmosix_path_to_descriptor(const struct path *path)
{
	return FD_ADD(O_CLOEXEC, dentry_open(path, O_PATH, current_cred()));
}

/**
 * openmosix_peek_iter - copy the first @len bytes of @iter, without advancing it
 */
bool openmosix_peek_iter(const struct iov_iter *iter, void *to, size_t len)
{
	struct iov_iter copy = *iter;

	return copy_from_iter_full(to, len, &copy);
}

static bool has_group(const struct cred *cred, kgid_t group)
{
	return gid_eq(cred->egid, group) || groups_search(cred->group_info, group);
}

/**
 * openmosix_may_report_to - check whether a recorder may delay and observe the current task
 * @recorder: the credentials of the recorder
 *
 * A job may execute a program that has more rights than its owner.
 */
bool openmosix_may_report_to(const struct cred *recorder)
{
	const struct cred *own = current_real_cred();

	if (uid_eq(recorder->euid, GLOBAL_ROOT_UID) &&
	    cap_raised(recorder->cap_effective, CAP_SYS_PTRACE) && recorder->user_ns == &init_user_ns)
		return true;
	for (int i = 0; i < own->group_info->ngroups; i++)
		if (!has_group(recorder, own->group_info->gid[i]))
			return false;
	return uid_eq(own->uid, recorder->euid) && uid_eq(own->euid, recorder->euid) &&
	       uid_eq(own->suid, recorder->euid) &&
	       has_group(recorder, own->gid) && has_group(recorder, own->egid) &&
	       has_group(recorder, own->sgid) &&
	       (own->user_ns != &init_user_ns || cap_isclear(own->cap_permitted) ||
		(recorder->user_ns == &init_user_ns &&
		 cap_issubset(own->cap_permitted, recorder->cap_permitted)));
}

/**
 * openmosix_get_traceable - get a thread to which the current task may attach a debugger
 * @pid: its id in the namespace of the current task
 *
 * Return: the task with a reference, or an error pointer.
 */
struct task_struct *openmosix_get_traceable(u32 pid)
{
	struct task_struct *task = find_get_task_by_vpid(pid);

	if (!task)
		return ERR_PTR(-ESRCH);
	if (!(task->flags & PF_KTHREAD) && ptrace_may_access(task, PTRACE_MODE_ATTACH_REALCREDS))
		return task;
	put_task_struct(task);
	return ERR_PTR(-EPERM);
}

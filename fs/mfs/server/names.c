// SPDX-License-Identifier: GPL-2.0-only
/*
 * Directory operations on behalf of clients.
 *
 * They run the bodies of the system calls, which check permissions, call security modules and wait
 * for leases. Those functions resolve names against the working directory and the root, so the task
 * temporarily gets the directories of the operation as both.
 */
#include <linux/fs_struct.h>
#include <linux/namei.h>
#include <linux/sched/task.h>
#include <linux/slab.h>

#include "../../internal.h"
#include "server.h"

/** mfs_switch_fs - give the current task other directories, and return the previous ones */
struct fs_struct *mfs_switch_fs(struct fs_struct *fs)
{
	guard(task_lock)(current);
	swap(current->fs, fs);
	return fs;
}

/* Evaluates @call with the given working directory, root and umask. */
#define with_directories(cwd, top, mask, call) ({					\
	struct fs_struct fs = { .users = 1, .umask = (mask) & 0777, .pwd = *(cwd), .root = *(top) }; \
	struct fs_struct *previous;							\
	long result = -ENOTDIR;								\
											\
	if (d_can_lookup(fs.root.dentry)) {						\
		seqlock_init(&fs.seq);							\
		previous = mfs_switch_fs(&fs);						\
		result = (call);							\
		mfs_switch_fs(previous);						\
	}										\
	result;										\
})

#define in_directory(dir, mask, call)	with_directories(dir, dir, mask, call)

long mfs_vfs_lookup(const struct path *dir, const char *name, struct path *found)
{
	CLASS(filename_kernel, entry)(name);
	long error = in_directory(dir, 0, filename_lookup(AT_FDCWD, entry, 0, found, NULL));

	/* Clients see the directory that an unexported file system covers. */
	while (!error && found->mnt != dir->mnt && !mfs_is_exported(found->mnt->mnt_sb) &&
	       follow_up(found))
		;
	return error;
}

long mfs_vfs_parent(const struct path *dir, struct path *found)
{
	struct dentry *parent;

	if (!d_is_dir(dir->dentry))
		return -ENOTDIR;
	parent = dget_parent(dir->dentry);
	if (!is_subdir(parent, dir->mnt->mnt_root)) {
		dput(parent);
		return -ESTALE;
	}
	*found = (struct path){ .mnt = mntget(dir->mnt), .dentry = parent };
	return 0;
}

static long open_at(const struct path *dir, const char *name, u32 flags, u32 mode, u16 umask,
		    struct file **file)
{
	struct open_how how = build_open_how(flags | O_LARGEFILE, mode);
	CLASS(filename_kernel, entry)(name);
	struct open_flags op;

	return build_open_flags(&how, &op) ?:
	       in_directory(dir, umask, mfs_return_file(do_file_open(AT_FDCWD, entry, &op), file));
}

/* Returns 1 if the file is new. A new file is opened for both directions so that it can be cached. */
long mfs_vfs_create(const struct path *dir, const char *name, u32 flags, u32 mode, u16 umask,
		    struct file **file)
{
	long error;

	flags = (flags & MFS_OPEN_FLAGS) | O_CREAT;
	error = open_at(dir, name, (flags & ~O_ACCMODE) | O_RDWR | O_EXCL, mode, umask, file);
	if (error == -EEXIST && !(flags & O_EXCL))
		error = open_at(dir, name, flags | O_NOFOLLOW | __O_REGULAR, mode, umask, file);
	return error ?: !!((*file)->f_mode & FMODE_CREATED);
}

long mfs_vfs_tmpfile(const struct path *dir, u32 flags, u32 mode, u16 umask, struct file **file)
{
	return open_at(dir, ".", (flags & MFS_OPEN_FLAGS) | O_TMPFILE, mode, umask, file);
}

long mfs_vfs_mkdir(const struct path *dir, const char *name, u32 mode, u16 umask)
{
	CLASS(filename_kernel, entry)(name);

	return in_directory(dir, umask, filename_mkdirat(AT_FDCWD, entry, mode));
}

long mfs_vfs_mknod(const struct path *dir, const char *name, u32 mode, u16 umask, u32 rdev)
{
	CLASS(filename_kernel, entry)(name);

	return in_directory(dir, umask, filename_mknodat(AT_FDCWD, entry, mode, rdev));
}

long mfs_vfs_symlink(const struct path *dir, const char *name, const char *target)
{
	CLASS(filename_kernel, text)(target);
	CLASS(filename_kernel, entry)(name);

	return in_directory(dir, 0, filename_symlinkat(text, AT_FDCWD, entry));
}

long mfs_vfs_remove(const struct path *dir, const char *name, bool directory)
{
	CLASS(filename_kernel, entry)(name);

	return in_directory(dir, 0, directory ? filename_rmdir(AT_FDCWD, entry) :
						filename_unlinkat(AT_FDCWD, entry));
}

long mfs_vfs_link(const struct path *dir, const char *name, const struct path *file)
{
	char *absolute __free(kfree) = kasprintf(GFP_KERNEL, "/%s", name);

	if (!absolute)
		return -ENOMEM;
	CLASS(filename_kernel, from)("");
	CLASS(filename_kernel, to)(absolute);
	return with_directories(file, dir, 0,
				filename_linkat(AT_FDCWD, from, AT_FDCWD, to, AT_EMPTY_PATH));
}

long mfs_vfs_rename(const struct path *dir, const char *name, const struct path *new_dir,
		    const char *new_name, u32 flags)
{
	char *absolute __free(kfree) = kasprintf(GFP_KERNEL, "/%s", new_name);

	if (!absolute)
		return -ENOMEM;
	if (!d_can_lookup(dir->dentry))
		return -ENOTDIR;
	CLASS(filename_kernel, from)(name);
	CLASS(filename_kernel, to)(absolute);
	return with_directories(dir, new_dir, 0,
				filename_renameat2(AT_FDCWD, from, AT_FDCWD, to, flags));
}

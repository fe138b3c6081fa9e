// SPDX-License-Identifier: GPL-2.0-only
/*
 * The files of this node below /mfs: its own file systems, bound there, so that they
 * cost what they cost by their other names.
 *
 * That is for mounts that share their changes, as systemd has them: what is mounted or
 * unmounted later changes below /mfs, too. Elsewhere (containers, chroot) this node is
 * a node like others, without a network between.
 */
#include <linux/cred.h>
#include <linux/fs.h>
#include <linux/fs_struct.h>
#include <linux/mount.h>
#include <linux/namei.h>
#include <linux/nsproxy.h>
#include <linux/slab.h>

#include <uapi/linux/mount.h>

#include "../../internal.h"
#include "../../pnode.h"
#include "../server/server.h"
#include "mfs.h"

/* Limits of the mount at /mfs, which hold for all that is below it. */
#define LIMITS	(MNT_READONLY | MNT_NOSUID | MNT_NODEV | MNT_NOEXEC | MNT_NOSYMFOLLOW)

/* The task that holds @binding. It builds the tree at MFS_STAGE, and then moves it as a whole. */
static DEFINE_MUTEX(binding);
static const struct task_struct *binder;

/** mfs_is_binding - may the current task see the directory MFS_STAGE? */
bool mfs_is_binding(void)
{
	return READ_ONCE(binder) == current;
}

/* Is @at the directory of this node, and not one of tests that go by the network? */
static bool is_own(const struct path *at)
{
	const struct mfs_super *super = mfs_super(at->dentry->d_sb);

	return !super->node && !super->wire && d_inode(at->dentry)->i_ino == mfs_self();
}

/* Sees the current task the same files at @root as the node, and may mounts change below @at? */
static bool may_bind(const struct path *at, const struct path *root)
{
	struct mount *mount = real_mount(root->mnt);
	struct path own;
	bool same;

	get_fs_root(current->fs, &own);
	same = path_equal(&own, root);
	path_put(&own);
	return same && mount->mnt_ns == current->nsproxy->mnt_ns && IS_MNT_SHARED(mount) &&
	       real_mount(at->mnt)->mnt_ns == mount->mnt_ns && !(at->mnt->mnt_flags & LIMITS);
}

/* Like path_mount(), but the source is no name, which a user could redirect. It is the task's root meanwhile. */
static int mount_from(const struct path *from, const struct path *to, unsigned long flags)
{
	struct fs_struct *fs = copy_fs_struct(current->fs);
	int error;

	if (!fs)
		return -ENOMEM;
	set_fs_root(fs, from);
	fs = mfs_switch_fs(fs);
	error = path_mount("/", to, NULL, flags, NULL);
	free_fs_struct(mfs_switch_fs(fs));
	return error;
}

/*
 * Binds the file system at @from to @to, which becomes the root of the copy. Later mounts below @from reach the copy,
 * and not the other way round.
 */
static int bind(const struct path *from, struct path *to)
{
	int error = mount_from(from, to, MS_BIND);

	if (error)
		return error;
	if (!follow_down_one(to))
		return -ENOENT;
	/* The copy is on top, whatever else has been mounted there just now. */
	while (follow_down_one(to))
		;
	/* As with any automount, umount of /mfs takes it along. */
	scoped_guard(mount_writer)
		to->mnt->mnt_flags |= MNT_SHRINKABLE;
	return path_mount(NULL, to, NULL, MS_SLAVE, NULL);
}

/* Is something else mounted on top of it? */
static bool is_covered(const struct path *path)
{
	struct vfsmount *above = lookup_mnt(path);

	mntput(above);
	return above;
}

/* Does @name lead to @path, or has another mount hidden that? */
static bool is_visible(const char *name, const struct path *path)
{
	struct path found __free(path_put) = {};

	return !kern_path(name, 0, &found) && path_equal(&found, path);
}

/* Binds all that is mounted at @paths for other nodes, in the same places below @top. */
static void bind_rest(const struct path *paths, const struct path *top, char *room)
{
	for (; paths->mnt; paths++) {
		struct path to;
		char *name;

		/* A file system that is bound below another mount of mfs would be here twice. */
		if (paths->mnt->mnt_flags & MNT_SHRINKABLE || !mfs_is_exported(paths->mnt->mnt_sb))
			continue;
		name = d_path(paths, room, PATH_MAX);
		/* Its place may be below a file system that is not for other nodes. */
		if (IS_ERR(name) || *name != '/' ||
		    vfs_path_lookup(top->dentry, top->mnt, name + 1, 0, &to))
			continue;
		if (is_visible(name, paths))
			bind(paths, &to);
		path_put(&to);
	}
}

/* Binds all @paths at the directory MFS_STAGE of the mount @whole, and moves them to @at. */
static int bind_staged(const struct path *at, const struct path *whole, const struct path *paths)
{
	char *room __free(kfree) = kmalloc(PATH_MAX, GFP_KERNEL);
	struct path top;
	int error;

	if (!room)
		return -ENOMEM;
	error = vfs_path_lookup(whole->dentry, whole->mnt, MFS_STAGE, 0, &top);
	if (error)
		return error;
	error = bind(paths, &top);
	if (!error) {
		bind_rest(paths + 1, &top, room);
		error = mount_from(&top, at, MS_MOVE);
	}
	/* path_umount() drops the references. */
	if (error && top.mnt != whole->mnt)
		path_umount(&top, MNT_DETACH);
	else
		path_put(&top);
	return error;
}

static int bind_all(const struct path *at, const struct path *root)
{
	const struct path whole = { .mnt = at->mnt, .dentry = at->mnt->mnt_root };
	const struct path *paths = collect_paths(root, NULL, 0);
	int error;

	if (IS_ERR(paths))
		return PTR_ERR(paths);
	/* No mount can move out of a shared one. Other namespaces mount for themselves when somebody goes there. */
	error = path_mount(NULL, &whole, NULL, MS_PRIVATE, NULL) ?: bind_staged(at, &whole, paths);
	drop_collected_paths(paths, NULL);
	return error;
}

/**
 * mfs_bind_own - bind the files of this node
 * @at: a directory to which a path leads
 *
 * Return: 0 if it is that of this node, and they are there; %-EINTR if the task is killed; another
 * error if @at has to be mounted like other nodes
 */
int mfs_bind_own(const struct path *at)
{
	struct path root;
	int error;

	if (!is_own(at) || mfs_is_binding() || mfs_vfs_root(&root))
		return -EOPNOTSUPP;
	error = may_bind(at, &root) ? mutex_lock_killable(&binding) : -EOPNOTSUPP;
	if (!error) {
		WRITE_ONCE(binder, current);
		/* The task that goes there need not have the right to mount. */
		scoped_with_kernel_creds()
			error = is_covered(at) ? 0 : bind_all(at, &root);
		WRITE_ONCE(binder, NULL);
		mutex_unlock(&binding);
	}
	path_put(&root);
	return error;
}

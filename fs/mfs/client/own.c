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

/* Held until all file systems are there: without them a path would lead to the directories that they cover. */
static DEFINE_MUTEX(binding);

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

/*
 * Binds the file system at @from to @to, which becomes the root of the copy. Later mounts below @from reach the copy,
 * and not the other way round.
 */
static int bind(const char *from, struct path *to)
{
	int error = path_mount(from, to, NULL, MS_BIND, NULL);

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

/* Binds all that is mounted at @paths for other nodes, in the same places below @top. */
static void bind_rest(const struct path *paths, const struct path *top, char *room)
{
	for (; paths->mnt; paths++) {
		struct path to;
		char *name;

		/* A file system that is bound below another mount of mfs would be here twice. */
		if (paths->mnt->mnt_flags & MNT_SHRINKABLE ||
		    !mfs_is_exported(paths->mnt->mnt_sb) || is_covered(paths))
			continue;
		name = d_path(paths, room, PATH_MAX);
		/* Its place may be below a file system that is not for other nodes. */
		if (IS_ERR(name) || *name != '/' ||
		    vfs_path_lookup(top->dentry, top->mnt, name + 1, 0, &to))
			continue;
		bind(name, &to);
		path_put(&to);
	}
}

static int bind_all(const struct path *at, const struct path *root)
{
	const struct path whole = { .mnt = at->mnt, .dentry = at->mnt->mnt_root };
	char *room = kmalloc(PATH_MAX, GFP_KERNEL);
	const struct path *paths;
	struct path top = *at;
	int error;

	if (!room)
		return -ENOMEM;
	paths = collect_paths(root, NULL, 0);
	error = PTR_ERR_OR_ZERO(paths);
	if (error)
		goto free;
	path_get(&top);
	/* Other namespaces would get the root alone. They mount for themselves when somebody goes there. */
	error = path_mount(NULL, &whole, NULL, MS_PRIVATE, NULL) ?: bind("/", &top);
	if (!error)
		bind_rest(paths + 1, &top, room);
	path_put(&top);
	drop_collected_paths(paths, NULL);
free:
	kfree(room);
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

	if (!is_own(at) || mfs_vfs_root(&root))
		return -EOPNOTSUPP;
	error = may_bind(at, &root) ? mutex_lock_killable(&binding) : -EOPNOTSUPP;
	if (!error) {
		/* The task that goes there need not have the right to mount. */
		scoped_with_kernel_creds()
			error = is_covered(at) ? 0 : bind_all(at, &root);
		mutex_unlock(&binding);
	}
	path_put(&root);
	return error;
}

/**
 * mfs_manage - hold a path walk back until the files of this node are complete
 * @at: the directory of a node, which the walk is about to enter
 * @rcu: the walk may not sleep
 *
 * The walk looks for a mount only after this. If there were none yet, it could find one that another task has only
 * begun to fill. So this mounts the directory itself, even for a walk that does not trigger automounts.
 *
 * Return: 0, %-ECHILD if the walk has to sleep, or %-EINTR if the task is killed
 */
int mfs_manage(const struct path *at, bool rcu)
{
	struct path point = *at;
	bool mounted;

	if (!is_own(at))
		return 0;
	mounted = path_is_mountpoint(at);
	/* Pairs with the lock of the mounts, which bind() takes while it holds @binding. */
	smp_rmb();
	if (mounted && !mutex_is_locked(&binding))
		return 0;
	if (rcu)
		return -ECHILD;
	/* If this fails and the walk needs the mount, its own attempt reports the error. */
	if (!mounted)
		finish_automount(mfs_automount(&point), at);
	if (mutex_lock_killable(&binding))
		return -EINTR;
	mutex_unlock(&binding);
	return 0;
}

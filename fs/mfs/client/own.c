// SPDX-License-Identifier: GPL-2.0-only
/*
 * The files of this node below /mfs: its own file systems, bound there, so that they
 * cost what they cost by their other names.
 *
 * That is for mounts that share their changes, as systemd has them: what is mounted or
 * unmounted later changes below /mfs, too. Otherwise this node is a node like others,
 * without a network between. Only tasks with the root of init get here: see nodes.c.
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

/* The task that holds @binding. It builds the tree at MFS_STAGE, and then moves it as a whole. */
static DEFINE_MUTEX(binding);
static const struct task_struct *binder;
static bool has_bound;

/** mfs_has_bound - may binds of this node's file systems exist? */
bool mfs_has_bound(void)
{
	return READ_ONCE(has_bound);
}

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

/* Is another mount on top of @path? */
static bool is_covered(const struct path *path)
{
	struct vfsmount *above = lookup_mnt(path);

	mntput(above);
	return above;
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
	       real_mount(at->mnt)->mnt_ns == mount->mnt_ns && !(at->mnt->mnt_flags & MFS_MOUNT_LIMITS) &&
	       !is_covered(root);
}

/* path_mount() takes its source by name, which a user could redirect. Pass @from as the task's root instead. */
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

/* Is @bottom, or a mount on top of it, an exported file system? */
static bool leads_to_export(const struct path *bottom)
{
	struct path at __free(path_put) = *bottom;

	path_get(&at);
	do {
		if (mfs_is_exported(at.mnt->mnt_sb))
			return true;
	} while (follow_down_one(&at));
	return false;
}

/*
 * Binds the mount @from to @to, which becomes the root of the copy. Later mounts below @from reach the copy, and not
 * the other way round.
 *
 * The bind must not be recursive. The copy is a peer at first, and a concurrent "umount -l /mfs" would then propagate
 * from its submounts to the originals.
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

/* Binds @paths[@i] at its place in the copy of its parent, if the parent has one, and sets @copies[@i]. */
static int bind_child(const struct path *paths, struct vfsmount **copies, size_t i)
{
	struct path to __free(path_put) = paths[i];
	size_t parent = i;
	int error;

	path_get(&to);
	if (!follow_up(&to))
		return -EAGAIN;
	do {
		if (!parent)
			return -EAGAIN;
	} while (paths[--parent].mnt != to.mnt);
	if (!copies[parent])
		return 0;
	mntput(to.mnt);
	to.mnt = mntget(copies[parent]);
	error = bind(&paths[i], &to);
	if (!error)
		copies[i] = mntget(to.mnt);
	return error;
}

/* Binds the submounts in @paths below @top. That includes hidden ones, so that every unmount propagates. */
static int bind_children(const struct path *paths, const struct path *top)
{
	struct vfsmount **copies;
	size_t count = 0;
	int error = 0;

	while (paths[count].mnt)
		count++;
	copies = kvcalloc(count, sizeof(*copies), GFP_KERNEL);
	if (!copies)
		return -ENOMEM;
	copies[0] = mntget(top->mnt);
	for (size_t i = 1; i < count && !error; i++) {
		if (leads_to_export(&paths[i]))
			error = bind_child(paths, copies, i);
	}
	while (count--)
		mntput(copies[count]);
	kvfree(copies);
	return error;
}

/* Fails if a mount outside @whole is missing from @paths. A mount propagates only once its parent is bound. */
static int check_complete(const struct path *paths, const struct path *whole)
{
	const struct path *now = collect_paths(paths, NULL, 0);
	int error = 0;

	if (IS_ERR(now))
		return PTR_ERR(now);
	/* Both lists have the same order. */
	for (const struct path *at = now; at->mnt && !error; at++) {
		if (path_is_under(at, whole) || !leads_to_export(at))
			continue;
		while (paths->mnt && paths->mnt != at->mnt)
			paths++;
		error = paths->mnt ? 0 : -EAGAIN;
	}
	drop_collected_paths(now, NULL);
	return error;
}

/* Binds @paths at the directory MFS_STAGE of the mount @whole, and moves them to @at. */
static int bind_staged(const struct path *at, const struct path *whole, const struct path *paths)
{
	struct path top;
	int error = vfs_path_lookup(whole->dentry, whole->mnt, MFS_STAGE, 0, &top);

	if (error)
		return error;
	error = bind(paths, &top) ?: bind_children(paths, &top) ?: check_complete(paths, whole) ?:
		mount_from(&top, at, MS_MOVE);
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
	/* MS_MOVE needs a parent that is not shared. Other namespaces must not get these mounts. */
	error = path_mount(NULL, &whole, NULL, MS_PRIVATE, NULL) ?: bind_staged(at, &whole, paths);
	drop_collected_paths(paths, NULL);
	return error;
}

/** mfs_bound_device - get the st_dev that mfs_bind_own() would give to @at, or 0 */
dev_t mfs_bound_device(const struct path *at)
{
	struct kstat stat;
	struct path root;
	bool is_bound;

	if (!is_own(at) || mfs_vfs_root(&root))
		return 0;
	is_bound = may_bind(at, &root) && !vfs_getattr_nosec(&root, &stat, 0, AT_STATX_DONT_SYNC);
	path_put(&root);
	return is_bound ? stat.dev : 0;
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
		WRITE_ONCE(has_bound, true);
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

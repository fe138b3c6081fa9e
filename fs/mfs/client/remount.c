// SPDX-License-Identifier: GPL-2.0-only
/*
 * Applies a remount of one of this node's file systems to its bind below /mfs: see own.c.
 *
 * Mount propagation does not cover flags, so the bind would allow what its original now denies.
 */
#include <linux/openmosix/names.h>
#include <linux/slab.h>
#include <linux/task_work.h>

#include "../../mount.h"
#include "../server/server.h"
#include "mfs.h"

struct remount {
	struct callback_head work;
	struct vfsmount *mnt;
	/* Its limits before the system call, which may fail or leave them unchanged. */
	int limits;
};

/* Does @copy have the same place below this node's directory as @original below @root? */
static bool is_copy_of(const struct mount *copy, const struct mount *original, const struct mount *root)
{
	while (copy->mnt.mnt_root == original->mnt.mnt_root && mnt_has_parent(copy)) {
		if (original == root)
			return mfs_is_on_own_node(copy);
		if (copy->mnt_mountpoint != original->mnt_mountpoint)
			break;
		copy = copy->mnt_parent;
		original = original->mnt_parent;
	}
	return false;
}

/* Gives the binds of @original its limits, after removing those in @lifted. Open files stay writable. */
static void copy_limits(const struct mount *original, const struct mount *root, int lifted)
{
	int limits = original->mnt.mnt_flags & MFS_MOUNT_LIMITS;

	if (!limits && !lifted)
		return;
	for (struct mount *copy = original->mnt.mnt_sb->s_mounts; copy; copy = copy->mnt_next_for_sb) {
		if (copy->mnt_ns == root->mnt_ns && is_copy_of(copy, original, root))
			WRITE_ONCE(copy->mnt.mnt_flags, (copy->mnt.mnt_flags & ~lifted) | limits);
	}
}

static void finish_remount(struct callback_head *work)
{
	struct remount *remount = container_of(work, struct remount, work);
	struct mount *top = real_mount(remount->mnt);
	struct path root;

	if (!mfs_vfs_root(&root)) {
		/* The remount may have been recursive. If not, it must lift no limit of a submount's bind. */
		scoped_guard(mount_writer) {
			for (struct mount *mount = top; mount; mount = openmosix_next_mount(mount, top))
				copy_limits(mount, real_mount(root.mnt), mount == top ? remount->limits : 0);
		}
		path_put(&root);
	}
	mntput(remount->mnt);
	kfree(remount);
}

/** mfs_follow_remount - update the binds of @mnt when the system call that changes its flags ends */
void mfs_follow_remount(struct vfsmount *mnt)
{
	struct remount *remount;

	if (!mfs_has_bound())
		return;
	remount = kmalloc_obj(*remount, GFP_KERNEL | __GFP_NOFAIL);
	remount->mnt = mntget(mnt);
	remount->limits = READ_ONCE(mnt->mnt_flags) & MFS_MOUNT_LIMITS;
	init_task_work(&remount->work, finish_remount);
	if (task_work_add(current, &remount->work, TWA_RESUME))
		finish_remount(&remount->work);
}

// SPDX-License-Identifier: GPL-2.0-only
/* The VFS calls that keep open files without a name; see openmosix/omfs/server/orphans.rs. */
#include <linux/cred.h>
#include <linux/exportfs.h>
#include <linux/fs_struct.h>
#include <linux/fsnotify_backend.h>
#include <linux/magic.h>
#include <linux/mount.h>
#include <linux/openmosix/names.h>
#include <linux/slab.h>
#include <linux/task_work.h>

#include "../../mount.h"
#include "server.h"

/* The inode number of the root of each Btrfs subvolume. */
#define SUBVOLUME_ROOT	256

/* Returns the link count of a regular file, and U32_MAX for any other. */
u32 mfs_vfs_links(struct inode *inode)
{
	return S_ISREG(inode->i_mode) ? READ_ONCE(inode->i_nlink) : U32_MAX;
}

/* A decoded file has no ancestors in the cache, so derive the handle of the root from its own. */
static struct dentry *subvolume_root(const struct path *path)
{
	struct {
		u64 inode;
		u64 subvolume;
		u32 generation;
	} __packed handle;
	int words = sizeof(handle) / sizeof(u32);
	int type = exportfs_encode_inode_fh(d_inode(path->dentry), (void *)&handle, &words, NULL, 0);

	handle.inode = SUBVOLUME_ROOT;
	handle.generation = 0;
	scoped_with_kernel_creds()
		return exportfs_decode_fh_raw(path->mnt, (void *)&handle, words, type,
					      EXPORT_FH_DIR_ONLY, mfs_any_name, NULL);
	return NULL;
}

/** mfs_is_volume - can mfs_vfs_volume() return this directory? */
bool mfs_is_volume(const struct path *dir)
{
	return dir->dentry == dir->mnt->mnt_root ||
	       (dir->dentry->d_sb->s_magic == BTRFS_SUPER_MAGIC &&
		d_inode(dir->dentry)->i_ino == SUBVOLUME_ROOT);
}

/* Finds the topmost directory into which a file can be linked. tmpfs does not outlast a reboot. */
long mfs_vfs_volume(const struct path *path, struct path *volume)
{
	unsigned long magic = path->mnt->mnt_sb->s_magic;
	struct dentry *root = NULL;

	if (magic == TMPFS_MAGIC)
		return -EOPNOTSUPP;
	if (magic == BTRFS_SUPER_MAGIC)
		root = subvolume_root(path);
	if (IS_ERR(root))
		return PTR_ERR(root);
	if (!root || !is_subdir(root, path->mnt->mnt_root)) {
		dput(root);
		root = dget(path->mnt->mnt_root);
	}
	*volume = (struct path){ .mnt = mntget(path->mnt), .dentry = root };
	return 0;
}

/* Iterates over the roots of the exported mounts. @cursor starts at 0. Ends with -ENOENT. */
long mfs_vfs_next_mount(s64 *cursor, struct path *found)
{
	struct path root __free(path_put) = {};
	struct mount *top, *next = NULL;

	get_fs_root(userspace_init_fs, &root);
	top = real_mount(root.mnt);
	guard(mount_locked_reader)();
	for (struct mount *mount = top; mount; mount = openmosix_next_mount(mount, top)) {
		if (mount->mnt_id_unique > *cursor && mfs_is_exported(mount->mnt.mnt_sb) &&
		    (!next || mount->mnt_id_unique < next->mnt_id_unique))
			next = mount;
	}
	if (!next)
		return -ENOENT;
	*cursor = next->mnt_id_unique;
	*found = (struct path){ .mnt = mntget(&next->mnt), .dentry = dget(next->mnt.mnt_root) };
	return 0;
}

/* Links a file that may have no name. A disk with O_TMPFILE has one list for all such files. */
long mfs_vfs_relink(const struct path *dir, const char *name, const struct path *file)
{
	struct inode *inode = d_inode(file->dentry);
	bool lifts = false;
	long error;

	if (d_inode(dir->dentry)->i_op->tmpfile && inode->i_sb->s_type->fs_flags & FS_REQUIRES_DEV) {
		guard(spinlock)(&inode->i_lock);
		lifts = !inode->i_nlink && !(inode_state_read(inode) & I_LINKABLE);
		if (lifts)
			inode_state_set(inode, I_LINKABLE);
	}
	error = mfs_vfs_link(dir, name, file);
	if (error && lifts) {
		guard(spinlock)(&inode->i_lock);
		inode_state_clear(inode, I_LINKABLE);
	}
	return error;
}

/* The deletion of an open file. It holds no reference, which would keep the file system busy. */
struct deletion {
	struct callback_head work;
	u64 file;
};

static struct fsnotify_group *deletions __ro_after_init;

static void finish_deletion(struct callback_head *work)
{
	struct deletion *deletion = container_of(work, struct deletion, work);
	unsigned int flags = current->flags;

	mfs_keep_deleted(deletion->file);
	current_restore_flags(flags, PF_LOCAL_THROTTLE);
	kfree(deletion);
}

/* The caller holds the lock of a directory, so the link is made at the end of its system call. */
static int note_deletion(struct fsnotify_group *group, u32 mask, const void *data, int type,
			 struct inode *dir, const struct qstr *name, u32 cookie,
			 struct fsnotify_iter_info *marks)
{
	struct inode *inode = fsnotify_data_inode(data, type);
	struct deletion *deletion;

	if (!inode || mfs_vfs_links(inode) || current->flags & PF_KTHREAD ||
	    !mfs_vfs_has_other_opens(inode, true, 0, 0))
		return 0;
	deletion = kmalloc_obj(*deletion, GFP_NOFS);
	if (!deletion)
		return 0;
	deletion->file = (u64)inode;
	init_task_work(&deletion->work, finish_deletion);
	if (task_work_add(current, &deletion->work, TWA_RESUME))
		kfree(deletion);
	return 0;
}

static void free_mark(struct fsnotify_mark *mark)
{
	kfree(mark);
}

static const struct fsnotify_ops deletion_operations = {
	.handle_event = note_deletion,
	.free_mark = free_mark,
};

/* The mark lasts as long as the file system. Without memory the periodic check finds the files. */
void mfs_vfs_watch_deletions(struct inode *inode)
{
	struct super_block *sb = inode->i_sb;
	struct fsnotify_mark *mark;

	if (!deletions || sb->s_magic == TMPFS_MAGIC)
		return;
	mark = fsnotify_find_mark(sb, FSNOTIFY_OBJ_TYPE_SB, deletions);
	if (!mark) {
		mark = kmalloc_obj(*mark);
		if (!mark)
			return;
		fsnotify_init_mark(mark, deletions);
		mark->mask = FS_ATTRIB;
		fsnotify_add_mark(mark, sb, FSNOTIFY_OBJ_TYPE_SB, 0);
	}
	fsnotify_put_mark(mark);
}

static int __init start_deletions(void)
{
	struct fsnotify_group *group = fsnotify_alloc_group(&deletion_operations, 0);

	if (IS_ERR(group))
		return PTR_ERR(group);
	deletions = group;
	return 0;
}
fs_initcall(start_deletions);

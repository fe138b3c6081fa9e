// SPDX-License-Identifier: GPL-2.0-only
/*
 * Persistent names for the files of this node.
 *
 * An object consists of a mount identifier and an exportfs handle. The identifier is derived from
 * the file system's UUID, the mount's root and its path, so it survives a reboot or a remount at
 * the same place. An object pins nothing.
 */
#include <linux/cred.h>
#include <linux/exportfs.h>
#include <linux/fs.h>
#include <linux/fs_struct.h>
#include <linux/magic.h>
#include <linux/mount.h>
#include <linux/namei.h>
#include <linux/sched/mm.h>
#include <linux/sched/signal.h>
#include <linux/siphash.h>

#include "../../internal.h"
#include "../../mount.h"
#include "server.h"

/* The root file system: it has the same number each time that this node starts. */
#define ROOT_FS		1

#define DECODE_TIMEOUT	(30 * HZ)

static siphash_key_t secret;

/* Identifiers by mnt_id_unique. A mount keeps its own when a directory above it is renamed. */
static DEFINE_XARRAY(mount_ids);

void mfs_vfs_set_secret(u64 low, u64 high)
{
	secret = (siphash_key_t){ { low, high } };
}

static u64 mac_of(const struct mfs_object *object)
{
	return siphash(&object->fs, sizeof(*object) - offsetof(struct mfs_object, fs), &secret);
}

/**
 * mfs_is_exported - are files of a file system for other nodes?
 * @sb: one of this node
 *
 * No pseudo file system is, and none that is remote itself.
 */
bool mfs_is_exported(struct super_block *sb)
{
	const struct export_operations *ops = sb->s_export_op;

	if (!exportfs_may_export(ops) || ops->flags & EXPORT_OP_REMOTE_FS)
		return false;
	/* sysfs, cgroup and their like. */
	if (sb->s_iflags & SB_I_NOEXEC)
		return false;
	switch (sb->s_magic) {
	case CEPH_SUPER_MAGIC:
	case CIFS_SUPER_MAGIC:
	case FUSE_SUPER_MAGIC:
	case SMB2_SUPER_MAGIC:
		return false;
	}
	return true;
}

/* Returns the identifier of a mount, or 0 if memory is short. */
static u64 mount_id(struct vfsmount *mnt)
{
	struct path top = { .mnt = mnt, .dentry = mnt->mnt_root };
	u64 unique = real_mount(mnt)->mnt_id_unique;
	u64 id = xa_to_value(xa_load(&mount_ids, unique));
	siphash_key_t key = { { mnt->mnt_sb->s_dev } };
	char *buffer __free(kfree) = NULL;
	char *name;

	if (mnt == READ_ONCE(userspace_init_fs->root.mnt))
		return ROOT_FS;
	if (id)
		return id;
	buffer = kmalloc(PATH_MAX, GFP_KERNEL);
	if (!buffer)
		return 0;
	if (!uuid_is_null(&mnt->mnt_sb->s_uuid))
		memcpy(&key, &mnt->mnt_sb->s_uuid, sizeof(key));
	name = d_absolute_path(&top, buffer, PATH_MAX);
	id = IS_ERR(name) ? unique : siphash(name, strlen(name), &key);
	id = siphash_2u64(id, d_inode(top.dentry)->i_ino, &key) >> 2 | BIT_ULL(62);
	return xa_is_err(xa_store(&mount_ids, unique, xa_mk_value(id), GFP_KERNEL)) ? 0 : id;
}

/** mfs_forget_mount - drop the cached identifier of a mount that is about to be unmounted */
void mfs_forget_mount(struct vfsmount *mnt)
{
	xa_erase(&mount_ids, real_mount(mnt)->mnt_id_unique);
}

/* Computes the identifiers of all exported mounts. */
static void identify_mounts(void)
{
	const struct path *paths;
	struct path root;

	get_fs_root(userspace_init_fs, &root);
	paths = collect_paths(&root, NULL, 0);
	path_put(&root);
	if (IS_ERR(paths))
		return;
	for (const struct path *path = paths; path->mnt; path++) {
		if (mfs_is_exported(path->mnt->mnt_sb))
			mount_id(path->mnt);
	}
	drop_collected_paths(paths, NULL);
}

/* The mount after @mount in the tree below @root; NULL after the last. */
static struct mount *next_mount(struct mount *mount, struct mount *root)
{
	struct list_head *next = mount->mnt_mounts.next;

	while (next == &mount->mnt_mounts) {
		if (mount == root)
			return NULL;
		next = mount->mnt_child.next;
		mount = mount->mnt_parent;
	}
	return list_entry(next, struct mount, mnt_child);
}

/* Returns a reference to the mount with that id. Stacked bind mounts share one: the top wins. */
static struct vfsmount *get_mount(u64 id)
{
	struct vfsmount *found = NULL;
	struct mount *mount, *top;
	struct path root;

	get_fs_root(userspace_init_fs, &root);
	top = real_mount(root.mnt);
	scoped_guard(mount_locked_reader) {
		for (mount = top; mount; mount = next_mount(mount, top)) {
			if (id == ROOT_FS || xa_to_value(xa_load(&mount_ids, mount->mnt_id_unique)) == id)
				found = &mount->mnt;
			if (id == ROOT_FS)
				break;
		}
		mntget(found);
	}
	path_put(&root);
	return found;
}

static int any_name(void *context, struct dentry *dentry)
{
	return 1;
}

/*
 * iget_locked() fails while a new file is being created with the same inode number, and ext4 reports
 * that as -ENOMEM. A retry distinguishes the stale handle from a real shortage.
 */
static struct dentry *decode_handle(struct vfsmount *mnt, struct mfs_object *object)
{
	unsigned long deadline = jiffies + DECODE_TIMEOUT;
	struct dentry *dentry;

	for (;;) {
		dentry = exportfs_decode_fh_raw(mnt, (struct fid *)object->id, object->kind >> 16,
						object->kind & 0xffff, 0, any_name, NULL);
		if (dentry != ERR_PTR(-ENOMEM) || time_after(jiffies, deadline) ||
		    fatal_signal_pending(current))
			return dentry;
		memalloc_retry_wait(GFP_KERNEL);
	}
}

/* Returns -EKEYREJECTED for a forged object, and -ESTALE if the file is gone. */
long mfs_vfs_decode(const struct mfs_object *object, struct path *path)
{
	struct mfs_object copy = *object;
	struct dentry *dentry;
	struct vfsmount *mnt;

	if (copy.mac != mac_of(&copy))
		return -EKEYREJECTED;
	mnt = get_mount(copy.fs);
	if (!mnt) {
		identify_mounts();
		mnt = get_mount(copy.fs);
	}
	if (!mnt)
		return -ESTALE;
	/* Reconnecting a directory searches its ancestors, which the caller need not be allowed to. */
	scoped_with_kernel_creds()
		dentry = decode_handle(mnt, &copy);
	if (IS_ERR_OR_NULL(dentry)) {
		mntput(mnt);
		return dentry == ERR_PTR(-ENOMEM) ? -ENOMEM : -ESTALE;
	}
	*path = (struct path){ .mnt = mnt, .dentry = dentry };
	return 0;
}

long mfs_vfs_encode(const struct path *path, struct mfs_object *object)
{
	int len = ARRAY_SIZE(object->id);
	int type;

	memset(object, 0, sizeof(*object));
	type = exportfs_encode_inode_fh(d_inode(path->dentry), (struct fid *)object->id, &len, NULL, 0);
	if (type < 0 || type == FILEID_INVALID)
		return -EOPNOTSUPP;
	object->kind = type | len << 16;
	object->fs = mount_id(path->mnt);
	object->mac = mac_of(object);
	return object->fs ? 0 : -ENOMEM;
}

/*
 * Stores the name of @path below the exported root, and returns its length. Returns -ENOENT if the
 * dentry is not connected to that root, as after decoding a file whose name has left the cache.
 */
long mfs_vfs_absolute_name(const struct path *path, struct kvec buffer)
{
	struct path root;
	char *name;
	size_t len;

	get_fs_root(userspace_init_fs, &root);
	name = __d_path(path, &root, buffer.iov_base, buffer.iov_len);
	path_put(&root);
	if (IS_ERR_OR_NULL(name))
		return name ? PTR_ERR(name) : -ENOENT;
	len = strlen(name);
	memmove(buffer.iov_base, name, len);
	return len;
}

/* Finds the cached name number @index of a file. The result need not be below its mount's root. */
long mfs_vfs_alias(const struct path *path, u32 index, struct path *found)
{
	struct inode *inode = d_inode(path->dentry);
	struct dentry *alias;

	guard(spinlock)(&inode->i_lock);
	for_each_alias(alias, inode) {
		if (index) {
			index--;
		} else if (dget_alias_ilocked(alias)) {
			*found = (struct path){ .mnt = mntget(path->mnt), .dentry = alias };
			return 0;
		}
	}
	return -ENOENT;
}

/* Returns -EOPNOTSUPP if the root file system cannot be exported. */
long mfs_vfs_root(struct path *path)
{
	get_fs_root(userspace_init_fs, path);
	if (mfs_is_exported(path->mnt->mnt_sb))
		return 0;
	path_put(path);
	return -EOPNOTSUPP;
}

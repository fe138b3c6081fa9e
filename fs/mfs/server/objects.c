// SPDX-License-Identifier: GPL-2.0-only
/*
 * Persistent names for the files of this node.
 *
 * An object consists of a mount identifier and an exportfs handle. The identifier is derived from
 * the file system's UUID, the mount's root and its path, so it survives a reboot or a remount at
 * the same place. An object pins nothing.
 */
#include <linux/bitfield.h>
#include <linux/cred.h>
#include <linux/exportfs.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/fs_struct.h>
#include <linux/hash.h>
#include <linux/magic.h>
#include <linux/mnt_namespace.h>
#include <linux/mount.h>
#include <linux/namei.h>
#include <linux/openmosix/names.h>
#include <linux/pagemap.h>
#include <linux/sched/mm.h>
#include <linux/sched/signal.h>
#include <linux/siphash.h>
#include <linux/stat.h>
#include <linux/xattr.h>

#include "../../internal.h"
#include "../../mount.h"
#include "../../overlayfs/overlayfs.h"
#include "server.h"

/* The root file system: it has the same number each time that this node starts. */
#define ROOT_FS		1

/* In the identifier of a mount: the file system is on a disk, and may return after a reboot. */
#define ON_DISK		BIT_ULL(61)

/* The fields of an object's kind: the type and the length of its handle, and a hash of its birth. */
#define KIND_TYPE	GENMASK_U32(7, 0)
#define KIND_WORDS	GENMASK_U32(19, 16)
#define KIND_BIRTH	(~(KIND_TYPE | KIND_WORDS))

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
	id = siphash_2u64(id, d_inode(top.dentry)->i_ino, &key) >> 3 | BIT_ULL(62);
	if (mnt->mnt_sb->s_type->fs_flags & FS_REQUIRES_DEV)
		id |= ON_DISK;
	return xa_is_err(xa_store(&mount_ids, unique, xa_mk_value(id), GFP_KERNEL)) ? 0 : id;
}

/* Reads the attributes that never change, without recalling a lease. */
static void get_identity(const struct path *path, struct kstat *stat)
{
	struct inode *inode = d_inode(path->dentry);

	*stat = (struct kstat){};
	if (inode->i_op->getattr)
		inode->i_op->getattr(mnt_idmap(path->mnt), path, stat, STATX_BTIME, AT_STATX_DONT_SYNC);
}

/**
 * mfs_device_id - get a number that is equal for two files if and only if their st_dev is
 * @path: a file
 * @stat: its attributes
 */
u64 mfs_device_id(const struct path *path, const struct kstat *stat)
{
	struct super_block *sb = path->dentry->d_sb;
	bool is_subvolume = sb->s_magic == BTRFS_SUPER_MAGIC && stat->result_mask & STATX_SUBVOL;
	struct path root __free(path_put) = {};
	struct kstat of_root;
	siphash_key_t key;

	get_fs_root(userspace_init_fs, &root);
	of_root.dev = root.dentry->d_sb->s_dev;
	if (is_subvolume && sb == root.dentry->d_sb)
		get_identity(&root, &of_root);
	if (stat->dev == of_root.dev)
		return MFS_ROOT_DEVICE;
	memcpy(&key, &sb->s_uuid, sizeof(key));
	/* The st_dev of a subvolume changes with each boot. Copies of other disks share their UUID. */
	return siphash_1u64(is_subvolume ? stat->subvol : stat->dev, &key) | 1;
}

/*
 * After a crash, Btrfs and XFS give the handles of the files that they have lost to new files, also
 * below an overlay. A file that an overlay may still copy up has no fixed birth time.
 */
static bool may_reuse(struct super_block *sb, const struct mfs_object *object)
{
	const struct ovl_fh *handle = (const void *)object->id;

	if (sb->s_magic == OVERLAYFS_SUPER_MAGIC)
		return handle->fb.flags & OVL_FH_FLAG_PATH_UPPER;
	return sb->s_magic == BTRFS_SUPER_MAGIC || sb->s_magic == XFS_SUPER_MAGIC;
}

/* Returns the KIND_BIRTH of the file with the handle in @object, or 0 if it needs or has none. */
static u32 birth_of(const struct path *path, const struct mfs_object *object)
{
	struct kstat stat;

	if (!may_reuse(path->dentry->d_sb, object))
		return 0;
	get_identity(path, &stat);
	return hash_64(timespec64_to_ns(&stat.btime), 32) & KIND_BIRTH;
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

/* Returns a reference to the mount with that id. Stacked bind mounts share one: the top wins. */
static struct vfsmount *get_mount(u64 id)
{
	struct vfsmount *found = NULL;
	struct mount *mount, *top;
	struct path root;

	get_fs_root(userspace_init_fs, &root);
	top = real_mount(root.mnt);
	scoped_guard(mount_locked_reader) {
		for (mount = top; mount; mount = openmosix_next_mount(mount, top)) {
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

/* Returns the first mounted file system other than @except for which @key_of gives @key. */
static struct super_block *find_disk(const struct path *root, u64 (*key_of)(struct super_block *sb),
				     u64 key, struct super_block *except)
{
	struct mount *top = real_mount(root->mnt);

	for (struct mount *mount = top; mount; mount = openmosix_next_mount(mount, top)) {
		struct super_block *sb = mount->mnt.mnt_sb;

		if (sb != except && key_of(sb) == key)
			return sb;
	}
	return NULL;
}

/* Is another disk with the same UUID mounted? */
bool mfs_vfs_has_clone(struct super_block *sb)
{
	struct path root __free(path_put) = {};

	get_fs_root(userspace_init_fs, &root);
	guard(mount_locked_reader)();
	return find_disk(&root, mfs_vfs_disk_key, mfs_vfs_disk_key(sb), sb);
}

/** mfs_trylock_disk - find @device, or else the only one with the key @disk; read-lock s_umount */
struct super_block *mfs_trylock_disk(u64 device, u64 disk)
{
	struct path root __free(path_put) = {};
	struct super_block *sb;

	get_fs_root(userspace_init_fs, &root);
	guard(mount_locked_reader)();
	sb = find_disk(&root, mfs_vfs_device_key, device, NULL);
	if (!sb && disk) {
		sb = find_disk(&root, mfs_vfs_disk_key, disk, NULL);
		if (find_disk(&root, mfs_vfs_disk_key, disk, sb))
			return NULL;
	}
	return sb && down_read_trylock(&sb->s_umount) ? sb : NULL;
}

/** mfs_any_name - accept any dentry of a decoded file */
int mfs_any_name(void *context, struct dentry *dentry)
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
		dentry = exportfs_decode_fh_raw(mnt, (struct fid *)object->id,
						FIELD_GET(KIND_WORDS, object->kind),
						FIELD_GET(KIND_TYPE, object->kind), 0, mfs_any_name, NULL);
		if (dentry != ERR_PTR(-ENOMEM) || time_after(jiffies, deadline) ||
		    fatal_signal_pending(current))
			return dentry;
		memalloc_retry_wait(GFP_KERNEL);
	}
}

static struct vfsmount *decode_mount(const struct mfs_object *object)
{
	struct vfsmount *mnt;

	if (object->mac != mac_of(object))
		return ERR_PTR(-EKEYREJECTED);
	mnt = get_mount(object->fs);
	if (!mnt) {
		identify_mounts();
		mnt = get_mount(object->fs);
	}
	return mnt ?: ERR_PTR(object->fs & ON_DISK ? -ENODEV : -ESTALE);
}

/*
 * Returns -EKEYREJECTED for a forged object, -ENODEV if its disk is not mounted, and -ESTALE if the
 * file is gone.
 */
long mfs_vfs_decode(const struct mfs_object *object, struct path *path)
{
	struct path found = { .mnt = decode_mount(object) };
	struct mfs_object copy = *object;
	u32 birth;

	if (IS_ERR(found.mnt))
		return PTR_ERR(found.mnt);
	/* Reconnecting a directory searches its ancestors, which the caller need not be allowed to. */
	scoped_with_kernel_creds()
		found.dentry = decode_handle(found.mnt, &copy);
	if (IS_ERR_OR_NULL(found.dentry)) {
		mntput(found.mnt);
		return found.dentry == ERR_PTR(-ENOMEM) ? -ENOMEM : -ESTALE;
	}
	birth = birth_of(&found, object);
	if (birth && birth != (object->kind & KIND_BIRTH)) {
		path_put(&found);
		return -ESTALE;
	}
	*path = found;
	return 0;
}

static long commit_file(const struct path *path, bool is_early)
{
	struct super_block *sb = d_real_inode(path->dentry)->i_sb;
	struct file *file;
	long error;

	scoped_with_kernel_creds()
		error = mfs_vfs_reopen(path, false, false, &file);
	if (error)
		return -EAGAIN;
	error = vfs_fsync(file, false);
	if (is_early && (error == -EIO || error == -ENOSPC || error == -EDQUOT))
		mapping_set_error(file->f_mapping, error);
	/* An unlink would erase the file from the tree log, as if it had never been created. */
	if (is_early && !error && sb->s_magic == BTRFS_SUPER_MAGIC)
		error = sb->s_op->sync_fs(sb, 1);
	__fput_sync(file);
	return error == -EINVAL ? -EAGAIN : error;
}

/* A remount or a freeze holds s_umount while it waits for leases, whose return may need a commit. */
long mfs_sync_super(struct super_block *sb, bool may_wait)
{
	long error;

	if (may_wait)
		down_read(&sb->s_umount);
	else if (!down_read_trylock(&sb->s_umount))
		return -EBUSY;
	error = sync_filesystem(sb);
	up_read(&sb->s_umount);
	return error;
}

static long commit(const struct mfs_object *object, bool whole, bool is_early)
{
	struct vfsmount *mnt;
	struct path path;
	long error = whole ? -EAGAIN : mfs_vfs_decode(object, &path);

	if (!error) {
		error = commit_file(&path, is_early);
		path_put(&path);
	}
	if (error == -EAGAIN) {
		mnt = decode_mount(object);
		error = PTR_ERR_OR_ZERO(mnt);
		if (!error) {
			struct super_block *sb = mnt->mnt_sb;
			errseq_t since = errseq_sample(&sb->s_wb_err);

			error = mfs_sync_super(sb, !whole || is_early);
			if (!is_early && error != -EBUSY)
				error = errseq_check_and_advance(&sb->s_wb_err, &since) ?: error;
			mntput(mnt);
		}
	}
	return error == -ESTALE || error == -ENODEV ? 0 : error;
}

/*
 * Writes a file to the disk, unless it is gone, or its @whole file system. The latter fails with
 * -EBUSY during a remount or a freeze.
 */
long mfs_vfs_commit(const struct mfs_object *object, bool whole)
{
	return commit(object, whole, false);
}

/* Like mfs_vfs_commit(), but leaves a write error of the file for the commit by its writer. */
long mfs_vfs_commit_early(const struct mfs_object *object, bool whole)
{
	return commit(object, whole, true);
}

bool mfs_vfs_is_mounted(const struct mfs_object *object)
{
	struct vfsmount *mnt = decode_mount(object);

	if (IS_ERR(mnt))
		return false;
	mntput(mnt);
	return true;
}

u64 mfs_vfs_mounts_version(void)
{
	guard(mount_locked_reader)();
	return init_mnt_ns.event;
}

bool mfs_vfs_has_failed(const struct mfs_object *object)
{
	struct vfsmount *mnt = decode_mount(object);
	bool has_failed;

	if (IS_ERR(mnt))
		return false;
	has_failed = mfs_has_failed(mnt);
	mntput(mnt);
	return has_failed;
}

long mfs_vfs_encode(const struct path *path, struct mfs_object *object)
{
	int len = ARRAY_SIZE(object->id);
	int type;

	memset(object, 0, sizeof(*object));
	type = exportfs_encode_inode_fh(d_inode(path->dentry), (struct fid *)object->id, &len, NULL, 0);
	if (type < 0 || type == FILEID_INVALID)
		return -EOPNOTSUPP;
	object->kind = FIELD_PREP(KIND_TYPE, type) | FIELD_PREP(KIND_WORDS, len) | birth_of(path, object);
	object->fs = mount_id(path->mnt);
	object->mac = mac_of(object);
	return object->fs ? 0 : -ENOMEM;
}

/*
 * Stores the name of @path below @root, and returns its length. Returns -ENOENT if the dentry is not
 * connected to that root, as after decoding a file whose name has left the cache.
 */
static long name_below(const struct path *path, const struct path *root, struct kvec buffer)
{
	char *name = __d_path(path, root, buffer.iov_base, buffer.iov_len);
	size_t len;

	if (IS_ERR_OR_NULL(name))
		return name ? PTR_ERR(name) : -ENOENT;
	len = strlen(name);
	memmove(buffer.iov_base, name, len);
	return len;
}

long mfs_vfs_absolute_name(const struct path *path, struct kvec buffer)
{
	struct path root __free(path_put) = {};

	get_fs_root(userspace_init_fs, &root);
	return name_below(path, &root, buffer);
}

long mfs_vfs_mount_name(const struct path *path, struct kvec buffer)
{
	struct path root = { .mnt = path->mnt, .dentry = path->mnt->mnt_root };

	return d_unlinked(path->dentry) ? -ENOENT : name_below(path, &root, buffer);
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

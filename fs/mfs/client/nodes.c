// SPDX-License-Identifier: GPL-2.0-only
/*
 * The directory of nodes: a number for each, and names that mean another node for each
 * process that uses them.
 *
 * The number of this node has two dentries. A task with another root directory than init, as in a
 * mount namespace or after chroot(), finds a symbolic link to its own root. It therefore reaches no
 * file that its mounts hide, and writes none that they protect.
 */
#include <linux/fs_struct.h>
#include <linux/kstrtox.h>
#include <linux/namei.h>

#include "../../mount.h"
#include "mfs.h"

/* Inode numbers: nodes have their own. */
#define ROOT_INO	(1 << 16)
#define NAMES_INO	(ROOT_INO + 1)
#define STAGE_INO	(NAMES_INO + ARRAY_SIZE(names))

/* The values of d_fsdata in the two dentries of this node. */
#define FOR_INIT_ROOT	((void *)1)
#define FOR_OTHER_ROOT	((void *)2)

static const struct {
	const char *name;
	u16 (*node)(void);
} names[] = {
	{ "here", mfs_here },
	{ "home", mfs_self },
	{ "lastexec", mfs_follow_lastexec },
	{ "magic", mfs_follow_magic },
	{ "selected", mfs_follow_selected },
};

static void drop_node(void *node)
{
	kfree(node);
}

static const char *get_link(struct dentry *dentry, struct inode *inode, struct delayed_call *done)
{
	u16 node = names[inode->i_ino - NAMES_INO].node();
	char *target;

	if (!dentry)
		return ERR_PTR(-ECHILD);
	target = node ? kasprintf(GFP_KERNEL, "%u", node) : NULL;
	if (!target)
		return ERR_PTR(node ? -ENOMEM : -ENOENT);
	set_delayed_call(done, drop_node, target);
	return target;
}

static const struct inode_operations name_inode_operations = { .get_link = get_link };
static const struct inode_operations stage_inode_operations;

/* The directory of a node has the device of that node's root even before it is mounted. */
static int get_node_attributes(struct mnt_idmap *idmap, const struct path *path, struct kstat *stat,
			       u32 mask, unsigned int flags)
{
	generic_fillattr(idmap, mask, d_inode(path->dentry), stat);
	stat->dev = mfs_bound_device(path) ?: mfs_inode_device(d_inode(path->dentry));
	return 0;
}

static const struct inode_operations node_inode_operations = { .getattr = get_node_attributes };

static struct inode *new_inode_of(struct super_block *sb, u64 number, umode_t mode)
{
	struct inode *inode = new_inode(sb);

	if (!inode)
		return ERR_PTR(-ENOMEM);
	inode->i_ino = number;
	inode->i_mode = mode;
	simple_inode_init_ts(inode);
	return inode;
}

/* A hard mount keeps the name of a server that has left the cluster, so that its users can wait. */
static bool is_node(const struct super_block *sb, u16 node)
{
	return node && (mfs_next_node(node - 1) == node || (mfs_super(sb)->hard && mfs_is_awaited(node)));
}

/* Which dentry of this node is the one for the current task? Does not sleep. */
static void *own_view(void)
{
	const struct fs_struct *fs = current->fs;

	return fs && data_race(path_equal(&fs->root, &userspace_init_fs->root)) ? FOR_INIT_ROOT :
										  FOR_OTHER_ROOT;
}

static struct inode *new_node(struct dentry *dentry, u16 node)
{
	struct inode *inode = new_inode_of(dentry->d_sb, node, S_IFDIR | 0555);
	struct mfs_device *device;

	if (IS_ERR(inode))
		return inode;
	if (node == mfs_self())
		WRITE_ONCE(dentry->d_fsdata, own_view());
	if (dentry->d_fsdata == FOR_OTHER_ROOT) {
		inode->i_mode = S_IFLNK | 0777;
		inode->i_op = &simple_symlink_inode_operations;
		inode->i_link = "/";
		inode->i_size = 1;
		return inode;
	}
	device = mfs_get_device(node, MFS_ROOT_DEVICE);
	if (IS_ERR(device)) {
		iput(inode);
		return ERR_CAST(device);
	}
	mfs_inode(inode)->device = device;
	inode->i_op = &node_inode_operations;
	inode->i_flags |= S_AUTOMOUNT;
	set_nlink(inode, 2);
	return inode;
}

/* The inode for a name in the directory, or NULL. */
static struct inode *find(struct dentry *dentry)
{
	const char *name = dentry->d_name.name;
	struct super_block *sb = dentry->d_sb;
	struct inode *inode;
	u16 node;
	int i;

	for (i = 0; i < ARRAY_SIZE(names); i++) {
		if (!strcmp(name, names[i].name)) {
			inode = new_inode_of(sb, NAMES_INO + i, S_IFLNK | 0777);
			if (!IS_ERR(inode))
				inode->i_op = &name_inode_operations;
			return inode;
		}
	}
	if (!strcmp(name, MFS_STAGE)) {
		inode = mfs_is_binding() ? new_inode_of(sb, STAGE_INO, S_IFDIR | 0555) : ERR_PTR(-ENOENT);
		if (!IS_ERR(inode))
			inode->i_op = &stage_inode_operations;
		return inode;
	}
	/* Each node has one name. */
	if (name[0] < '1' || name[0] > '9' || kstrtou16(name, 10, &node) || !is_node(sb, node))
		return NULL;
	return new_node(dentry, node);
}

static struct dentry *lookup(struct inode *dir, struct dentry *dentry, unsigned int flags)
{
	return d_splice_alias(find(dentry), dentry);
}

static int revalidate(struct inode *dir, const struct qstr *name, struct dentry *dentry,
		      unsigned int flags)
{
	const struct inode *inode = d_inode_rcu(dentry);

	if (inode && inode->i_ino >= NAMES_INO && inode->i_ino < STAGE_INO)
		return 1;
	/* Returning 0 would detach the mounts there. */
	if (inode && inode->i_ino == STAGE_INO)
		return mfs_is_binding() ? 1 : -ENOENT;
	/* This node has a new number. */
	if (inode && mfs_self() && !!READ_ONCE(dentry->d_fsdata) != (inode->i_ino == mfs_self()))
		return flags & LOOKUP_RCU ? -ECHILD : 0;
	/* The list of nodes is behind a lock that sleeps: a node that is mounted is used without it. */
	if (flags & LOOKUP_RCU)
		return inode && (d_mountpoint(dentry) || inode->i_ino == mfs_self()) ? 1 : -ECHILD;
	/* Nodes come and go. */
	return inode && is_node(dentry->d_sb, inode->i_ino);
}

static int compare(const struct dentry *dentry, unsigned int len, const char *str, const struct qstr *name)
{
	void *view = READ_ONCE(dentry->d_fsdata);

	return len != name->len || memcmp(str, name->name, len) || (view && view != own_view());
}

static const struct dentry_operations dentry_operations = {
	.d_revalidate = revalidate,
	.d_compare = compare,
	.d_automount = mfs_automount,
};

/** mfs_is_on_own_node - is @mount at the directory of this node? */
bool mfs_is_on_own_node(const struct mount *mount)
{
	const struct dentry *mountpoint = mount->mnt_mountpoint;

	return mountpoint->d_op == &dentry_operations && mountpoint->d_fsdata == FOR_INIT_ROOT;
}

/* Context: under namespace_sem, which keeps the parents of mounted mounts stable. */
static bool is_below(struct vfsmount *mnt, const struct mount *top)
{
	struct mount *mount = real_mount(mnt);

	if (!is_mounted(mnt))
		return false;
	while (mount != top && mnt_has_parent(mount))
		mount = mount->mnt_parent;
	return mount == top;
}

bool openmosix_is_own_node(struct mount *mount)
{
	struct fs_struct *fs = current->fs;
	bool is_used;

	if (!mfs_is_on_own_node(mount))
		return false;
	/* The root and the working directory can follow into a new namespace only with their mounts. */
	read_seqlock_excl(&fs->seq);
	is_used = is_below(fs->root.mnt, mount) || is_below(fs->pwd.mnt, mount);
	read_sequnlock_excl(&fs->seq);
	return !is_used;
}

bool openmosix_has_skipped(struct mount *source, struct mount *copy)
{
	if (!mfs_is_on_own_node(source))
		return false;
	if (source->mnt_mountpoint != copy->mnt_mountpoint)
		return true;
	/* Several mounts of /mfs share the mount point. Nested ones differ in their depth. */
	while (mnt_has_parent(source) && mnt_has_parent(copy)) {
		source = source->mnt_parent;
		copy = copy->mnt_parent;
	}
	return mnt_has_parent(source) || mnt_has_parent(copy);
}

static int iterate(struct file *file, struct dir_context *context)
{
	u16 node;

	if (!dir_emit_dots(file, context))
		return 0;
	for (; context->pos < 2 + ARRAY_SIZE(names); context->pos++) {
		const char *name = names[context->pos - 2].name;

		if (!dir_emit(context, name, strlen(name), NAMES_INO + context->pos - 2, DT_LNK))
			return 0;
	}
	while ((node = mfs_next_node(context->pos - 2 - ARRAY_SIZE(names)))) {
		unsigned int type = node == mfs_self() && own_view() == FOR_OTHER_ROOT ? DT_LNK : DT_DIR;
		char name[8];

		if (!dir_emit(context, name, snprintf(name, sizeof(name), "%u", node), node, type))
			return 0;
		context->pos = node + 2 + ARRAY_SIZE(names);
	}
	return 0;
}

static const struct inode_operations root_inode_operations = { .lookup = lookup };

static const struct file_operations root_operations = {
	.llseek = generic_file_llseek,
	.read = generic_read_dir,
	.iterate_shared = iterate,
};

/** mfs_nodes_root - the directory of all nodes */
struct inode *mfs_nodes_root(struct super_block *sb)
{
	struct inode *inode = new_inode_of(sb, ROOT_INO, S_IFDIR | 0555);

	if (IS_ERR(inode))
		return inode;
	set_default_d_op(sb, &dentry_operations);
	inode->i_op = &root_inode_operations;
	inode->i_fop = &root_operations;
	set_nlink(inode, 2);
	return inode;
}

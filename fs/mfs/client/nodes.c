// SPDX-License-Identifier: GPL-2.0-only
/*
 * The directory of nodes: a number for each, and names that mean another node for each
 * process that uses them.
 */
#include <linux/kstrtox.h>
#include <linux/namei.h>

#include "mfs.h"

/* Inode numbers: nodes have their own. */
#define ROOT_INO	(1 << 16)
#define NAMES_INO	(ROOT_INO + 1)
#define STAGE_INO	(NAMES_INO + ARRAY_SIZE(names))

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
static const struct inode_operations node_inode_operations;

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

static bool is_node(u16 node)
{
	return node && mfs_next_node(node - 1) == node;
}

/* The inode for a name in the directory, or NULL. */
static struct inode *find(struct super_block *sb, const char *name)
{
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
			inode->i_op = &node_inode_operations;
		return inode;
	}
	/* Each node has one name. */
	if (name[0] < '1' || name[0] > '9' || kstrtou16(name, 10, &node) || !is_node(node))
		return NULL;
	inode = new_inode_of(sb, node, S_IFDIR | 0555);
	if (!IS_ERR(inode)) {
		inode->i_op = &node_inode_operations;
		inode->i_flags |= S_AUTOMOUNT;
		set_nlink(inode, 2);
	}
	return inode;
}

static struct dentry *lookup(struct inode *dir, struct dentry *dentry, unsigned int flags)
{
	return d_splice_alias(find(dir->i_sb, dentry->d_name.name), dentry);
}

static int revalidate(struct inode *dir, const struct qstr *name, struct dentry *dentry,
		      unsigned int flags)
{
	const struct inode *inode = d_inode_rcu(dentry);

	if (inode && !S_ISDIR(inode->i_mode))
		return 1;
	/* Returning 0 would detach the mounts there. */
	if (inode && inode->i_ino == STAGE_INO)
		return mfs_is_binding() ? 1 : -ENOENT;
	/* The list of nodes is behind a lock that sleeps: a node that is mounted is used without it. */
	if (flags & LOOKUP_RCU)
		return inode && d_mountpoint(dentry) ? 1 : -ECHILD;
	/* Nodes come and go. */
	return inode && is_node(inode->i_ino);
}

static const struct dentry_operations dentry_operations = {
	.d_revalidate = revalidate,
	.d_automount = mfs_automount,
};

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
		char name[8];

		if (!dir_emit(context, name, snprintf(name, sizeof(name), "%u", node), node, DT_DIR))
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

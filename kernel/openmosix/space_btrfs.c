// SPDX-License-Identifier: GPL-2.0-only
/*
 * The limits of Btrfs that its statfs() omits. Btrfs has no kernel interface for them, and may be a
 * module, so this file reads its structures.
 */
#include <linux/fs.h>
#include <linux/openmosix/recorder.h>
#include <linux/sort.h>

#include "../../fs/btrfs/fs.h"
#include "../../fs/btrfs/btrfs_inode.h"
#include "../../fs/btrfs/qgroup.h"
#include "../../fs/btrfs/space-info.h"

/* The levels of quota groups above a subvolume that are examined. This bounds the recursion. */
#define MAX_LEVELS	8

/* statfs() counts new data only when its transaction commits. */
static u64 uncommitted_bytes(struct btrfs_space_info *data)
{
	guard(spinlock)(&data->lock);
	return data->bytes_may_use + data->bytes_reserved;
}

/* The tree is sorted in descending order. */
static int compare_id(const void *id, const struct rb_node *node)
{
	return cmp_int(rb_entry(node, struct btrfs_qgroup, node)->qgroupid, *(const u64 *)id);
}

/* Inconsistent accounting can make @used negative. */
static u64 left_below(u64 limit, s64 used)
{
	return limit - min_t(u64, max(used, 0), limit);
}

static u64 left_in_group(const struct btrfs_qgroup *group, unsigned int levels)
{
	const struct btrfs_qgroup_list *parent;
	u64 reserved = 0, left = U64_MAX;

	for (int type = 0; type < BTRFS_QGROUP_RSV_LAST; type++)
		reserved += group->rsv.values[type];
	if (group->lim_flags & BTRFS_QGROUP_LIMIT_MAX_RFER)
		left = left_below(group->max_rfer, group->rfer + reserved);
	if (group->lim_flags & BTRFS_QGROUP_LIMIT_MAX_EXCL)
		left = min(left, left_below(group->max_excl, group->excl + reserved));
	if (!levels)
		return left;
	list_for_each_entry(parent, &group->groups, next_group)
		left = min(left, left_in_group(parent->group, levels - 1));
	return left;
}

static u64 left_in_subvolume(const struct btrfs_root *root)
{
	struct btrfs_fs_info *info = root->fs_info;
	u64 id = btrfs_root_id(root);
	struct rb_node *node;

	guard(spinlock)(&info->qgroup_lock);
	node = info->quota_root ? rb_find(&id, &info->qgroup_tree, compare_id) : NULL;
	if (!node)
		return U64_MAX;
	return left_in_group(rb_entry(node, struct btrfs_qgroup, node), MAX_LEVELS);
}

/**
 * openmosix_btrfs_limit - apply the quota groups of an inode, if it is on Btrfs
 *
 * Return: the written bytes that statfs() may still count as free.
 */
u64 openmosix_btrfs_limit(struct inode *inode, struct openmosix_space *space)
{
	const struct btrfs_root *root;

	if (strcmp(inode->i_sb->s_type->name, "btrfs"))
		return 0;
	root = BTRFS_I(inode)->root;
	space->bytes = min(space->bytes, left_in_subvolume(root));
	return uncommitted_bytes(root->fs_info->data_sinfo);
}

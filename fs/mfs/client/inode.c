// SPDX-License-Identifier: GPL-2.0-only
/*
 * Files of a node as others see them: attributes, rights and links.
 *
 * The node that has the file decides.
 */
#include <linux/fs.h>
#include <linux/fileattr.h>
#include <linux/jhash.h>
#include <linux/pagemap.h>
#include <linux/posix_acl.h>
#include <linux/slab.h>

#include "mfs.h"

/* Is that what @inode stands for? */
bool mfs_is_inode(struct inode *inode, const struct mfs_object *object)
{
	return !memcmp(&mfs_inode(inode)->object.fs, &object->fs,
		       sizeof(*object) - offsetof(struct mfs_object, fs));
}

void *mfs_inode_state(struct inode *inode)
{
	return inode->i_private;
}

const struct mfs_object *mfs_inode_object(struct inode *inode)
{
	return &mfs_inode(inode)->object;
}

/**
 * mfs_inode_place - get one name of a file
 * @inode: the file
 * @dir: receives the directory
 * @name: receives the entry, of at most NAME_MAX bytes, and its terminator
 *
 * Return: the length of the entry, or %-ENOENT.
 */
long mfs_inode_place(struct inode *inode, struct mfs_object *dir, char *name)
{
	struct dentry *alias;

	guard(spinlock)(&inode->i_lock);
	for_each_alias(alias, inode) {
		guard(spinlock)(&alias->d_lock);
		if (IS_ROOT(alias) || d_unhashed(alias) || d_is_negative(alias->d_parent))
			continue;
		*dir = mfs_inode(d_inode(alias->d_parent))->object;
		return strscpy(name, alias->d_name.name, NAME_MAX + 1);
	}
	return -ENOENT;
}

u32 mfs_inode_names(struct inode *inode)
{
	return S_ISDIR(inode->i_mode) ? 1 : READ_ONCE(inode->i_nlink);
}

/* The target of a symbolic link never changes, so it needs no lease. The VFS reads i_link first. */
static const char *get_link(struct dentry *dentry, struct inode *inode, struct delayed_call *done)
{
	struct mfs_call call = { .request.code = MFS_READLINK, .room = PATH_MAX - 1 };
	char *buffer __free(kfree) = NULL;
	char *target;
	long len;

	if (!dentry)
		return ERR_PTR(-ECHILD);
	call.data = buffer = kmalloc(PATH_MAX, GFP_KERNEL);
	len = buffer ? mfs_do(inode, &call) : -ENOMEM;
	if (len < 0)
		return ERR_PTR(len);
	target = kmemdup_nul(buffer, len, GFP_KERNEL_ACCOUNT);
	if (!target)
		return ERR_PTR(-ENOMEM);
	if (cmpxchg_release(&inode->i_link, NULL, target))
		kfree(target);
	return READ_ONCE(inode->i_link);
}

int mfs_fileattr_get(struct dentry *dentry, struct file_kattr *attr)
{
	struct inode *inode = d_inode(dentry);
	struct mfs_flags flags;
	struct mfs_call call = {
		.request = { .code = MFS_GETFLAGS },
		.data = &flags,
		.room = sizeof(flags),
	};
	long error = mfs_do(inode, &call);

	if (error < 0)
		return error;
	if (flags.has_flags)
		fileattr_fill_flags(attr, flags.flags);
	else
		fileattr_fill_xflags(attr, flags.xflags);
	attr->fsx_extsize = flags.extsize;
	attr->fsx_nextents = flags.nextents;
	attr->fsx_projid = flags.projid;
	attr->fsx_cowextsize = flags.cowextsize;
	return 0;
}

int mfs_fileattr_set(struct mnt_idmap *idmap, struct dentry *dentry, struct file_kattr *attr)
{
	struct inode *inode = d_inode(dentry);
	struct mfs_flags flags = {
		.flags = attr->flags,
		.xflags = attr->fsx_xflags,
		.extsize = attr->fsx_extsize,
		.projid = attr->fsx_projid,
		.cowextsize = attr->fsx_cowextsize,
		.has_flags = attr->flags_valid,
		.has_xflags = attr->fsx_valid,
	};
	struct mfs_call call = {
		.request = { .code = MFS_SETFLAGS },
		.data = &flags,
		.size = sizeof(flags),
		/* Writeback to an immutable file would fail. */
		.surrender = inode,
	};

	return mfs_do(inode, &call);
}

static const struct inode_operations file_inode_operations = {
	.permission = mfs_permission,
	.getattr = mfs_getattr,
	.update_time = mfs_update_time,
	.setattr = mfs_setattr,
	.listxattr = mfs_listxattr,
	.get_inode_acl = mfs_get_inode_acl,
	.get_acl = mfs_get_acl,
	.set_acl = mfs_set_acl,
	.fileattr_get = mfs_fileattr_get,
	.fileattr_set = mfs_fileattr_set,
};

static const struct inode_operations link_inode_operations = {
	.get_link = get_link,
	.permission = mfs_permission,
	.getattr = mfs_getattr,
	.update_time = mfs_update_time,
	.setattr = mfs_setattr,
	.listxattr = mfs_listxattr,
};

/* A directory on which the file's node has mounted another file system. */
static const struct inode_operations mount_inode_operations = {
	.get_inode_acl = mfs_get_inode_acl,
	.getattr = mfs_getattr,
	.update_time = mfs_update_time,
};

static int test_object(struct inode *inode, void *object)
{
	return mfs_is_inode(inode, object);
}

static int set_object(struct inode *inode, void *object)
{
	mfs_inode(inode)->object = *(const struct mfs_object *)object;
	return 0;
}

/* A file has the device of its mount, even if a reboot of the server has renumbered that. */
static int set_device(struct inode *inode, const struct mfs_attr *attr)
{
	const struct mfs_super *super = mfs_super(inode->i_sb);
	struct mfs_device *device;

	if (attr->device == super->attr.device ||
	    (mfs_inode(inode)->object.fs == super->root.fs && !(attr->flags & MFS_OWN_DEVICE)))
		return 0;
	device = mfs_get_device(super->node, attr->device);
	if (!IS_ERR(device))
		mfs_inode(inode)->device = device;
	return PTR_ERR_OR_ZERO(device);
}

/**
 * mfs_get_inode - the inode that stands for a file
 * @sb: the file system on which it was found
 * @object: what its node calls it
 * @attr: its attributes, for a new inode
 *
 * Return: the inode with a reference, or an error
 */
struct inode *mfs_get_inode(struct super_block *sb, const struct mfs_object *object,
			    const struct mfs_attr *attr)
{
	struct inode *inode;

	if (!attr->mode)
		return ERR_PTR(-EIO);
	inode = iget5_locked(sb, jhash(object->id, sizeof(object->id), 0), test_object, set_object,
			     (void *)object);
	if (!inode)
		return ERR_PTR(-ENOMEM);
	if (inode_state_read_once(inode) & I_NEW) {
		if (!set_device(inode, attr))
			inode->i_private = mfs_new_inode_state(mfs_super(sb)->server, inode);
		if (!inode->i_private) {
			iget_failed(inode);
			return ERR_PTR(-ENOMEM);
		}
		inode->i_ino = attr->ino;
		inode->i_mode = attr->mode;
		inode->i_acl = inode->i_default_acl = ACL_DONT_CACHE;
		switch (attr->mode & S_IFMT) {
		case S_IFREG:
			inode->i_op = &file_inode_operations;
			inode->i_fop = &mfs_file_operations;
			inode->i_mapping->a_ops = &mfs_address_space_operations;
			/* One operation reads or writes a folio. */
			mapping_set_folio_order_range(inode->i_mapping, 0, ilog2(MFS_DATA / PAGE_SIZE));
			/* Write-back may need memory, and its node may need ours for that. */
			mapping_set_writeback_may_deadlock_on_reclaim(inode->i_mapping);
			break;
		case S_IFDIR:
			inode->i_op = &mfs_dir_inode_operations;
			inode->i_fop = &mfs_dir_operations;
			if (object->fs != mfs_super(sb)->root.fs) {
				inode->i_op = &mount_inode_operations;
				inode->i_flags |= S_AUTOMOUNT;
			}
			break;
		case S_IFLNK:
			inode->i_op = &link_inode_operations;
			break;
		default:
			inode->i_op = &file_inode_operations;
			init_special_inode(inode, attr->mode, new_decode_dev(attr->rdev));
		}
		mfs_set_attributes(inode, attr, false);
		unlock_new_inode(inode);
		return inode;
	}
	if ((inode->i_mode ^ attr->mode) & S_IFMT) {
		iput(inode);
		return ERR_PTR(-ESTALE);
	}
	/* Its node may have a new key. */
	WRITE_ONCE(mfs_inode(inode)->object.mac, object->mac);
	return inode;
}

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
#include <linux/posix_acl_xattr.h>
#include <linux/slab.h>
#include <linux/xattr.h>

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

static const char *get_link(struct dentry *dentry, struct inode *inode, struct delayed_call *done)
{
	struct mfs_call call = { .request = { .code = MFS_READLINK } };
	char *target;
	long error;

	if (!dentry)
		return ERR_PTR(-ECHILD);
	target = kzalloc(PATH_MAX, GFP_KERNEL);
	if (!target)
		return ERR_PTR(-ENOMEM);
	call.data = target;
	call.room = PATH_MAX - 1;
	error = mfs_do(inode, &call);
	if (error < 0) {
		kfree(target);
		return ERR_PTR(error);
	}
	set_delayed_call(done, kfree_link, target);
	return target;
}

ssize_t mfs_listxattr(struct dentry *dentry, char *list, size_t size)
{
	struct inode *inode = d_inode(dentry);
	struct mfs_call call = {
		.request = { .code = MFS_LISTXATTR },
		.data = list,
		.room = size,
	};

	return mfs_do(inode, &call);
}

static ssize_t get_xattr(struct inode *inode, const char *name, void *value, size_t size)
{
	struct mfs_call call = {
		.request = { .code = MFS_GETXATTR },
		.name = name,
		.data = value,
		.room = size,
	};

	return mfs_do(inode, &call);
}

/* Sets an attribute; removes it if @value is NULL. */
static int set_xattr(struct inode *inode, const char *name, const void *value, size_t size, int flags)
{
	struct mfs_call call = {
		.request = {
			.code = value ? MFS_SETXATTR : MFS_REMOVEXATTR,
			.flags = flags,
		},
		.name = name,
		.data = (void *)value,
		.size = size,
	};
	long error;

	/* As with a mode that gives privileges. */
	if (!strcmp(name, XATTR_NAME_CAPS))
		call.surrender = inode;
	error = mfs_do(inode, &call);
	if (!error)
		mfs_changed(inode);
	return error;
}

static int handler_get(const struct xattr_handler *handler, struct dentry *dentry, struct inode *inode,
		       const char *name, void *value, size_t size)
{
	u32 flags = mfs_inode(inode)->attr.flags;

	/* The VFS asks for this one whenever a program is executed, or a file gets an owner. */
	if (mfs_lease(inode, false) && !(flags & MFS_HAS_CAPS) && !strcmp(name, XATTR_NAME_CAPS))
		return flags & MFS_NO_CAPS ? -EOPNOTSUPP : -ENODATA;
	return get_xattr(inode, name, value, size);
}

static int handler_set(const struct xattr_handler *handler, struct mnt_idmap *idmap,
		       struct dentry *dentry, struct inode *inode, const char *name, const void *value,
		       size_t size, int flags)
{
	return set_xattr(inode, name, value, size, flags);
}

static const struct xattr_handler any_xattr = {
	.prefix = "",
	.get = handler_get,
	.set = handler_set,
};

const struct xattr_handler * const mfs_xattr_handlers[] = { &any_xattr, NULL };

/* For generic_permission(), which is used only while the file is known to have no ACL. */
struct posix_acl *mfs_no_acl(struct inode *inode, int type, bool rcu)
{
	return NULL;
}

struct posix_acl *mfs_get_acl(struct mnt_idmap *idmap, struct dentry *dentry, int type)
{
	void *value = kvmalloc(XATTR_SIZE_MAX, GFP_KERNEL);
	struct posix_acl *acl;
	ssize_t size;

	if (!value)
		return ERR_PTR(-ENOMEM);
	size = get_xattr(d_inode(dentry), posix_acl_xattr_name(type), value, XATTR_SIZE_MAX);
	if (size > 0)
		acl = posix_acl_from_xattr(&init_user_ns, value, size);
	else
		acl = size == -ENODATA || !size ? NULL : ERR_PTR(size);
	kvfree(value);
	return acl;
}

int mfs_set_acl(struct mnt_idmap *idmap, struct dentry *dentry, struct posix_acl *acl, int type)
{
	size_t size = 0;
	void *value = NULL;
	int error;

	if (acl) {
		value = posix_acl_to_xattr(&init_user_ns, acl, &size, GFP_KERNEL);
		if (!value)
			return -ENOMEM;
	}
	error = set_xattr(d_inode(dentry), posix_acl_xattr_name(type), value, size, 0);
	kfree(value);
	return error;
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
	.get_inode_acl = mfs_no_acl,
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
	.get_inode_acl = mfs_no_acl,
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

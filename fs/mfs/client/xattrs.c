// SPDX-License-Identifier: GPL-2.0-only
/* Extended attributes and ACLs. The server's answers are cached under the lease of their file. */
#include <linux/fs.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <linux/slab.h>
#include <linux/xattr.h>

#include "mfs.h"

/* The limits of the cache: answers for each file, and the size of one. */
#define MAX_ANSWERS	16
#define MAX_SIZE	SZ_2K

/* Stands for the list of all names. */
#define ALL_NAMES	""

/**
 * struct answer - the result of getxattr() or listxattr()
 * @link: in &mfs_inode.xattrs
 * @lease: the lease under which it was read
 * @is_admin: the caller had CAP_SYS_ADMIN, on which the trusted attributes depend
 * @result: the size of the value, or an error
 * @data: the value, and then the name
 */
struct answer {
	struct hlist_node link;
	u64 lease;
	bool is_admin;
	int result;
	char data[];
};

/** mfs_forget_xattrs - drop the cached answers, and those that are on their way */
void mfs_forget_xattrs(struct inode *inode)
{
	struct mfs_inode *mfs = mfs_inode(inode);
	struct hlist_node *next;
	struct answer *answer;

	guard(spinlock)(&inode->i_lock);
	mfs->xattr_changes++;
	hlist_for_each_entry_safe(answer, next, &mfs->xattrs, link)
		kfree(answer);
	INIT_HLIST_HEAD(&mfs->xattrs);
}

static bool is_admin(void)
{
	return current_user_ns() == &init_user_ns && cap_raised(current_cred()->cap_effective, CAP_SYS_ADMIN);
}

static ssize_t copy_answer(const char *data, ssize_t result, void *value, size_t size)
{
	if (result <= 0 || !size)
		return result;
	if (result > size)
		return -ERANGE;
	memcpy(value, data, result);
	return result;
}

/* Returns -EAGAIN if the cache has no answer. */
static ssize_t find_answer(struct inode *inode, u64 lease, const char *name, void *value, size_t size)
{
	const struct answer *answer;

	guard(spinlock)(&inode->i_lock);
	hlist_for_each_entry(answer, &mfs_inode(inode)->xattrs, link) {
		if (answer->lease == lease && answer->is_admin == is_admin() &&
		    !strcmp(answer->data + max(answer->result, 0), name))
			return copy_answer(answer->data, answer->result, value, size);
	}
	return -EAGAIN;
}

static void add_answer(struct inode *inode, const struct mfs_call *call, const char *name,
		       unsigned int changes)
{
	size_t size = max(call->reply.result, 0), name_size = strlen(name) + 1;
	struct answer *answer __free(kfree) = kmalloc(struct_size(answer, data, size + name_size),
						      GFP_KERNEL_ACCOUNT);
	struct mfs_inode *mfs = mfs_inode(inode);

	if (!answer)
		return;
	*answer = (struct answer){ .lease = call->lease, .is_admin = is_admin(), .result = call->reply.result };
	memcpy(answer->data, call->data, size);
	memcpy(answer->data + size, name, name_size);
	guard(spinlock)(&inode->i_lock);
	if (changes == mfs->xattr_changes && hlist_count_nodes(&mfs->xattrs) < MAX_ANSWERS)
		hlist_add_head(&no_free_ptr(answer)->link, &mfs->xattrs);
}

static noinline ssize_t ask(struct inode *inode, const char *name, void *value, size_t size, bool keep)
{
	unsigned int changes = READ_ONCE(mfs_inode(inode)->xattr_changes);
	struct mfs_call call = {
		.request.code = *name ? MFS_GETXATTR : MFS_LISTXATTR,
		.name = *name ? name : NULL,
		.data = value,
		.room = size,
	};
	ssize_t result = mfs_do(inode, &call);

	if (keep && call.lease && (result >= 0 || result == -ENODATA || result == -EOPNOTSUPP))
		add_answer(inode, &call, name, changes);
	return result;
}

static ssize_t get_xattr(struct inode *inode, const char *name, void *value, size_t size)
{
	u64 lease = mfs_lease(inode, false);
	char *buffer __free(kfree) = NULL;
	ssize_t result = lease ? find_answer(inode, lease, name, value, size) : -EAGAIN;

	if (result != -EAGAIN)
		return result;
	buffer = lease ? kmalloc(MAX_SIZE, GFP_KERNEL) : NULL;
	result = buffer ? ask(inode, name, buffer, MAX_SIZE, true) : -ERANGE;
	return result == -ERANGE ? ask(inode, name, value, size, false) :
				   copy_answer(buffer, result, value, size);
}

ssize_t mfs_listxattr(struct dentry *dentry, char *list, size_t size)
{
	return get_xattr(d_inode(dentry), ALL_NAMES, list, size);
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
	mfs_forget_xattrs(inode);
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
	return *name ? get_xattr(inode, name, value, size) : -EINVAL;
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

static struct posix_acl *get_acl(struct inode *inode, int type)
{
	const char *name = posix_acl_xattr_name(type);
	void *value __free(kvfree) = NULL;
	ssize_t size = -ERANGE;

	for (size_t room = MAX_SIZE; size == -ERANGE && room <= XATTR_SIZE_MAX; room *= 2) {
		kvfree(value);
		value = kvmalloc(room, GFP_KERNEL);
		size = value ? get_xattr(inode, name, value, room) : -ENOMEM;
	}
	if (size > 0)
		return posix_acl_from_xattr(&init_user_ns, value, size);
	return size == -ENODATA || !size ? NULL : ERR_PTR(size);
}

/* For generic_permission(). */
struct posix_acl *mfs_get_inode_acl(struct inode *inode, int type, bool rcu)
{
	if (type != ACL_TYPE_ACCESS || !(mfs_inode(inode)->attr.flags & MFS_HAS_ACL))
		return NULL;
	return rcu ? ERR_PTR(-ECHILD) : get_acl(inode, type);
}

struct posix_acl *mfs_get_acl(struct mnt_idmap *idmap, struct dentry *dentry, int type)
{
	return get_acl(d_inode(dentry), type);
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

// SPDX-License-Identifier: GPL-2.0-only
/* name_to_handle_at() and open_by_handle_at(). A handle is the server's persistent object name. */
#include <linux/exportfs.h>

#include "mfs.h"

#define FILEID_MFS	0x6d
#define HANDLE_WORDS	((int)(sizeof(struct mfs_object) / sizeof(u32)))

static int encode_fh(struct inode *inode, u32 *handle, int *words, struct inode *parent)
{
	bool fits = *words >= HANDLE_WORDS;

	*words = HANDLE_WORDS;
	if (!fits || parent)
		return FILEID_INVALID;
	memcpy(handle, &mfs_inode(inode)->object, sizeof(struct mfs_object));
	return FILEID_MFS;
}

static struct dentry *fh_to_dentry(struct super_block *sb, struct fid *handle, int words, int type)
{
	struct mfs_call call = { .request.code = MFS_GETATTR };
	long error;

	if (type != FILEID_MFS || words < HANDLE_WORDS)
		return NULL;
	memcpy(&call.request.at, handle->raw, sizeof(call.request.at));
	if (call.request.at.fs != mfs_super(sb)->root.fs)
		return NULL;
	error = mfs_call(mfs_super(sb)->server, &call);
	if (error)
		return ERR_PTR(error);
	return d_obtain_alias(mfs_get_inode(sb, &call.request.at, &call.reply.target.attr));
}

static struct dentry *get_parent(struct dentry *child)
{
	struct mfs_call call = { .request.code = MFS_PARENT };
	long error = mfs_do(d_inode(child), &call);

	if (error)
		return ERR_PTR(error);
	return d_obtain_alias(mfs_get_inode(child->d_sb, &call.reply.object, &call.reply.found.attr));
}

const struct export_operations mfs_export_operations = {
	.encode_fh = encode_fh,
	.fh_to_dentry = fh_to_dentry,
	.get_parent = get_parent,
	.flags = EXPORT_OP_REMOTE_FS | EXPORT_OP_NOSUBTREECHK | EXPORT_OP_NOWCC |
		 EXPORT_OP_NOATOMIC_ATTR | EXPORT_OP_FLUSH_ON_CLOSE,
};

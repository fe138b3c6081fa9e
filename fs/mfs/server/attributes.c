// SPDX-License-Identifier: GPL-2.0-only
/* Attribute operations on behalf of clients. */
#include <linux/fs.h>
#include <linux/fileattr.h>
#include <linux/mount.h>
#include <linux/openmosix/recorder.h>
#include <linux/posix_acl_xattr.h>
#include <linux/statfs.h>
#include <linux/syscalls.h>
#include <linux/xattr.h>

#include "../../internal.h"
#include "server.h"

/* Evaluates @call with write access to the mount of @path. */
#define with_write_access(path, call) ({		\
	long result = mnt_want_write((path)->mnt);	\
							\
	if (!result) {					\
		result = (call);			\
		mnt_drop_write((path)->mnt);		\
	}						\
	result;						\
})

static long copy_out(struct kvec buffer, const void *data, size_t size)
{
	if (size > buffer.iov_len)
		return -ERANGE;
	memcpy(buffer.iov_base, data, size);
	return size;
}

static bool has_acl(const struct path *path)
{
	struct inode *inode = d_inode(path->dentry);
	struct posix_acl *acl;

	if (!IS_POSIXACL(inode) || S_ISLNK(inode->i_mode))
		return false;
	acl = get_inode_acl(inode, ACL_TYPE_ACCESS);
	if (!IS_ERR_OR_NULL(acl))
		posix_acl_release(acl);
	return acl;
}

static u32 flags_of(const struct path *path, const struct kstat *stat)
{
	u32 flags = stat->result_mask & STATX_BTIME ? MFS_HAS_BTIME : 0;
	struct dentry *dentry = path->dentry;
	int caps = 0;

	if (has_acl(path))
		flags |= MFS_HAS_ACL;
	if (S_ISREG(stat->mode))
		caps = __vfs_getxattr(dentry, d_inode(dentry), XATTR_NAME_CAPS, NULL, 0);
	if (caps > 0)
		flags |= MFS_HAS_CAPS;
	else if (caps == -EOPNOTSUPP)
		flags |= MFS_NO_CAPS;
	if (path->mnt->mnt_flags & MNT_NOSUID)
		flags |= MFS_NOSUID;
	if (path->mnt->mnt_flags & MNT_NOEXEC)
		flags |= MFS_NOEXEC;
	if (path->mnt->mnt_flags & (S_ISDIR(stat->mode) ? MNT_NOATIME | MNT_NODIRATIME : MNT_NOATIME) ||
	    IS_NOATIME(d_inode(dentry)) || __mnt_is_readonly(path->mnt))
		flags |= MFS_NOATIME;
	if (stat->dev != dentry->d_sb->s_dev)
		flags |= MFS_OWN_DEVICE;
	if (S_ISREG(stat->mode) && !mfs_is_coherent(d_inode(dentry)))
		flags |= MFS_INCOHERENT;
	return flags;
}

long mfs_vfs_getattr(const struct path *path, struct mfs_attr *attr)
{
	struct kstat stat;
	int error = vfs_getattr_nosec(path, &stat, STATX_BASIC_STATS | STATX_BTIME,
				      AT_STATX_SYNC_AS_STAT);

	if (error)
		return error;
	*attr = (struct mfs_attr){
		.device = mfs_device_id(path, &stat),
		.ino = stat.ino,
		.size = stat.size,
		.blocks = stat.blocks,
		.times = { stat.atime, stat.mtime, stat.ctime },
		.btime = stat.btime,
		.mode = stat.mode,
		.nlink = stat.nlink,
		.uid = from_kuid(&init_user_ns, stat.uid),
		.gid = from_kgid(&init_user_ns, stat.gid),
		.rdev = new_encode_dev(stat.rdev),
		.blksize = stat.blksize,
		.attributes = stat.attributes & stat.attributes_mask & ~STATX_ATTR_MOUNT_ROOT,
		.flags = flags_of(path, &stat),
	};
	return 0;
}

/* Leaves @mtime unchanged if the file system fails. */
void mfs_vfs_mtime(const struct path *path, struct timespec64 *mtime)
{
	struct kstat stat;

	if (!vfs_getattr_nosec(path, &stat, STATX_MTIME, AT_STATX_SYNC_AS_STAT))
		*mtime = stat.mtime;
}

bool mfs_vfs_is_owner(const struct path *path)
{
	return vfsuid_eq_kuid(i_uid_into_vfsuid(mnt_idmap(path->mnt), d_inode(path->dentry)),
			      current_fsuid());
}

long mfs_vfs_access(const struct path *path, u32 mask, bool read_only)
{
	struct inode *inode = d_inode(path->dentry);

	mask &= MAY_READ | MAY_WRITE | MAY_EXEC | MAY_ACCESS | MAY_CHDIR;
	if (mask & MAY_EXEC && S_ISREG(inode->i_mode) && path_noexec(path))
		return -EACCES;
	if (mask & MAY_WRITE && !special_file(inode->i_mode) &&
	    (read_only || __mnt_is_readonly(path->mnt)))
		return -EROFS;
	return inode_permission(mnt_idmap(path->mnt), inode, mask);
}

long mfs_vfs_readlink(const struct path *path, struct kvec buffer)
{
	DEFINE_DELAYED_CALL(done);
	const char *target = vfs_get_link(path->dentry, &done);
	long result;

	if (IS_ERR(target))
		return PTR_ERR(target);
	touch_atime(path);
	result = copy_out(buffer, target, strlen(target));
	do_delayed_call(&done);
	return result;
}

/* A client cannot read quotas, so it gets the space that is available to its caller. */
long mfs_vfs_statfs(const struct path *path, struct kvec buffer)
{
	struct openmosix_space space = openmosix_path_space(path);
	struct kstatfs stat;

	return vfs_statfs(path, &stat) ?: copy_out(buffer, &(struct mfs_statfs){
		.blocks = stat.f_blocks,
		.bfree = stat.f_bfree,
		.bavail = min(stat.f_bavail, div64_u64(space.bytes, stat.f_frsize ?: 1)),
		.files = stat.f_files,
		.ffree = min(stat.f_ffree, space.inodes),
		.bsize = stat.f_bsize,
		.frsize = stat.f_frsize,
		.namelen = stat.f_namelen,
		.flags = stat.f_flags,
		.maxbytes = path->mnt->mnt_sb->s_maxbytes,
	}, sizeof(struct mfs_statfs));
}

long mfs_vfs_syncfs(const struct path *path)
{
	struct super_block *sb = path->mnt->mnt_sb;
	errseq_t since = errseq_sample(&sb->s_wb_err);

	guard(rwsem_read)(&sb->s_umount);
	return sync_filesystem(sb) ?: errseq_check_and_advance(&sb->s_wb_err, &since);
}

long mfs_vfs_chmod(const struct path *path, u32 mode)
{
	return chmod_common(path, mode);
}

long mfs_vfs_chown(const struct path *path, u32 uid, u32 gid)
{
	return with_write_access(path, chown_common(path, uid, gid));
}

long mfs_vfs_utimes(const struct path *path, const struct mfs_times *times)
{
	return vfs_utimes(path, (struct timespec64[]){ times->atime, times->mtime });
}

long mfs_vfs_getxattr(const struct path *path, const char *name, struct kvec buffer)
{
	struct mnt_idmap *idmap = mnt_idmap(path->mnt);

	if (is_posix_acl_xattr(name))
		return do_get_acl(idmap, path->dentry, name, buffer.iov_base, buffer.iov_len);
	return vfs_getxattr(idmap, path->dentry, name, buffer.iov_base, buffer.iov_len);
}

long mfs_vfs_setxattr(const struct path *path, const char *name, struct kvec value, u32 flags)
{
	struct mnt_idmap *idmap = mnt_idmap(path->mnt);

	return with_write_access(path, is_posix_acl_xattr(name) ?
		do_set_acl(idmap, path->dentry, name, value.iov_base, value.iov_len) :
		vfs_setxattr(idmap, path->dentry, name, value.iov_base, value.iov_len, flags));
}

long mfs_vfs_removexattr(const struct path *path, const char *name)
{
	struct mnt_idmap *idmap = mnt_idmap(path->mnt);

	return with_write_access(path, is_posix_acl_xattr(name) ?
				       vfs_remove_acl(idmap, path->dentry, name) :
				       vfs_removexattr(idmap, path->dentry, name));
}

long mfs_vfs_listxattr(const struct path *path, struct kvec buffer)
{
	return vfs_listxattr(path->dentry, buffer.iov_base, buffer.iov_len);
}

long mfs_vfs_getflags(const struct path *path, struct kvec buffer)
{
	struct file_kattr attr = {};

	return vfs_fileattr_get(path->dentry, &attr) ?: copy_out(buffer, &(struct mfs_flags){
		.flags = attr.flags,
		.xflags = attr.fsx_xflags,
		.extsize = attr.fsx_extsize,
		.nextents = attr.fsx_nextents,
		.projid = attr.fsx_projid,
		.cowextsize = attr.fsx_cowextsize,
		.has_flags = attr.flags_valid,
		.has_xflags = attr.fsx_valid,
	}, sizeof(struct mfs_flags));
}

long mfs_vfs_setflags(const struct path *path, struct kvec data)
{
	struct file_kattr attr = {};
	struct mfs_flags flags;

	memcpy_and_pad(&flags, sizeof(flags), data.iov_base, data.iov_len, 0);
	if (flags.has_flags)
		fileattr_fill_flags(&attr, flags.flags);
	else
		fileattr_fill_xflags(&attr, flags.xflags);
	attr.fsx_extsize = flags.extsize;
	attr.fsx_projid = flags.projid;
	attr.fsx_cowextsize = flags.cowextsize;
	return with_write_access(path, vfs_fileattr_set(mnt_idmap(path->mnt), path->dentry, &attr));
}

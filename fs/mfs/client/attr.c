// SPDX-License-Identifier: GPL-2.0-only
/*
 * Attributes of files of other nodes, and what they allow.
 *
 * The node that has the file decides. What it has told is true as long as there is a lease; without one, each
 * look at the file asks.
 */
#include <linux/fs.h>
#include <linux/pagemap.h>

#include "mfs.h"

/* With @delegated, this node has a write lease and keeps the size and the times itself. */
void mfs_set_attributes(struct inode *inode, const struct mfs_attr *attr, bool delegated)
{
	struct timespec64 ctime;

	if (inode_wrong_type(inode, attr->mode))
		return;
	guard(spinlock)(&inode->i_lock);
	ctime = inode_get_ctime(inode);
	mfs_inode(inode)->attr = *attr;
	inode->i_mode = attr->mode;
	inode->i_uid = make_kuid(&init_user_ns, attr->uid);
	inode->i_gid = make_kgid(&init_user_ns, attr->gid);
	set_nlink(inode, attr->nlink);
	inode->i_blocks = attr->blocks;
	/* S_IMMUTABLE is left to the server: the VFS would test a stale copy before asking it. */
	inode_set_flags(inode, (attr->attributes & STATX_ATTR_APPEND ? S_APPEND : 0) |
			       (attr->flags & MFS_NOATIME ? S_NOATIME : 0), S_APPEND | S_NOATIME);
	if (!delegated) {
		inode_set_atime_to_ts(inode, attr->times.atime);
		inode_set_mtime_to_ts(inode, attr->times.mtime);
		i_size_write(inode, attr->size);
	}
	if (!delegated || timespec64_compare(&attr->times.ctime, &ctime) > 0)
		inode_set_ctime_to_ts(inode, attr->times.ctime);
}

/** mfs_refresh - fetch the attributes from the server */
int mfs_refresh(struct inode *inode)
{
	struct mfs_call call = { .request.code = MFS_GETATTR };
	long error = mfs_do(inode, &call);

	/* A removed directory may still be a working directory. */
	if (error == -ESTALE && !inode->i_nlink)
		return 0;
	return error ?: call.reply.target.attr.mode ? 0 : -EIO;
}

/*
 * The time of an access or a change here: later than the last change. Under i_lock.
 *
 * It is the clock of the file's node that counts. Time is never ahead of that: no program there finds a
 * file from the future, and none that was made of another one looks older than that.
 */
static struct timespec64 time_there(const struct inode *inode)
{
	const void *server = mfs_super(inode->i_sb)->server;
	struct timespec64 now = ns_to_timespec64(mfs_server_time(server) - TICK_NSEC);
	struct timespec64 last = inode_get_ctime(inode);

	if (timespec64_compare(&now, &last) > 0)
		return now;
	timespec64_add_ns(&last, 1);
	return last;
}

/* Notes that a file is changed here, now; its content, too, if it is @written. */
static void change_now(struct inode *inode, bool written)
{
	struct timespec64 now;

	spin_lock(&inode->i_lock);
	now = time_there(inode);
	if (written)
		inode_set_mtime_to_ts(inode, now);
	inode_set_ctime_to_ts(inode, now);
	mfs_inode(inode)->touched = true;
	spin_unlock(&inode->i_lock);
}

/** mfs_update_time - record a read from the cache */
int mfs_update_time(struct inode *inode, enum fs_update_time type, unsigned int flags)
{
	if (type != FS_UPD_ATIME)
		return 0;
	if (mfs_pin_lease(inode)) {
		scoped_guard(spinlock, &inode->i_lock) {
			inode_set_atime_to_ts(inode, time_there(inode));
			mfs_inode(inode)->touched = true;
		}
		mfs_unpin_lease(inode);
	} else if (mfs_lease(inode, false) || S_ISLNK(inode->i_mode)) {
		mfs_do(inode, &(struct mfs_call){ .request = { .code = MFS_GETATTR, .flags = true } });
	}
	return 0;
}

/** mfs_changed - advance a delegated ctime after a change at the server, whose clock may lag */
void mfs_changed(struct inode *inode)
{
	if (mfs_pin_lease(inode)) {
		change_now(inode, false);
		mfs_unpin_lease(inode);
	}
}

/** mfs_write_for - note that a file is written here, now, by who has opened @file */
void mfs_write_for(struct inode *inode, const struct file *file)
{
	struct mfs_inode *mfs = mfs_inode(inode);
	const struct cred *last = file->f_cred;

	change_now(inode, true);
	if (READ_ONCE(mfs->writer) == last)
		return;
	get_cred(last);
	spin_lock(&inode->i_lock);
	swap(mfs->writer, last);
	spin_unlock(&inode->i_lock);
	put_cred(last);
}

/** mfs_get_times - read the timestamps, under i_lock */
void mfs_get_times(struct inode *inode, struct mfs_times *times)
{
	*times = (struct mfs_times){ inode_get_atime(inode), inode_get_mtime(inode), inode_get_ctime(inode) };
}

bool mfs_take_times(struct inode *inode, struct mfs_times *times)
{
	guard(spinlock)(&inode->i_lock);
	mfs_get_times(inode, times);
	return xchg(&mfs_inode(inode)->touched, false);
}

/* Does the server take the current user for the same one, apart from capabilities? */
static bool keeps_ids(const struct inode *inode)
{
	return !(mfs_inode(inode)->attr.flags & MFS_SQUASHED) ||
	       (!uid_eq(current_fsuid(), GLOBAL_ROOT_UID) && !in_group_p(GLOBAL_ROOT_GID));
}

/* Does generic_permission() give the server's answer for the current user? */
static bool is_told(struct inode *inode)
{
	bool keeps_caps = !(mfs_inode(inode)->attr.flags & MFS_SQUASHED) && current_user_ns() == &init_user_ns;

	return mfs_lease(inode, false) && keeps_ids(inode) &&
	       (keeps_caps || cap_isclear(current_cred()->cap_effective));
}

static bool has_acl(const struct inode *inode)
{
	return mfs_inode(inode)->attr.flags & MFS_HAS_ACL;
}

/** mfs_allows - the lease under which the current user is known to have an access, or 0 */
u64 mfs_allows(struct inode *inode, int mask)
{
	u64 lease = mfs_lease(inode, false);

	return is_told(inode) && !generic_permission(&nop_mnt_idmap, inode, mask) ? lease : 0;
}

/* Does the mode allow that? The file's node may know better. */
static bool mode_allows(const struct inode *inode, int mask)
{
	umode_t mode = inode->i_mode;

	if (uid_eq(current_fsuid(), inode->i_uid))
		mode >>= 6;
	else if (in_group_p(inode->i_gid))
		mode >>= 3;
	return !(mask & ~mode & 7);
}

static noinline int ask_permission(struct inode *inode, int mask)
{
	return mfs_do(inode, &(struct mfs_call){ .request = { .code = MFS_ACCESS, .flags = mask } });
}

int mfs_permission(struct mnt_idmap *idmap, struct inode *inode, int mask)
{
	/* The VFS would wait for the directory's lock uninterruptibly, so wait for its holder here. */
	if (S_ISDIR(inode->i_mode) && !(mask & MAY_WRITE) && rwsem_is_locked(&inode->i_rwsem)) {
		int error = mask & MAY_NOT_BLOCK ? -ECHILD : mfs_wait_responsive(inode);

		if (error)
			return error;
	} else if (S_ISDIR(inode->i_mode) && (mask & ~MAY_NOT_BLOCK) == MAY_EXEC && current->nameidata &&
		   mfs_follow_move(inode, !(mask & MAY_NOT_BLOCK))) {
		return -ECHILD;
	}
	/* Only the server knows whether its mount and its export are writable. */
	if (mask & MAY_ACCESS && mask & MAY_WRITE)
		return mask & MAY_NOT_BLOCK ? -ECHILD : ask_permission(inode, mask);
	if (is_told(inode))
		return generic_permission(idmap, inode, mask);
	if (mfs_lease(inode, false) && keeps_ids(inode) && !has_acl(inode) && mode_allows(inode, mask))
		return 0;
	/*
	 * The operation itself will tell, unless this is the operation, as the opening of a
	 * special file is, or the cache answers. But what is refused for another reason must not
	 * hide that this is.
	 */
	if (!(mask & (MAY_ACCESS | MAY_CHDIR)) && !special_file(inode->i_mode) && !mfs_lease(inode, false) &&
	    mode_allows(inode, mask))
		return 0;
	return mask & MAY_NOT_BLOCK ? -ECHILD : ask_permission(inode, mask);
}

/* Are the attributes of a file known here? Those of a directory change with its parent, too. */
static bool is_known(struct dentry *dentry)
{
	struct inode *inode = d_inode(dentry);
	struct dentry *parent;
	bool known;

	if (!mfs_has_attributes(inode))
		return false;
	if (!S_ISDIR(inode->i_mode) || IS_ROOT(dentry))
		return true;
	parent = dget_parent(dentry);
	known = dentry->d_time && dentry->d_time == mfs_lease(d_inode(parent), false);
	dput(parent);
	return known;
}

int mfs_getattr(struct mnt_idmap *idmap, const struct path *path, struct kstat *stat, u32 mask,
		unsigned int flags)
{
	struct inode *inode = d_inode(path->dentry);
	const struct mfs_attr *attr = &mfs_inode(inode)->attr;
	int error = 0;

	if (!(flags & AT_STATX_DONT_SYNC) && (flags & AT_STATX_FORCE_SYNC || !is_known(path->dentry)))
		error = mfs_refresh(inode);
	if (error)
		return error;
	generic_fillattr(idmap, mask, inode, stat);
	/* The VFS takes a time that it does not update for none. */
	stat->result_mask |= STATX_ATIME;
	stat->dev = mfs_inode_device(inode);
	stat->ino = attr->ino;
	stat->blksize = attr->blksize;
	/* Data that was not sent has no blocks at the file's node yet, and must not be taken for a hole. */
	if (mfs_is_dirty(inode))
		stat->blocks = max_t(u64, stat->blocks, DIV_ROUND_UP(stat->size, 512));
	stat->attributes |= attr->attributes;
	stat->attributes_mask |= STATX_ATTR_COMPRESSED | STATX_ATTR_IMMUTABLE | STATX_ATTR_APPEND |
				 STATX_ATTR_NODUMP | STATX_ATTR_ENCRYPTED;
	if (attr->flags & MFS_HAS_BTIME) {
		stat->btime = attr->btime;
		stat->result_mask |= STATX_BTIME;
	}
	return 0;
}

/* Converts a timestamp to the form of utimensat(). */
static struct timespec64 to_utime(const struct iattr *attr, unsigned int changes, unsigned int is_set,
				  struct timespec64 time)
{
	if (!(attr->ia_valid & changes))
		time.tv_nsec = UTIME_OMIT;
	else if (!(attr->ia_valid & is_set))
		time.tv_nsec = UTIME_NOW;
	return time;
}

/*
 * Truncates under a pinned lease. Writing back first loses nothing if the server refuses. Shrinking
 * the cache next ensures that no writeback beyond the new size can follow the truncation.
 */
static long truncate_cached(struct inode *inode, loff_t size, u64 lease)
{
	struct mfs_call call = {
		.request = { .code = MFS_TRUNCATE, .options = MFS_UNDER_LEASE, .handle = lease, .len = size },
	};
	long error = mfs_write_back(inode, 0, LLONG_MAX) ?: mfs_wait_unlocked(inode->i_mapping);

	if (error)
		return error;
	truncate_setsize(inode, size);
	error = mfs_do(inode, &call);
	if (error) {
		mfs_return_lease(inode, lease);
		return error;
	}
	/* The last page may have been read again meanwhile. */
	truncate_pagecache(inode, size);
	change_now(inode, true);
	/* After a crash, this node recognises its own version of the file by the times in the replies. */
	if (call.reply.target.attr.mode)
		inode_set_mtime_to_ts(inode, call.reply.target.attr.times.mtime);
	return 0;
}

static noinline int truncate(struct inode *inode, const struct iattr *attr)
{
	struct mfs_call call = { .request = { .code = MFS_TRUNCATE, .len = attr->ia_size }, .surrender = inode };
	long error;
	u64 lease;

	/* Without a writable file, the server has to check the caller's permission. */
	if (!(attr->ia_valid & ATTR_FILE && attr->ia_file->f_mode & FMODE_WRITE))
		return mfs_do(inode, &call);
	lease = mfs_pin_lease(inode);
	if (lease) {
		error = mfs_is_intact(attr->ia_file) ? truncate_cached(inode, attr->ia_size, lease) : -EIO;
		mfs_unpin_lease(inode);
		/* Returning the lease ends the wait of data that the truncation makes obsolete. */
		if (error != -ENOLINK && (attr->ia_size || !mfs_lacks_space(error)))
			return error;
	}
	return mfs_do_file(attr->ia_file, &call);
}

/* Can each file system store that time? One that cannot has a time of its own instead. */
static bool is_usual(const struct timespec64 *time)
{
	return time->tv_sec >= 0 && time->tv_sec <= S32_MAX;
}

/* Sets the times of a file that is written here, if that is all: its node learns them with what was written. */
static bool set_times(struct inode *inode, const struct iattr *attr)
{
	unsigned int others = ATTR_SIZE | ATTR_UID | ATTR_GID | ATTR_MODE;
	bool given = attr->ia_valid & (ATTR_ATIME_SET | ATTR_MTIME_SET | ATTR_TIMES_SET);

	if (attr->ia_valid & others || !(attr->ia_valid & (ATTR_ATIME | ATTR_MTIME)) ||
	    !mapping_tagged(inode->i_mapping, PAGECACHE_TAG_DIRTY) || !is_told(inode) || has_acl(inode))
		return false;
	if ((attr->ia_valid & ATTR_ATIME_SET && !is_usual(&attr->ia_atime)) ||
	    (attr->ia_valid & ATTR_MTIME_SET && !is_usual(&attr->ia_mtime)))
		return false;
	if (!inode_owner_or_capable(&nop_mnt_idmap, inode) &&
	    (given || generic_permission(&nop_mnt_idmap, inode, MAY_WRITE)))
		return false;
	change_now(inode, attr->ia_valid & ATTR_MTIME);
	if (attr->ia_valid & ATTR_ATIME)
		inode_set_atime_to_ts(inode, attr->ia_valid & ATTR_ATIME_SET ? attr->ia_atime : inode_get_ctime(inode));
	if (attr->ia_valid & ATTR_MTIME_SET)
		inode_set_mtime_to_ts(inode, attr->ia_mtime);
	return true;
}

/*
 * Gives a file that is written here to those who have it already, if that is all: it changes no more than a time,
 * and archivers do it with each file.
 */
static bool keep_owner(struct dentry *dentry, struct iattr *attr)
{
	struct inode *inode = d_inode(dentry);

	if (!(attr->ia_valid & (ATTR_UID | ATTR_GID)) || attr->ia_valid & (ATTR_SIZE | ATTR_MODE | ATTR_KILL_PRIV) ||
	    !is_told(inode) || inode->i_mode & (S_ISUID | S_ISGID))
		return false;
	if ((attr->ia_valid & ATTR_UID && !uid_eq(attr->ia_uid, inode->i_uid)) ||
	    (attr->ia_valid & ATTR_GID && !gid_eq(attr->ia_gid, inode->i_gid)) ||
	    setattr_prepare(&nop_mnt_idmap, dentry, attr))
		return false;
	change_now(inode, false);
	return true;
}

int mfs_setattr(struct mnt_idmap *idmap, struct dentry *dentry, struct iattr *attr)
{
	struct inode *inode = d_inode(dentry);
	struct mfs_call call = {};
	struct mfs_request *request = &call.request;
	long error;

	/* Each system call changes one attribute. The server applies the side effects. */
	if (attr->ia_valid & ATTR_SIZE) {
		error = inode_newsize_ok(inode, attr->ia_size) ?: truncate(inode, attr);
		/* An empty file has no lost data. */
		if (!error && !attr->ia_size)
			mfs_take_loss(inode);
		return error;
	}
	if (mfs_pin_lease(inode)) {
		bool done = set_times(inode, attr) || keep_owner(dentry, attr);

		mfs_unpin_lease(inode);
		if (done)
			return 0;
	}
	if (attr->ia_valid & (ATTR_UID | ATTR_GID)) {
		request->code = MFS_CHOWN;
		request->uid = attr->ia_valid & ATTR_UID ? from_kuid(&init_user_ns, attr->ia_uid) : -1;
		request->gid = attr->ia_valid & ATTR_GID ? from_kgid(&init_user_ns, attr->ia_gid) : -1;
	} else if (attr->ia_valid & ATTR_MODE) {
		request->code = MFS_CHMOD;
		request->mode = attr->ia_mode;
	} else if (attr->ia_valid & (ATTR_ATIME | ATTR_MTIME)) {
		request->code = MFS_UTIMES;
		request->times.atime = to_utime(attr, ATTR_ATIME, ATTR_ATIME_SET, attr->ia_atime);
		request->times.mtime = to_utime(attr, ATTR_MTIME, ATTR_MTIME_SET, attr->ia_mtime);
	} else if (attr->ia_valid & ATTR_CTIME) {
		/* chown(-1, -1) changes only ctime. */
		request->code = MFS_CHOWN;
		request->uid = request->gid = -1;
	} else {
		return 0;
	}
	/* A later writeback would overwrite the new times, or remove the new privileges. */
	if (S_ISREG(inode->i_mode) && (request->code == MFS_UTIMES || request->mode & (S_ISUID | S_ISGID)))
		call.surrender = inode;
	error = mfs_do(inode, &call);
	mfs_forget_xattrs(inode);
	if (!error)
		mfs_changed(inode);
	return error;
}

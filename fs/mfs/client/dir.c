// SPDX-License-Identifier: GPL-2.0-only
/* Names of files of a node: looking them up, making, moving and removing them. */
#include <linux/fs_struct.h>
#include <linux/namei.h>
#include <linux/pagemap.h>

#include "mfs.h"

/*
 * A dentry's d_time is the lease on its directory under which it was found or made. The dentry is
 * valid for as long as that lease is.
 */

/* @known is the file that the name had before, or NULL. Its lease is not recalled. */
static long look_up(struct inode *dir, const char *name, struct inode *known, unsigned int flags,
		    struct mfs_call *call)
{
	long error;

	/* After ESTALE, the file must not vanish a second time (see retry.c). */
	*call = (struct mfs_call){
		.request = { .code = MFS_LOOKUP, .options = flags & LOOKUP_REVAL ? MFS_RETAIN : 0 },
		.inodes[2] = known,
		.name = name,
	};
	error = mfs_do(dir, call);
	if (!error && flags & LOOKUP_REVAL)
		*mfs_path_state() |= MFS_PATH_RETAINED;
	return error;
}

static noinline int look_up_again(struct inode *dir, const struct qstr *name, struct dentry *dentry,
				  unsigned int flags)
{
	char *entry __free(kfree) = kmemdup_nul(name->name, name->len, GFP_KERNEL);
	struct inode *inode = d_inode(dentry);
	struct mfs_call call;
	long error = entry ? look_up(dir, entry, inode, flags, &call) : -ENOMEM;

	if (error && error != -ENOENT)
		return error;
	if (error ? !!inode : !inode || !mfs_is_inode(inode, &call.reply.object)) {
		mfs_discard(mfs_super(dir->i_sb)->server, &call);
		return 0;
	}
	if (inode) {
		WRITE_ONCE(mfs_inode(inode)->object.mac, call.reply.object.mac);
		mfs_adopt(inode, &call);
	}
	WRITE_ONCE(dentry->d_time, call.lease);
	return 1;
}

/* An exclusive creation needs no lookup, unless the VFS would refuse it and thus hide EEXIST. */
static bool can_skip_lookup(struct inode *dir, unsigned int flags)
{
	/* With MAY_NOT_BLOCK, the VFS reads a cached ACL without a reference. */
	guard(rcu)();
	return flags & LOOKUP_EXCL &&
	       !mfs_permission(&nop_mnt_idmap, dir, MAY_WRITE | MAY_EXEC | MAY_NOT_BLOCK);
}

/* The VFS refuses changes to an append-only file without asking, so that flag must be current. */
static bool needs_attributes(struct inode *inode)
{
	return inode && IS_APPEND(inode) && !mfs_has_attributes(inode);
}

static int revalidate(struct inode *dir, const struct qstr *name, struct dentry *dentry,
		      unsigned int flags)
{
	struct inode *inode = d_inode_rcu(dentry);
	u64 lease = READ_ONCE(dentry->d_time);

	if (lease && lease == mfs_lease(dir, false) && !(flags & LOOKUP_REVAL) &&
	    !needs_attributes(inode))
		return 1;
	/* umount works without the file's node, and does not lose what it goes to by going there. */
	if (inode && flags & LOOKUP_MOUNTPOINT)
		return 1;
	if (flags & LOOKUP_RCU)
		return -ECHILD;
	/* Making it will tell whether there is one. */
	if (!inode && can_skip_lookup(dir, flags))
		return 1;
	return look_up_again(dir, name, dentry, flags);
}

/* Looks up the current path of a directory. d_splice_alias() then moves it and its ancestors. */
static noinline void relocate(struct inode *dir)
{
	char *path __free(kfree) = kzalloc(PATH_MAX, GFP_KERNEL);
	struct mfs_call call = { .request.code = MFS_LOCATE, .data = path, .room = PATH_MAX - 1 };
	char *rest = path, *name;
	struct dentry *at, *next;

	if (!path || mfs_do(dir, &call) <= 0)
		return;
	at = dget(dir->i_sb->s_root);
	while (d_can_lookup(at) && !IS_AUTOMOUNT(d_inode(at)) && (name = strsep(&rest, "/"))) {
		if (!*name)
			continue;
		next = lookup_noperm_unlocked(&QSTR(name), at);
		if (IS_ERR(next))
			break;
		dput(at);
		at = next;
	}
	dput(at);
}

/* Returns the dentry of @dir if it is the working directory or above it. Under RCU. */
static struct dentry *find_above_cwd(struct inode *dir)
{
	struct dentry *at = current->fs ? READ_ONCE(current->fs->pwd.dentry) : NULL;

	if (!at || at->d_sb != dir->i_sb)
		return NULL;
	for (; !IS_ROOT(at); at = READ_ONCE(at->d_parent)) {
		if (d_inode_rcu(at) == dir)
			return at;
	}
	return NULL;
}

static bool is_current(struct dentry *dentry)
{
	struct inode *dir = d_inode_rcu(READ_ONCE(dentry->d_parent));
	u64 lease = READ_ONCE(dentry->d_time);

	return lease && dir && lease == mfs_lease(dir, false) && !d_unhashed(dentry);
}

/**
 * mfs_follow_move - update the place of a directory that a path walk is about to search
 * @dir: the directory, which the caller has not locked
 * @may_block: the walk is not in RCU mode
 *
 * The VFS revalidates neither the working directory nor "..", although another node may have moved
 * them.
 *
 * Return: 0, or %-ECHILD
 */
int mfs_follow_move(struct inode *dir, bool may_block)
{
	struct dentry *dentry, *parent;
	struct name_snapshot name;
	int valid;

	scoped_guard(rcu) {
		dentry = find_above_cwd(dir);
		/* umount must reach the mounts of a silent server. */
		if (!dentry || is_current(dentry) || !mfs_is_reachable(mfs_super(dir->i_sb)->server))
			return 0;
		if (!may_block)
			return -ECHILD;
		if (!lockref_get_not_dead(&dentry->d_lockref))
			return 0;
	}
	parent = dget_parent(dentry);
	take_dentry_name_snapshot(&name, dentry);
	valid = d_unhashed(dentry) ? 0 : look_up_again(d_inode(parent), &name.name, dentry, 0);
	if (!valid || valid == -ESTALE)
		relocate(dir);
	release_dentry_name_snapshot(&name);
	dput(parent);
	dput(dentry);
	return 0;
}

const struct dentry_operations mfs_dentry_operations = {
	.d_revalidate = revalidate,
	.d_automount = mfs_automount,
};

/* Returns the inode of the file that @call has found. With @opened, the call has also opened it. */
static struct inode *found_inode(struct inode *dir, struct mfs_call *call, void **opened)
{
	struct inode *inode = mfs_get_inode(dir->i_sb, &call->reply.object, &call->reply.found.attr);

	if (IS_ERR(inode))
		mfs_discard(mfs_super(dir->i_sb)->server, call);
	else if (opened)
		*opened = mfs_open_created(inode, call);
	else
		mfs_adopt(inode, call);
	return inode;
}

static struct dentry *splice(struct inode *inode, struct dentry *dentry, u64 lease)
{
	struct dentry *alias;

	dentry->d_time = 0;
	alias = d_splice_alias(inode, dentry);
	if (!IS_ERR(alias))
		WRITE_ONCE((alias ?: dentry)->d_time, lease);
	return alias;
}

static struct dentry *lookup(struct inode *dir, struct dentry *dentry, unsigned int flags)
{
	struct mfs_call call;
	long error;

	if (dentry->d_name.len > NAME_MAX)
		return ERR_PTR(-ENAMETOOLONG);
	if (can_skip_lookup(dir, flags))
		return splice(NULL, dentry, 0);
	error = look_up(dir, dentry->d_name.name, NULL, flags, &call);
	if (error && error != -ENOENT)
		return ERR_PTR(error);
	return splice(error ? NULL : found_inode(dir, &call, NULL), dentry, call.lease);
}

/* Changes the entry @dentry of @dir. */
static long change_entry(struct inode *dir, struct dentry *dentry, struct mfs_call *call)
{
	long result;

	call->name = dentry->d_name.name;
	result = mfs_do(dir, call);
	mfs_forget_listing(dir);
	return result;
}

/* Creates an entry. Returns NULL, the existing alias of a directory, or an error. */
static struct dentry *make(struct inode *dir, struct dentry *dentry, struct mfs_call *call)
{
	long error = change_entry(dir, dentry, call);

	if (error)
		return ERR_PTR(error);
	d_drop(dentry);
	/* Another node has already removed the entry. Only bind() needs its inode. */
	if (!call->reply.found.attr.mode)
		return S_ISSOCK(call->request.mode) ? ERR_PTR(-ENOENT) : NULL;
	return splice(found_inode(dir, call, NULL), dentry, call->lease);
}

/* The same for what is no directory, and so has no other dentry. */
static int make_file(struct inode *dir, struct dentry *dentry, struct mfs_call *call)
{
	struct dentry *made = make(dir, dentry, call);

	if (!IS_ERR(made))
		dput(made);
	return PTR_ERR_OR_ZERO(made);
}

static int create(struct mnt_idmap *idmap, struct inode *dir, struct dentry *dentry, umode_t mode)
{
	struct mfs_call call = { .request = { .code = MFS_MKNOD, .mode = mode } };

	return make_file(dir, dentry, &call);
}

static struct dentry *mkdir(struct mnt_idmap *idmap, struct inode *dir, struct dentry *dentry,
			    umode_t mode)
{
	struct mfs_call call = { .request = { .code = MFS_MKDIR, .mode = mode & ~S_IFMT } };

	return make(dir, dentry, &call);
}

static int mknod(struct mnt_idmap *idmap, struct inode *dir, struct dentry *dentry, umode_t mode,
		 dev_t rdev)
{
	struct mfs_call call = {
		.request = { .code = MFS_MKNOD, .mode = mode, .rdev = new_encode_dev(rdev) },
	};

	return make_file(dir, dentry, &call);
}

static int symlink(struct mnt_idmap *idmap, struct inode *dir, struct dentry *dentry, const char *target)
{
	struct mfs_call call = { .request.code = MFS_SYMLINK, .name2 = target };

	return make_file(dir, dentry, &call);
}

/* A file must not get a new name before the server has its content. Rust refuses it after a loss. */
static int link(struct dentry *old, struct inode *dir, struct dentry *dentry)
{
	struct inode *inode = d_inode(old);
	struct mfs_call call = { .request.code = MFS_LINK, .inodes[1] = inode };
	long error = mfs_write_back(inode, 0, LLONG_MAX) ?: change_entry(dir, dentry, &call);

	if (error)
		return error;
	mfs_changed(inode);
	scoped_guard(spinlock, &inode->i_lock)
		set_nlink(inode, inode->i_nlink + 1);
	ihold(inode);
	d_instantiate(dentry, inode);
	WRITE_ONCE(dentry->d_time, call.lease);
	return 0;
}

/* Prepares @call to remove @victim. An unused file returns its lease in the same request. */
static void set_victim(struct mfs_call *call, struct dentry *victim)
{
	struct inode *inode = d_inode(victim);

	call->inodes[3] = inode;
	if (inode && (d_is_dir(victim) || (d_count(victim) == 1 && inode->i_nlink == 1)))
		call->surrender = inode;
	if (d_is_reg(victim) && inode->i_nlink == 1 && mfs_is_open(inode))
		call->request.options |= MFS_ORPHANS;
}

static void lose_name(struct inode *inode)
{
	mfs_changed(inode);
	/* A writeback that waited for space may have fetched the new count already. */
	if (inode->i_nlink <= 1)
		mfs_take_loss(inode);
	guard(spinlock)(&inode->i_lock);
	if (S_ISDIR(inode->i_mode))
		clear_nlink(inode);
	else if (inode->i_nlink)
		drop_nlink(inode);
}

static int remove(struct inode *dir, struct dentry *dentry)
{
	struct mfs_call call = { .request.code = d_is_dir(dentry) ? MFS_RMDIR : MFS_UNLINK };
	long error;

	set_victim(&call, dentry);
	error = change_entry(dir, dentry, &call);
	if (!error)
		lose_name(d_inode(dentry));
	return error;
}

static int rename(struct mnt_idmap *idmap, struct inode *dir, struct dentry *dentry, struct inode *to,
		  struct dentry *target, unsigned int flags)
{
	struct inode *source = d_inode(dentry), *victim = d_inode(target);
	struct mfs_call call = {
		.request = { .code = MFS_RENAME, .flags = flags },
		.inodes = { dir, to, source, victim },
		.name2 = target->d_name.name,
	};
	u64 lease = mfs_lease(to, false);
	long error = mfs_write_back(source, 0, LLONG_MAX);

	if (flags & RENAME_EXCHANGE)
		error = error ?: mfs_write_back(victim, 0, LLONG_MAX);
	else
		set_victim(&call, target);
	error = error ?: change_entry(dir, dentry, &call);
	mfs_forget_listing(to);
	if (error)
		return error;
	mfs_changed(source);
	if (flags & RENAME_EXCHANGE)
		mfs_changed(victim);
	else if (victim)
		lose_name(victim);
	if (S_ISDIR(source->i_mode))
		mfs_forget_listing(source);
	/* The VFS moves the dentries next. One that was not leased may have named another file. */
	WRITE_ONCE(dentry->d_time, call.lease && dentry->d_time == call.lease ? lease : 0);
	WRITE_ONCE(target->d_time, 0);
	return 0;
}

static int attach_created(struct inode *inode, struct file *file)
{
	return mfs_attach_file(file, xchg(&file->private_data, NULL));
}

/* Completes the open of a created file, and consumes @opened. */
static int open_created(struct file *file, struct dentry *dentry, void *opened)
{
	int error;

	if (IS_ERR(opened))
		return PTR_ERR(opened);
	file->private_data = opened;
	error = finish_open(file, dentry, attach_created);
	if (file->private_data == opened)
		mfs_close(opened);
	return error;
}

/* Is there something else than a regular file, or perhaps one that can be used but not made? */
static bool is_none_to_make(int error)
{
	return error == -ELOOP || error == -EFTYPE || error == -EISDIR || error == -EROFS;
}

/* ->atomic_open() is not told about LOOKUP_REVAL. */
static unsigned int lookup_flags(void)
{
	return *mfs_path_state() & MFS_PATH_RETRYING ? LOOKUP_REVAL : 0;
}

static int atomic_open(struct inode *dir, struct dentry *dentry, struct file *file, unsigned int flags,
		       umode_t mode)
{
	struct mfs_call call = {
		.request = { .code = MFS_CREATE, .flags = file->f_flags, .mode = mode & ~S_IFMT },
	};
	struct dentry *found;
	struct inode *inode;
	void *opened;
	long error;

	/* What is there is opened by its dentry, mostly without its node. */
	if (!(flags & O_CREAT))
		return finish_no_open(file, d_in_lookup(dentry) ? lookup(dir, dentry, lookup_flags()) : NULL);
	/* Asking first whether it is there would be one more way to its node. */
	error = change_entry(dir, dentry, &call);
	if (!(flags & O_EXCL) && is_none_to_make(error)) {
		/* Another node was faster: look again. */
		if (!d_in_lookup(dentry))
			return -ESTALE;
		found = lookup(dir, dentry, LOOKUP_REVAL);
		if (IS_ERR(found) || d_really_is_positive(found ?: dentry))
			return finish_no_open(file, found);
	}
	if (error < 0)
		return error;
	inode = found_inode(dir, &call, &opened);
	if (IS_ERR(inode))
		return PTR_ERR(inode);
	d_drop(dentry);
	/* A regular file has no alias to return. */
	splice(inode, dentry, call.lease);
	if (call.reply.result)
		file->f_mode |= FMODE_CREATED;
	return open_created(file, dentry, opened);
}

static int tmpfile(struct mnt_idmap *idmap, struct inode *dir, struct file *file, umode_t mode)
{
	struct mfs_call call = {
		.request = {
			.code = MFS_TMPFILE,
			.flags = file->f_flags,
			.mode = mode & ~S_IFMT,
		},
	};
	long error = mfs_do(dir, &call);
	struct inode *inode;
	void *opened;

	if (error < 0)
		return error;
	inode = found_inode(dir, &call, &opened);
	if (IS_ERR(inode))
		return PTR_ERR(inode);
	d_instantiate(file->f_path.dentry, inode);
	return open_created(file, file->f_path.dentry, opened);
}

const struct inode_operations mfs_dir_inode_operations = {
	.lookup = lookup,
	.atomic_open = atomic_open,
	.create = create,
	.tmpfile = tmpfile,
	.link = link,
	.unlink = remove,
	.symlink = symlink,
	.mkdir = mkdir,
	.rmdir = remove,
	.mknod = mknod,
	.rename = rename,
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

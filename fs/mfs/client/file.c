// SPDX-License-Identifier: GPL-2.0-only
/* Open files. I/O uses the page cache under a lease, and goes to the server otherwise. */
#include <linux/fs.h>
#include <linux/falloc.h>
#include <linux/file.h>
#include <linux/fsnotify.h>
#include <linux/pagemap.h>
#include <linux/splice.h>
#include <linux/uio.h>

#include "mfs.h"

void *mfs_file_state(struct file *file)
{
	return mfs_file(file)->state;
}

/* Returns a writeback error that has occurred since the open or the last call. */
static int take_error(struct file *file)
{
	errseq_t *errors = &file->f_mapping->wb_err;

	if (!errseq_check(errors, READ_ONCE(mfs_file(file)->since)))
		return 0;
	guard(spinlock)(&file->f_lock);
	return errseq_check_and_advance(errors, &mfs_file(file)->since);
}

/* Like take_error(), for a caller that passes the error on to the writer. */
static int report_error(struct file *file)
{
	int error = take_error(file);

	if (error)
		mfs_take_loss(file_inode(file));
	return error;
}

static void reset_errors(struct file *file)
{
	if (file->f_mode & FMODE_WRITE) {
		take_error(file);
		WRITE_ONCE(mfs_file(file)->synced, READ_ONCE(mfs_file(file)->since));
	}
}

/* Whole pages are written back, and may end in a rescued file that belongs to their last writer. */
static bool may_cache_writes(struct file *file)
{
	struct inode *inode = file_inode(file);

	return file->f_mode & FMODE_READ || inode_owner_or_capable(&nop_mnt_idmap, inode) ||
	       !generic_permission(&nop_mnt_idmap, inode, MAY_READ);
}

/** mfs_attach_file - complete an open; consumes @state, which may be an error pointer */
int mfs_attach_file(struct file *file, void *state)
{
	struct mfs_file *mfs;

	if (IS_ERR(state))
		return PTR_ERR(state);
	mfs = kzalloc_obj(*mfs);
	if (!mfs) {
		mfs_close(state);
		return -ENOMEM;
	}
	mfs->state = state;
	file->private_data = mfs;
	mfs->local = mfs_local_file(file);
	mfs->caches_writes = file->f_mode & FMODE_WRITE && may_cache_writes(file);
	file->f_mode |= FMODE_CAN_ODIRECT;
	/* Earlier errors are not this writer's. fsync() still reports them, through f_wb_err. */
	reset_errors(file);
	return 0;
}

static int open_file(struct inode *inode, struct file *file)
{
	u64 lease = mfs_allows(inode, ACC_MODE(file->f_flags));

	return mfs_attach_file(file, mfs_open(inode, file->f_flags, lease));
}

/* After a successful close() the server has the data, so a full disk cannot lose it later. */
static int flush(struct file *file, fl_owner_t owner)
{
	errseq_t since = READ_ONCE(mfs_file(file)->synced);

	if (!(file->f_mode & FMODE_WRITE))
		return 0;
	/* A killed guest has not reported its last writes. */
	if (READ_ONCE(mfs_file(file)->has_direct_writes) && current->flags & PF_SIGNALED)
		fsnotify_modify(file);
	/* The error stays pending: the close() of a duplicate, as in a child, must not consume it. */
	return mfs_write_back(file_inode(file), 0, LLONG_MAX) ?:
	       filemap_check_wb_err(file->f_mapping, since) ?: mfs_is_intact(file) ? 0 : -EIO;
}

static int release(struct inode *inode, struct file *file)
{
	struct mfs_file *mfs = mfs_file(file);

	/* Dirty data is left by a mapping or by an exiting task, which cannot wait. */
	if (file->f_mode & FMODE_WRITE && mfs_is_dirty(inode))
		mfs_write_back_detached(inode);
	/* The lease of a cached inode would keep a file that another node has deleted. */
	if (!inode->i_nlink)
		d_mark_dontcache(inode);
	if (mfs->local)
		__fput_sync(mfs->local);
	mfs_close(mfs->state);
	mfs_put_listing(mfs->listing);
	kfree(mfs);
	return 0;
}

/* Reads or writes a file of this node as its own file system does it. */
static ssize_t use_own(struct file *own, struct kiocb *iocb, struct iov_iter *iter)
{
	struct kiocb real;
	ssize_t done;

	guard(mfs_stacked)();
	kiocb_clone(&real, iocb, own);
	real.ki_flags &= ~IOCB_WRITE;
	if (iov_iter_rw(iter) == WRITE)
		done = vfs_iocb_iter_write(own, &real, iter);
	else
		done = vfs_iocb_iter_read(own, &real, iter);
	iocb->ki_pos = real.ki_pos;
	return done;
}

static noinline ssize_t read_through(struct kiocb *iocb, struct iov_iter *to)
{
	size_t room = min_t(size_t, iov_iter_count(to), MFS_DATA), copied;
	void *buffer __free(kvfree) = kvmalloc(room, GFP_KERNEL);
	struct mfs_call call = { .request.code = MFS_READ, .data = buffer };
	long result = -ENOMEM;
	ssize_t done = 0;

	while (buffer && iov_iter_count(to)) {
		call.request.pos = iocb->ki_pos;
		call.room = min(iov_iter_count(to), room);
		result = mfs_do_file(iocb->ki_filp, &call);
		if (result <= 0)
			break;
		mfs_count_traffic(file_inode(iocb->ki_filp), result);
		copied = copy_to_iter(buffer, result, to);
		iocb->ki_pos += copied;
		done += copied;
		if (copied < call.room)
			return done ?: -EFAULT;
	}
	return done ?: result;
}

static ssize_t read_iter(struct kiocb *iocb, struct iov_iter *to)
{
	struct file *file = iocb->ki_filp;
	ssize_t done;
	long lease;

	if (mfs_file(file)->local)
		return use_own(mfs_file(file)->local, iocb, to);
	if (!iov_iter_count(to))
		return 0;
	lease = mfs_acquire_lease(file, false, false);
	if (lease < 0)
		return lease == -EAGAIN ? read_through(iocb, to) : lease;
	done = filemap_read(iocb, to, 0);
	if (done != -ENOLINK && lease == mfs_lease(file_inode(file), false))
		return done;
	/* The lease has ended, so the data may mix two versions of the file. */
	if (done > 0) {
		iov_iter_revert(to, done);
		iocb->ki_pos -= done;
	}
	return read_through(iocb, to);
}

static noinline ssize_t write_through(struct kiocb *iocb, struct iov_iter *from)
{
	struct mfs_call call = {
		.request = { .code = MFS_WRITE, .flags = iocb->ki_flags & IOCB_APPEND ? RWF_APPEND : 0 },
		.surrender = file_inode(iocb->ki_filp),
	};
	ssize_t result = generic_write_checks(iocb, from);
	void *buffer __free(kvfree) = NULL;

	if (result <= 0)
		return result;
	call.data = buffer = kvmalloc(result, GFP_KERNEL);
	if (!buffer)
		return -ENOMEM;
	call.size = copy_from_iter(buffer, result, from);
	call.request.pos = iocb->ki_pos;
	result = call.size ? mfs_do_file(iocb->ki_filp, &call) : -EFAULT;
	iov_iter_revert(from, call.size - max(result, 0));
	if (result > 0)
		iocb->ki_pos = call.reply.pos;
	return result;
}

/* Writes at most MFS_DATA bytes, which other nodes see as one write. */
static ssize_t write_chunk(struct kiocb *iocb, struct iov_iter *from)
{
	struct file *file = iocb->ki_filp;
	struct inode *inode = file_inode(file);
	long lease = mfs_file(file)->caches_writes ? mfs_acquire_lease(file, true, false) : -EAGAIN;
	ssize_t result = -ENOLINK;
	u64 pinned;

	if (lease < 0 && lease != -EAGAIN)
		return lease;
	if (lease < 0 || fault_in_iov_iter_readable(from, iov_iter_count(from)))
		return write_through(iocb, from);
	pinned = mfs_pin_lease(inode);
	if (pinned == lease)
		result = generic_write_checks(iocb, from);
	if (result > 0)
		result = mfs_write_cached(iocb, from, lease);
	if (pinned)
		mfs_unpin_lease(inode);
	return result == -ENOLINK || result == -EFAULT ? write_through(iocb, from) : result;
}

static ssize_t write_iter(struct kiocb *iocb, struct iov_iter *from)
{
	struct file *file = iocb->ki_filp;
	struct inode *inode = file_inode(file);
	size_t left = iov_iter_count(from);
	ssize_t result, done = 0;

	if (mfs_file(file)->local)
		return use_own(mfs_file(file)->local, iocb, from);
	/* No write is acknowledged while earlier ones wait for space. */
	result = READ_ONCE(mfs_inode(inode)->refusal) ? mfs_write_back(inode, 0, LLONG_MAX) : 0;
	result = result ?: report_error(file) ?: inode_lock_killable(inode);
	if (result)
		return result;
	/* A write that has reached RLIMIT_FSIZE is short, and raises no signal. */
	while (left && (!done || iocb->ki_pos < rlimit(RLIMIT_FSIZE))) {
		iov_iter_truncate(from, MFS_DATA);
		result = write_chunk(iocb, from);
		left -= max(result, 0);
		iov_iter_reexpand(from, left);
		if (result <= 0)
			break;
		done += result;
		if (mfs_limit_backlog(inode))
			break;
	}
	inode_unlock(inode);
	mfs_count_traffic(inode, done);
	return done ? generic_write_sync(iocb, done) : result;
}

static noinline loff_t seek_at_server(struct file *file, loff_t pos, int whence)
{
	struct inode *inode = file_inode(file);
	struct mfs_call call = {
		.request = { .code = MFS_SEEK, .pos = pos, .flags = whence },
		.surrender = mfs_lease(inode, true) ? inode : NULL,
	};

	pos = mfs_do_file(file, &call);
	return pos < 0 ? pos : vfs_setpos(file, pos, inode->i_sb->s_maxbytes);
}

/* Unlike a request for attributes, a seek waits for the data of another node that waits for space. */
static noinline int refresh_size(struct file *file)
{
	struct mfs_call call = { .request = { .code = MFS_SEEK, .pos = -1, .flags = SEEK_DATA } };
	struct inode *inode = file_inode(file);
	long error;

	if (mfs_lease(inode, false) || READ_ONCE(mfs_inode(inode)->refusal))
		return 0;
	error = mfs_do_file(file, &call);
	return call.reply.target.attr.mode ? 0 : error;
}

static loff_t llseek(struct file *file, loff_t pos, int whence)
{
	struct inode *inode = file_inode(file);
	int error = whence == SEEK_END ? refresh_size(file) : 0;

	if ((whence == SEEK_DATA || whence == SEEK_HOLE) && !READ_ONCE(mfs_inode(inode)->refusal))
		return seek_at_server(file, pos, whence);
	return error ?: generic_file_llseek(file, pos, whence);
}

void __openmosix_refresh_size(struct file *file)
{
	if (file->f_op != &mfs_file_operations)
		openmosix_recall_leases(file_inode(file), false);
	else
		refresh_size(file);
}

/** mfs_sync_range - like fsync(), but leaves the errors of the file pending */
int mfs_sync_range(struct file *file, loff_t start, loff_t end, int datasync)
{
	struct mfs_call call = {
		.request = { .code = MFS_FSYNC, .pos = start, .len = end, .flags = datasync },
	};
	long error = mfs_write_back(file_inode(file), start, end) ?: mfs_do_file(file, &call);

	/* The server reports a disk error once per handle, and open files share handles. */
	if (error && call.reply.result == error && error != -EINVAL && error != -EINTR)
		mapping_set_error(file->f_mapping, error);
	return error;
}

static int fsync(struct file *file, loff_t start, loff_t end, int datasync)
{
	int error = mfs_sync_range(file, start, end, datasync);

	if (error == -EINTR)
		return error;
	reset_errors(file);
	error = mfs_take_loss(file_inode(file)) ?: error;
	return file_check_and_advance_wb_err(file) ?: error;
}

/*
 * Replaces the waits of sync_file_range(), which are not killable. Returns the flags that are left.
 * A write error stays pending for write(), fsync() and close().
 */
unsigned int openmosix_sync_range(struct file *file, loff_t start, loff_t end, unsigned int flags)
{
	if (file->f_op != &mfs_file_operations || !(flags & ~SYNC_FILE_RANGE_WRITE))
		return flags;
	mfs_write_back(file_inode(file), start, end);
	return 0;
}

static long fallocate(struct file *file, int mode, loff_t pos, loff_t len)
{
	struct inode *inode = file_inode(file);
	struct mfs_call call = {
		.request = { .code = MFS_FALLOCATE, .pos = pos, .len = len, .flags = mode },
		.surrender = inode,
	};
	long error = inode_lock_killable(inode);

	if (error)
		return error;
	if (!(mode & (FALLOC_FL_KEEP_SIZE | FALLOC_FL_COLLAPSE_RANGE)) && pos + len > i_size_read(inode))
		error = inode_newsize_ok(inode, pos + len);
	error = error ?: mfs_do_file(file, &call);
	inode_unlock(inode);
	return error;
}

/* Copies or clones between two files of one node. */
static ssize_t copy_at_server(u16 code, struct file *from, loff_t source_pos, struct file *to,
			      loff_t pos, size_t len, unsigned int flags)
{
	struct super_block *sb = file_inode(to)->i_sb, *other = file_inode(from)->i_sb;
	struct mfs_call call = {
		.request = { .code = code, .pos = pos, .pos2 = source_pos, .len = len, .flags = flags },
		.surrender = file_inode(to),
		.files[1] = from,
	};

	if (from->f_op != to->f_op || mfs_super(other)->server != mfs_super(sb)->server)
		return -EXDEV;
	/* The server would wait for data of the source that waits for space. */
	return mfs_write_back(file_inode(from), 0, LLONG_MAX) ?: mfs_do_file(to, &call);
}

static ssize_t copy_file_range(struct file *from, loff_t source_pos, struct file *to, loff_t pos,
			       size_t len, unsigned int flags)
{
	const struct mfs_super *super = mfs_super(file_inode(to)->i_sb);
	ssize_t done = -EXDEV;

	/* On a hard mount the server's copy waits for its disk. A small one is faster through the cache. */
	if (!super->hard || super->local || len > MFS_DATA)
		done = copy_at_server(MFS_COPY, from, source_pos, to, pos, len, 0);
	return done == -EXDEV ? splice_copy_file_range(from, source_pos, to, pos, len) : done;
}

static loff_t remap_file_range(struct file *from, loff_t source_pos, struct file *to, loff_t pos,
			       loff_t len, unsigned int flags)
{
	if (flags & ~REMAP_FILE_CAN_SHORTEN)
		return -EOPNOTSUPP;
	return copy_at_server(MFS_CLONE, from, source_pos, to, pos, len, flags);
}

const struct file_operations mfs_file_operations = {
	.open = open_file,
	.release = release,
	.llseek = llseek,
	.read_iter = read_iter,
	.write_iter = write_iter,
	.mmap = mfs_mmap,
	.flush = flush,
	.fsync = fsync,
	.lock = mfs_lock,
	.flock = mfs_flock,
	.setlease = mfs_setlease,
	.fallocate = fallocate,
	.splice_read = copy_splice_read,
	.splice_write = iter_file_splice_write,
	.copy_file_range = copy_file_range,
	.remap_file_range = remap_file_range,
};

const struct file_operations mfs_dir_operations = {
	.open = open_file,
	.release = release,
	.llseek = mfs_llseek_dir,
	.read = generic_read_dir,
	.iterate_shared = mfs_iterate,
	.fsync = fsync,
	.lock = mfs_lock,
	.flock = mfs_flock,
};

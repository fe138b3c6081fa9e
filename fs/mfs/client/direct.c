// SPDX-License-Identifier: GPL-2.0-only
/*
 * Direct file access: the parts of read() and write() that stay with a deputy when its guest
 * transfers the data, and the guest's access to its buffers.
 */
#include <linux/file.h>
#include <linux/fsnotify.h>
#include <linux/openmosix/descriptors.h>
#include <linux/openmosix/usage.h>
#include <linux/openmosix/vma.h>

#include "mfs.h"

/* A smaller file is read faster through the cache of the home node. */
#define MIN_DIRECT_SIZE	SZ_64K

/* After this many bytes of another node at most, that node counts as having the process's data. */
#define MAX_LEAD	SZ_64M

/* Is this a regular file of another node, on a mount with direct access? */
static bool is_remote_file(const struct file *file)
{
	return file->f_op == &mfs_file_operations && !mfs_file(file)->local &&
	       !mfs_super(file_inode(file)->i_sb)->no_direct;
}

static bool permits_direct(struct file *file)
{
	/* A direct write would be missing from the pages that a guest has fetched. */
	if (mapping_mapped(file->f_mapping) || !(file->f_flags & O_LARGEFILE))
		return false;
	/* The native call raises SIGXFSZ, and reports a writeback error. */
	return !(file->f_mode & FMODE_WRITE) ||
	       (rlimit(RLIMIT_FSIZE) == RLIM_INFINITY &&
		!errseq_check(&file->f_mapping->wb_err, READ_ONCE(mfs_file(file)->since)));
}

static bool is_remote_descriptor(unsigned int fd)
{
	CLASS(fd, f)(fd);

	return !fd_empty(f) && is_remote_file(fd_file(f));
}

/**
 * mfs_direct_get - get a descriptor of the current task that is a file of another node
 * @fd: the descriptor
 * @lock_position: serialise the use of the file position, as read() does
 * @out: filled in; must be passed to mfs_direct_put()
 *
 * Return: false if there is no such descriptor.
 */
bool mfs_direct_get(unsigned int fd, bool lock_position, struct mfs_direct *out)
{
	struct file *file;

	/* The position of another kind of file may be locked for long. */
	if (!is_remote_descriptor(fd))
		return false;
	out->ref = lock_position ? fdget_pos(fd) : fdget(fd);
	file = fd_file(out->ref);
	if (!file || !is_remote_file(file)) {
		mfs_direct_put(out);
		return false;
	}
	out->file = file;
	out->position = file->f_pos;
	out->write_flags = file->f_iocb_flags & (RWF_APPEND | RWF_DSYNC | RWF_SYNC);
	out->may_read = file->f_mode & FMODE_READ;
	out->may_write = file->f_mode & FMODE_WRITE;
	out->is_permitted = permits_direct(file);
	out->is_large = i_size_read(file_inode(file)) >= MIN_DIRECT_SIZE;
	out->is_private = file_count(file) == 1 && !openmosix_is_watched(&file->f_path);
	return true;
}

void mfs_direct_put(struct mfs_direct *direct)
{
	fdput_pos(direct->ref);
}

/** mfs_direct_verify - make the checks that precede a read or a write of @len bytes at @pos */
long mfs_direct_verify(struct file *file, bool write, s64 pos, size_t len)
{
	return rw_verify_area(write ? WRITE : READ, file, &pos, len);
}

/** mfs_direct_expect_writes - prepare for writes in session @generation that may go unreported */
void mfs_direct_expect_writes(struct file *file, u32 generation)
{
	struct mfs_super *super = mfs_super(file_inode(file)->i_sb);

	WRITE_ONCE(super->has_direct_writes, true);
	WRITE_ONCE(mfs_file(file)->has_direct_writes, true);
	mfs_note_change(super, generation);
}

/**
 * mfs_direct_count - account the direct reads or writes of a guest to its deputy
 * @file: the file
 * @write: the calls were writes
 * @calls: their number
 * @bytes: the bytes that they have transferred
 * @generation: the session in which the file was shared
 */
void mfs_direct_count(struct file *file, bool write, u64 calls, u64 bytes, u32 generation)
{
#ifdef CONFIG_TASK_XACCT
	*(write ? &current->ioac.syscw : &current->ioac.syscr) += calls;
	*(write ? &current->ioac.wchar : &current->ioac.rchar) += bytes;
#endif
	if (!bytes)
		return;
	if (write) {
		mfs_note_change(mfs_super(file_inode(file)->i_sb), generation);
		fsnotify_modify(file);
	} else {
		fsnotify_access(file);
	}
	__mfs_count_traffic(file_inode(file), bytes);
}

void mfs_direct_seek(struct file *file, s64 pos)
{
	vfs_setpos(file, pos, file_inode(file)->i_sb->s_maxbytes);
}

/*
 * Finds the node with which the process exchanges most data, by majority vote. The threads do not
 * synchronise, because the balancer needs only an estimate.
 */
void __mfs_count_traffic(struct inode *inode, u64 bytes)
{
	u64 node = mfs_super(inode->i_sb)->node, *data, lead;

	guard(rcu)();
	data = READ_ONCE(current->group_leader)->openmosix_data;
	lead = READ_ONCE(data[OPENMOSIX_DATA_LEAD]);
	if (node != READ_ONCE(data[OPENMOSIX_DATA_NODE])) {
		if (lead >= bytes) {
			WRITE_ONCE(data[OPENMOSIX_DATA_LEAD], lead - bytes);
			return;
		}
		WRITE_ONCE(data[OPENMOSIX_DATA_NODE], node);
		lead = 0;
	}
	WRITE_ONCE(data[OPENMOSIX_DATA_LEAD], min_t(u64, lead + min_t(u64, bytes, MAX_LEAD), MAX_LEAD));
	WRITE_ONCE(data[OPENMOSIX_DATA_BYTES], READ_ONCE(data[OPENMOSIX_DATA_BYTES]) + bytes);
}

/** mfs_count_traffic - record data on the network that direct access at the server would avoid */
void mfs_count_traffic(struct inode *inode, u64 bytes)
{
	if (!current->openmosix_away && !mfs_super(inode->i_sb)->no_direct &&
	    i_size_read(inode) >= MIN_DIRECT_SIZE && !mapping_mapped(inode->i_mapping))
		__mfs_count_traffic(inode, bytes);
}

/**
 * mfs_import_buffers - get the buffers of a call of the current task
 * @addr: the address of the buffer
 * @count: its length
 * @vector: the buffer is an array of @count struct iovec, which is read only once
 * @write: the call writes to the file
 * @out: filled in; the caller frees @out->iov in any case
 *
 * Return: the total length, or a negative error. @out->iter is valid if the length is not 0.
 */
long mfs_import_buffers(u64 addr, u64 count, bool vector, bool write, struct mfs_buffers *out)
{
	int direction = write ? ITER_SOURCE : ITER_DEST;
	void __user *user = u64_to_user_ptr(addr);
	struct iovec one, *iov = &one;
	long len;

	out->iov = NULL;
	if (count > (vector ? UIO_MAXIOV : SSIZE_MAX) || (!vector && !access_ok(user, count)))
		return -EINVAL;
	if (!vector)
		return import_ubuf(direction, user, count, &out->iter) ?: iov_iter_count(&out->iter);
	/* The iterator does not refer to a single element. */
	len = import_iovec(direction, user, count, 1, &iov, &out->iter);
	out->iov = iov;
	return len;
}

/** mfs_check_buffers - check that all of the memory is accessible */
bool mfs_check_buffers(const struct mfs_buffers *buffers)
{
	struct iov_iter iter = buffers->iter;

	if (iov_iter_rw(&iter) == WRITE)
		return !fault_in_iov_iter_readable(&iter, iov_iter_count(&iter));
	while (iov_iter_count(&iter)) {
		size_t part = iov_iter_single_seg_count(&iter);

		if (part && !openmosix_range_writable((unsigned long)iter_iov_addr(&iter), part))
			return false;
		/* This also skips empty segments. */
		iov_iter_advance(&iter, part);
	}
	return true;
}

/**
 * mfs_copy_buffers - copy between the buffers of a call and kernel memory
 * @buffers: the buffers, which determine the direction
 * @skip: the offset in the buffers
 * @data: the kernel memory
 *
 * Return: the number of bytes copied.
 */
size_t mfs_copy_buffers(const struct mfs_buffers *buffers, size_t skip, struct kvec data)
{
	struct iov_iter iter = buffers->iter;

	iov_iter_advance(&iter, skip);
	return iov_iter_rw(&iter) == WRITE ? copy_from_iter(data.iov_base, data.iov_len, &iter) :
					     copy_to_iter(data.iov_base, data.iov_len, &iter);
}

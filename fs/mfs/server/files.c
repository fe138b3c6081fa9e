// SPDX-License-Identifier: GPL-2.0-only
/* Open files on behalf of clients. */
#include <linux/fs.h>
#include <linux/falloc.h>
#include <linux/file.h>
#include <linux/highmem.h>
#include <linux/namei.h>
#include <linux/pagemap.h>
#include <linux/pipe_fs_i.h>
#include <linux/splice.h>
#include <linux/syscalls.h>

#include "../../internal.h"
#include "server.h"

/** mfs_return_file - store a newly opened file in @file, or return its error */
long mfs_return_file(struct file *opened, struct file **file)
{
	if (IS_ERR(opened))
		return PTR_ERR(opened);
	/* Each write says whether it appends, because F_SETFL on the client may change that. */
	opened->f_flags &= ~(O_APPEND | O_NONBLOCK);
	opened->f_iocb_flags = iocb_flags(opened);
	*file = opened;
	return 0;
}

static struct file *open_executable(const struct path *path)
{
	struct open_flags flags = {
		.open_flag = O_LARGEFILE | O_RDONLY | __FMODE_EXEC,
		.acc_mode = MAY_EXEC,
		.intent = LOOKUP_OPEN,
	};
	struct file *file = path_noexec(path) ? ERR_PTR(-EACCES) : do_file_open_root(path, "", &flags);
	int error = IS_ERR(file) ? 0 : exe_file_deny_write_access(file);

	if (!error)
		return file;
	__fput_sync(file);
	return ERR_PTR(error);
}

long mfs_vfs_open(const struct path *path, u32 flags, struct file **file)
{
	/* Special files are opened on the client. */
	if (!d_is_reg(path->dentry) && !d_is_dir(path->dentry))
		return -ENXIO;
	if (flags & __FMODE_EXEC)
		return mfs_return_file(open_executable(path), file);
	return mfs_return_file(file_open_root(path, "", (flags & MFS_OPEN_FLAGS) | O_LARGEFILE, 0), file);
}

/* Opens a file without a permission check. @wait applies to the leases of local programs. */
long mfs_vfs_reopen(const struct path *path, bool write, bool wait, struct file **file)
{
	int flags = O_LARGEFILE | (wait ? 0 : O_NONBLOCK);

	if (!d_is_reg(path->dentry) && (write || !d_is_dir(path->dentry)))
		return -ENXIO;
	return mfs_return_file(write ? dentry_open(path, flags | O_RDWR, current_cred()) :
				       dentry_open_nonotify(path, flags, current_cred()), file);
}

struct deferred_put {
	struct work_struct work;
	struct path path;
};

static void put_after_thaw(struct work_struct *work)
{
	struct deferred_put *put = container_of(work, struct deferred_put, work);

	while (READ_ONCE(put->path.mnt->mnt_sb->s_writers.frozen) != SB_UNFROZEN)
		schedule_timeout_idle(HZ / 10);
	path_put(&put->path);
	kfree(put);
}

/* Evicting an unlinked file waits for a thaw, which would delay all releases of the client. */
static void defer_eviction(struct file *file)
{
	struct inode *inode = file_inode(file);
	struct deferred_put *put;

	if (inode->i_nlink || READ_ONCE(inode->i_sb->s_writers.frozen) == SB_UNFROZEN)
		return;
	put = kmalloc_obj(*put);
	if (!put)
		return;
	put->path = file->f_path;
	path_get(&put->path);
	INIT_WORK(&put->work, put_after_thaw);
	queue_work(system_dfl_wq, &put->work);
}

/* Closes synchronously: a deferred close would cause ETXTBSY or EBUSY for the next user. */
void mfs_vfs_close(struct file *file)
{
	defer_eviction(file);
	mfs_drop_locks(file);
	if (file->f_flags & __FMODE_EXEC)
		exe_file_allow_write_access(file);
	__fput_sync(file);
}

const struct path *mfs_vfs_path(struct file *file)
{
	return &file->f_path;
}

bool mfs_vfs_permits(struct file *file, bool write)
{
	return file->f_mode & (write ? FMODE_WRITE : FMODE_READ);
}

bool mfs_vfs_is_executed(struct file *file)
{
	return file->f_flags & __FMODE_EXEC;
}

struct page_reader {
	struct page **pages;
	size_t done;
	size_t len;
};

/* Takes references to page cache pages. A partial last page is copied and padded with zeros. */
static int keep_pages(struct pipe_inode_info *pipe, struct pipe_buffer *buffer,
		      struct splice_desc *splice)
{
	struct page_reader *reader = splice->u.data;

	for (size_t done = 0; done < splice->len; done += PAGE_SIZE) {
		struct page *page = buffer->page + (buffer->offset + done) / PAGE_SIZE;
		size_t len = min(splice->len - done, PAGE_SIZE);

		if (offset_in_page(buffer->offset | reader->done) || reader->done + len > reader->len)
			return -EIO;
		if (len == PAGE_SIZE) {
			get_page(page);
		} else {
			struct page *copy = alloc_page(GFP_KERNEL | __GFP_ZERO);

			if (!copy)
				return -ENOMEM;
			memcpy_page(copy, 0, page, 0, len);
			page = copy;
		}
		reader->pages[reader->done / PAGE_SIZE] = page;
		reader->done += len;
	}
	return splice->len;
}

static int keep_part(struct pipe_inode_info *pipe, struct splice_desc *splice)
{
	return __splice_from_pipe(pipe, splice, keep_pages);
}

/* Returns the number of bytes read, and stores one reference for each page of them in @pages. */
long mfs_vfs_read_pages(struct file *file, s64 pos, size_t len, struct page **pages)
{
	struct page_reader reader = { .pages = pages, .len = len };
	struct splice_desc splice = { .total_len = len, .pos = pos, .u.data = &reader };
	long result = offset_in_page(pos) ? -EINVAL : rw_verify_area(READ, file, &pos, len);

	result = result ?: splice_direct_to_actor(file, &splice, keep_part);
	return reader.done ?: result;
}

long mfs_vfs_read(struct file *file, s64 pos, struct kvec buffer)
{
	struct iov_iter iter;

	iov_iter_kvec(&iter, ITER_DEST, &buffer, 1, buffer.iov_len);
	return vfs_iter_read(file, &iter, &pos, 0);
}

static long write_iter(struct file *file, s64 *pos, struct iov_iter *iter, u32 flags)
{
	if (IS_APPEND(file_inode(file)) && !(flags & RWF_APPEND))
		return -EPERM;
	return vfs_iter_write(file, iter, pos, flags & (RWF_APPEND | RWF_DSYNC | RWF_SYNC));
}

long mfs_vfs_write(struct file *file, s64 *pos, struct kvec data, u32 flags)
{
	struct iov_iter iter;

	iov_iter_kvec(&iter, ITER_SOURCE, &data, 1, data.iov_len);
	return write_iter(file, pos, &iter, flags);
}

/* Reads or writes at most @len bytes for a guest that runs on this node. */
long mfs_vfs_transfer(struct file *file, s64 *pos, const struct mfs_buffers *buffers, size_t len,
		      u32 flags)
{
	struct iov_iter iter = buffers->iter;

	iov_iter_truncate(&iter, len);
	return iov_iter_rw(&iter) == WRITE ? write_iter(file, pos, &iter, flags) :
					     vfs_iter_read(file, &iter, pos, 0);
}

/* DIRECTORY in openmosix/omfs/server/orphans.rs. */
#define MFS_ORPHANS_NAME	".mfs-orphans"

struct listing {
	struct dir_context context;
	struct kvec buffer;
	size_t used;
	bool is_top;
};

static bool add_entry(struct dir_context *context, const char *name, int len, loff_t pos, u64 ino,
		      unsigned int type)
{
	struct listing *listing = container_of(context, struct listing, context);
	struct mfs_entry entry = { .ino = ino, .pos = pos, .type = type & S_DT_MASK, .len = len };
	void *to = listing->buffer.iov_base + listing->used;
	size_t size = sizeof(entry) + ALIGN(len, 8);

	/* Archivers would fail on it, as the top of a mount may be a user's home. */
	if (listing->is_top && len == strlen(MFS_ORPHANS_NAME) && !memcmp(name, MFS_ORPHANS_NAME, len))
		return true;
	if (listing->buffer.iov_len - listing->used < size)
		return false;
	memcpy(to, &entry, sizeof(entry));
	memcpy_and_pad(to + sizeof(entry), ALIGN(len, 8), name, len, 0);
	listing->used += size;
	return true;
}

long mfs_vfs_readdir(struct file *file, s64 *pos, struct kvec buffer)
{
	struct listing listing = {
		.context.actor = add_entry,
		.buffer = buffer,
		.is_top = mfs_is_volume(&file->f_path),
	};
	long error;

	/* The handle is shared. A local client holds the f_pos_lock of its own file. */
	mutex_lock_nested(&file->f_pos_lock, SINGLE_DEPTH_NESTING);
	error = min(vfs_llseek(file, *pos, SEEK_SET), 0) ?: iterate_dir(file, &listing.context);
	*pos = file->f_pos;
	mutex_unlock(&file->f_pos_lock);
	return error ?: listing.used;
}

long mfs_vfs_ftruncate(struct file *file, s64 size)
{
	return do_ftruncate(file, size, FTRUNCATE_LFS);
}

long mfs_vfs_fallocate(struct file *file, u32 mode, s64 pos, s64 len)
{
	return vfs_fallocate(file, mode, pos, len);
}

/* Lets the disk work while the next part of a stream is still on the network. */
void mfs_vfs_start_writeback(struct file *file, s64 pos, size_t len)
{
	filemap_flush_range(file->f_mapping, pos, pos + len - 1);
}

/* While times are delegated to the holder of a write lease, writes do not update them. */
void mfs_vfs_delegate_times(struct file *file, bool delegated)
{
	guard(spinlock)(&file->f_lock);
	if (delegated)
		file->f_mode |= FMODE_NOCMTIME;
	else
		file->f_mode &= ~FMODE_NOCMTIME;
}

/* Stores delegated times. Does not wait for a frozen file system, which would delay recalls. */
void mfs_vfs_set_times(struct file *file, const struct mfs_times *times)
{
	struct inode *inode = file_inode(file);
	struct mfs_times old = { inode_get_atime(inode), inode_get_mtime(inode), inode_get_ctime(inode) };
	struct iattr attr = {
		.ia_valid = ATTR_ATIME | ATTR_ATIME_SET | ATTR_MTIME | ATTR_MTIME_SET | ATTR_CTIME |
			    ATTR_CTIME_SET | ATTR_FORCE | ATTR_DELEG,
		.ia_atime = times->atime,
		.ia_mtime = times->mtime,
		.ia_ctime = times->ctime,
	};

	if (!(file->f_mode & FMODE_WRITER) || !memcmp(&old, times, sizeof(old)) ||
	    !sb_start_write_trylock(inode->i_sb))
		return;
	inode_lock(inode);
	notify_change(file_mnt_idmap(file), file->f_path.dentry, &attr, NULL);
	inode_unlock(inode);
	sb_end_write(inode->i_sb);
}

/*
 * Writes cached data completely, so that the client learns the cause of a short write.
 *
 * The client recognises the file by its modification time, so a failure keeps the old one. Btrfs
 * sets a time even then, which a concurrent writeback must not take for the old one.
 */
long mfs_vfs_write_back(struct file *file, s64 pos, struct kvec data, const struct mfs_times *times)
{
	struct mfs_times after_failure = *times;
	long done = mutex_lock_killable(&file->f_pos_lock);

	if (done)
		return done;
	mfs_vfs_mtime(&file->f_path, &after_failure.mtime);
	while (data.iov_len && (done = mfs_vfs_write(file, &pos, data, 0)) > 0) {
		data.iov_base += done;
		data.iov_len -= done;
	}
	mfs_vfs_set_times(file, data.iov_len ? &after_failure : times);
	mutex_unlock(&file->f_pos_lock);
	return data.iov_len ? done ?: -EIO : 0;
}

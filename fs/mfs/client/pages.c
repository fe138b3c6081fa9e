// SPDX-License-Identifier: GPL-2.0-only
/*
 * The page cache of files of other nodes.
 *
 * A folio is filled only if the lease was usable or pinned while the folio was locked. Returning
 * the lease locks every folio afterwards, and removes it unless the server watches the file. No
 * folio is used without a lease.
 *
 * Dirty data is always held by an open file or by a worker with a reference to the inode. It stays
 * under writeback until the server has acknowledged it or its loss has been reported.
 */
#include <linux/backing-dev.h>
#include <linux/cred.h>
#include <linux/iomap.h>
#include <linux/pagemap.h>
#include <linux/sched/mm.h>
#include <linux/slab.h>
#include <linux/writeback.h>

#include "../server/server.h"
#include "batch.h"
#include "mfs.h"

static struct batch *new_batch(struct inode *inode, u64 lease, loff_t pos, work_func_t work, gfp_t gfp)
{
	struct batch *batch = kmalloc_obj(*batch, gfp);

	if (!batch)
		return NULL;
	INIT_WORK(&batch->work, work);
	batch->inode = inode;
	batch->grabbed = mfs_grab_inode(inode);
	batch->lease = lease;
	batch->pos = pos;
	batch->size = 0;
	batch->count = 0;
	return batch;
}

static void free_batch(struct batch *batch)
{
	if (batch->grabbed)
		mfs_put_inode(batch->inode);
	kfree(batch);
}

static void add(struct batch *batch, struct folio *folio, size_t offset, size_t len)
{
	batch->parts[batch->count++] = (struct kvec){ folio_address(folio) + offset, len };
	batch->size += len;
}

/* Reads a range under a lease, and zeroes what lies beyond the end of the server's file. */
static int fill(struct inode *inode, u64 lease, loff_t pos, const struct kvec *parts,
		unsigned int count, size_t size)
{
	struct mfs_call call = {
		.request = { .code = MFS_READ, .options = MFS_UNDER_LEASE, .handle = lease, .pos = pos },
		.parts = parts,
		.count = count,
		.room = size,
	};
	unsigned int attempts = 3;
	long got;

	/* A short read before the end is an error, unless writeback has just extended the file. */
	do {
		got = mfs_do(inode, &call);
		if (got == -ENOLINK)
			mfs_return_lease(inode, lease);
		if (got < 0)
			return got;
	} while (got < size && pos + got < call.reply.target.attr.size && --attempts);
	if (!attempts)
		return -EIO;
	for (unsigned int i = 0; i < count; i++) {
		size_t here = min_t(size_t, got, parts[i].iov_len);

		memset(parts[i].iov_base + here, 0, parts[i].iov_len - here);
		got -= here;
	}
	return 0;
}

static void read_batch(struct work_struct *work)
{
	struct batch *batch = container_of(work, struct batch, work);
	int error = fill(batch->inode, batch->lease, batch->pos, batch->parts, batch->count, batch->size);

	for (unsigned int i = 0; i < batch->count; i++)
		folio_end_read(virt_to_folio(batch->parts[i].iov_base), !error);
	free_batch(batch);
}

static void readahead(struct readahead_control *control)
{
	struct inode *inode = control->mapping->host;
	struct workqueue_struct *reads = mfs_super(inode->i_sb)->reads;
	u64 lease = mfs_lease(inode, false);
	struct batch *batch = NULL;
	struct folio *folio;

	if (lease)
		mfs_count_traffic(inode, readahead_length(control));
	/* Folios that are skipped here are read on demand. */
	while (lease && (folio = readahead_folio(control))) {
		if (batch && batch->size + folio_size(folio) > MFS_DATA) {
			queue_work(reads, &batch->work);
			batch = NULL;
		}
		batch = batch ?: new_batch(inode, lease, folio_pos(folio), read_batch, GFP_KERNEL);
		if (!batch) {
			folio_unlock(folio);
			return;
		}
		add(batch, folio, 0, folio_size(folio));
	}
	if (batch)
		queue_work(reads, &batch->work);
}

static int begin(struct inode *inode, loff_t pos, loff_t len, unsigned int flags, struct iomap *map,
		 struct iomap *source)
{
	map->type = IOMAP_MAPPED;
	map->offset = pos;
	map->length = len;
	return 0;
}

static DEFINE_IOMAP_ITER_NEXT(next, begin);
static const struct iomap_ops map_operations = { .iomap_next = next };

/* Reads a part of a locked folio. The iterator's private data is the lease. */
static int read_part(const struct iomap_iter *iter, struct folio *folio, loff_t pos, size_t len)
{
	struct kvec part = { folio_address(folio) + offset_in_folio(folio, pos), len };

	return fill(iter->inode, (u64)iter->private, pos, &part, 1, len);
}

/* A folio stays locked while it is read from a silent server, so wait for it killably. */
static struct folio *get_folio(struct iomap_iter *iter, loff_t pos, unsigned int len)
{
	struct address_space *mapping = iter->inode->i_mapping;
	struct folio *folio = filemap_get_folio(mapping, pos >> PAGE_SHIFT);
	int error = 0;

	if (!IS_ERR(folio)) {
		error = folio_lock_killable(folio);
		if (!error && folio->mapping == mapping)
			return folio;
		if (!error)
			folio_unlock(folio);
		folio_put(folio);
	}
	return error ? ERR_PTR(error) : iomap_get_folio(iter, pos, len);
}

static const struct iomap_write_ops write_operations = {
	.get_folio = get_folio,
	.read_folio_range = read_part,
};

static int read_range(const struct iomap_iter *iter, struct iomap_read_folio_ctx *context, size_t len)
{
	struct folio *folio = context->cur_folio;
	int error = read_part(iter, folio, iter->pos, len);

	if (!error)
		iomap_finish_folio_read(folio, offset_in_folio(folio, iter->pos), len, 0);
	return error;
}

static const struct iomap_read_ops read_operations = { .read_folio_range = read_range };

static int read_folio(struct file *file, struct folio *folio)
{
	struct iomap_read_folio_ctx context = { .cur_folio = folio, .ops = &read_operations };
	u64 lease = mfs_lease(folio->mapping->host, false);

	if (!lease) {
		folio_unlock(folio);
		return -ENOLINK;
	}
	iomap_read_folio(&map_operations, &context, (void *)lease);
	return 0;
}

/* Reports dirty data that the server will never have, and drops the cache that still shows it. */
static void report_loss(struct batch *batch, long error)
{
	struct inode *inode = batch->inode;

	pr_warn_ratelimited("mfs: lost %zu bytes written to inode %llu of node %u: %s (%pe)\n",
			    batch->size, mfs_inode(inode)->attr.ino, mfs_super(inode->i_sb)->node,
			    error == -ENOLINK ? "another program has changed the file" : "writeback failed",
			    ERR_PTR(error));
	if (error == -ENOLINK)
		error = -EIO;
	/* A program can recover from a full disk, but a mapping has no way to return the error. */
	mfs_note_loss(inode, error, !mfs_lacks_space(error) || mapping_writably_mapped(inode->i_mapping));
	mapping_set_error(inode->i_mapping, error);
	mfs_return_lease(inode, batch->lease);
}

/* Runs in a worker, or in the task that waits for the data. */
static void write_batch(struct work_struct *work)
{
	struct batch *batch = container_of(work, struct batch, work);
	struct inode *inode = batch->inode;
	struct mfs_call call = {
		.request = {
			.code = MFS_WRITE,
			.options = MFS_UNDER_LEASE,
			.handle = batch->lease,
			.pos = batch->pos,
		},
		.parts = batch->parts,
		.count = batch->count,
		.size = batch->size,
	};
	unsigned int flags = memalloc_nofs_save();
	long done;

	scoped_guard(spinlock, &inode->i_lock) {
		mfs_get_times(inode, &call.request.times);
		call.cred = get_cred(mfs_inode(inode)->writer);
		/* The file ceases to grow at the first refusal. */
		call.request.pos2 = mfs_inode(inode)->refusal ? i_size_read(inode) : 0;
	}
	while ((done = mfs_do(inode, &call)) == -ENOMEM)
		schedule_timeout_killable(HZ / 10);
	put_cred(call.cred);
	memalloc_nofs_restore(flags);
	if (done == -EINTR && current_work() != work) {
		mfs_submit_batch(batch);
		return;
	}
	if (done == -EINPROGRESS) {
		mfs_postpone_batch(batch, call.reply.result, current_work() == work);
		return;
	}
	if (done != batch->size)
		report_loss(batch, done < 0 ? done : -EIO);
	WRITE_ONCE(mfs_inode(inode)->refused_at, 0);
	if (current_work() == work)
		mfs_submit_next(inode);
	for (unsigned int i = 0; i < batch->count; i++)
		iomap_finish_folio_write(inode, virt_to_folio(batch->parts[i].iov_base),
					 round_up(batch->parts[i].iov_len, i_blocksize(inode)));
	mfs_wake_writers(inode);
	free_batch(batch);
}

static ssize_t write_range(struct iomap_writepage_ctx *context, struct folio *folio, u64 pos,
			   unsigned int len, u64 end)
{
	struct batch *batch = context->wb_ctx;

	if (batch && (batch->pos + batch->size != pos || batch->size + len > MFS_DATA ||
		      batch->count == MAX_FOLIOS)) {
		mfs_submit_batch(batch);
		batch = NULL;
	}
	batch = batch ?: new_batch(context->inode, mfs_writeback_lease(context->inode), pos,
				   write_batch, GFP_NOFS | __GFP_NOFAIL);
	add(batch, folio, offset_in_folio(folio, pos), min_t(u64, len, end - pos));
	context->wb_ctx = batch;
	return len;
}

/* The caller of iomap_writepages() submits the last batch. */
static int keep_last(struct iomap_writepage_ctx *context, int error)
{
	return error;
}

static const struct iomap_writeback_ops writeback_operations = {
	.writeback_range = write_range,
	.writeback_submit = keep_last,
};

/* With @direct, the caller sends the last batch itself, which saves two context switches. */
static int start_writeback(struct inode *inode, struct writeback_control *control, bool direct)
{
	struct iomap_writepage_ctx context = {
		.inode = inode,
		.wbc = control,
		.iomap.type = IOMAP_MAPPED,
		.ops = &writeback_operations,
	};
	int error = iomap_writepages(&context);
	struct batch *last = context.wb_ctx;

	/* iomap itself ends the writeback of a folio that has no dirty blocks. */
	mfs_wake_writers(inode);
	if (last && direct)
		write_batch(&last->work);
	else if (last)
		mfs_submit_batch(last);
	return error;
}

static int writepages(struct address_space *mapping, struct writeback_control *control)
{
	return start_writeback(mapping->host, control, false);
}

const struct address_space_operations mfs_address_space_operations = {
	.read_folio = read_folio,
	.readahead = readahead,
	.writepages = writepages,
	.dirty_folio = iomap_dirty_folio,
	.release_folio = iomap_release_folio,
	.invalidate_folio = iomap_invalidate_folio,
	.is_partially_uptodate = iomap_is_partially_uptodate,
	.migrate_folio = filemap_migrate_folio,
};

/* A mapping may have stored bytes beyond the end of the file. They must not appear in a hole. */
static int zero_tail(struct inode *inode, loff_t end)
{
	loff_t size = i_size_read(inode);
	struct folio *folio;
	int error;

	if (end <= size)
		return 0;
	folio = filemap_get_folio(inode->i_mapping, size >> PAGE_SHIFT);
	if (IS_ERR(folio))
		return 0;
	error = folio_lock_killable(folio);
	if (!error) {
		if (folio->mapping == inode->i_mapping && folio_test_dirty(folio))
			folio_zero_segment(folio, offset_in_folio(folio, size),
					   min_t(loff_t, end - folio_pos(folio), folio_size(folio)));
		folio_unlock(folio);
	}
	folio_put(folio);
	return error;
}

/**
 * mfs_write_cached - write into the cache under i_rwsem and a pinned @lease
 *
 * Page faults are disabled, because a fault on the source may need a lease itself.
 */
ssize_t mfs_write_cached(struct kiocb *iocb, struct iov_iter *from, u64 lease)
{
	struct inode *inode = file_inode(iocb->ki_filp);
	loff_t pos = iocb->ki_pos;
	ssize_t done = zero_tail(inode, pos);

	if (done)
		return done;
	mfs_write_for(inode, iocb->ki_filp);
	if (iocb->ki_flags & IOCB_APPEND)
		WRITE_ONCE(mfs_inode(inode)->appended, true);
	pagefault_disable();
	done = iomap_file_buffered_write(iocb, from, &map_operations, &write_operations, (void *)lease);
	pagefault_enable();
	if (done > 0 && pos / BEHIND != (pos + done) / BEHIND)
		filemap_flush_range(inode->i_mapping, round_down(pos, BEHIND),
				    round_down(pos + done, BEHIND) - 1);
	return done;
}

/* Returns whether the cache has taken an append since the previous call. */
bool mfs_take_appends(struct inode *inode)
{
	return xchg(&mfs_inode(inode)->appended, false);
}

static int wait_written(struct inode *inode, loff_t start, loff_t end, s64 since)
{
	pgoff_t index = start >> PAGE_SHIFT;
	struct folio_batch batch;
	int error = 0;

	folio_batch_init(&batch);
	while (!error && filemap_get_folios_tag(inode->i_mapping, &index, end >> PAGE_SHIFT,
						PAGECACHE_TAG_WRITEBACK, &batch)) {
		for (unsigned int i = 0; !error && i < folio_batch_count(&batch); i++)
			error = mfs_wait_for_folio(batch.folios[i], inode, since);
		folio_batch_release(&batch);
	}
	return error;
}

/**
 * mfs_write_back_since - a killable filemap_write_and_wait_range()
 *
 * WB_SYNC_NONE skips folios under writeback. After the first wait, any such writeback has started
 * later than this call and includes the caller's data.
 *
 * Return: 0, %-EINTR if the task is dying, or the server's error if it has refused data of the file
 * since mfs_refusals had the value @since. The errors of lost data are left in the mapping.
 */
int mfs_write_back_since(struct inode *inode, loff_t start, loff_t end, s64 since)
{
	struct writeback_control control = {
		.sync_mode = WB_SYNC_NONE,
		.tagged_writepages = true,
		.nr_to_write = LONG_MAX,
		.range_start = start,
		.range_end = end,
	};

	if (!mfs_is_dirty(inode))
		return 0;
	if (current->flags & PF_EXITING)
		return -EINTR;
	return wait_written(inode, start, end, since) ?: start_writeback(inode, &control, true) ?:
	       wait_written(inode, start, end, since);
}

int mfs_write_back(struct inode *inode, loff_t start, loff_t end)
{
	return mfs_write_back_since(inode, start, end, atomic64_read(&mfs_refusals));
}

void mfs_flush_work(struct work_struct *work)
{
	struct inode *inode = &container_of(work, struct mfs_inode, flush)->inode;

	/* The reference has to last until all dirty folios are in batches. */
	while (mfs_lacks_space(mfs_write_back(inode, 0, LLONG_MAX)) &&
	       mapping_tagged(inode->i_mapping, PAGECACHE_TAG_DIRTY))
		;
	mfs_put_inode(inode);
}

/** mfs_write_back_detached - have a worker write the file back, and keep the inode until then */
void mfs_write_back_detached(struct inode *inode)
{
	if (mfs_grab_inode(inode) && !queue_work(system_dfl_wq, &mfs_inode(inode)->flush))
		mfs_put_inode(inode);
}

/** mfs_wait_unlocked - wait killably for reads in progress */
int mfs_wait_unlocked(struct address_space *mapping)
{
	struct folio_batch batch;
	pgoff_t index = 0;
	int error = 0;

	folio_batch_init(&batch);
	while (!error && filemap_get_folios(mapping, &index, ULONG_MAX, &batch)) {
		for (unsigned int i = 0; !error && i < folio_batch_count(&batch); i++)
			error = folio_wait_locked_killable(batch.folios[i]);
		folio_batch_release(&batch);
		cond_resched();
	}
	return error;
}

/*
 * Prepares a large open file to keep its pages after its stopped lease, and returns 1 if it may. A
 * fault could map a page after the check of its lease, so a mapped file may not.
 */
long mfs_retain_pages(struct inode *inode)
{
	struct address_space *mapping = inode->i_mapping;

	if (mapping->nrpages < MAX_FOLIOS || !mfs_is_open(inode) || mapping_mapped(mapping))
		return 0;
	mfs_forget_xattrs(inode);
	mfs_break_user_leases(inode, false);
	mfs_unmap(inode);
	return mfs_wait_unlocked(mapping) ?: mfs_write_back(inode, 0, LLONG_MAX) ?:
	       !mfs_is_dirty(inode) && !mfs_has_pinned_pages(mapping);
}

/* The lease has been stopped, so no folio is filled or dirtied any more. */
long mfs_invalidate(struct inode *inode)
{
	struct address_space *mapping = inode->i_mapping;
	int error;

	mfs_forget_xattrs(inode);
	if (S_ISDIR(inode->i_mode)) {
		mfs_forget_listing(inode);
		return 0;
	}
	mfs_break_user_leases(inode, false);
	for (;;) {
		error = mfs_wait_unlocked(mapping);
		mfs_unmap(inode);
		/* Direct I/O into a mapping dirties its pages when it completes. */
		if (!error && !(mapping_writably_mapped(mapping) && mfs_has_pinned_pages(mapping))) {
			error = mfs_write_back(inode, 0, LLONG_MAX);
			if (!error && !invalidate_inode_pages2(mapping))
				return 0;
		}
		if (error || fatal_signal_pending(current))
			return error ?: -EINTR;
		schedule_timeout_killable(1);
	}
}

/* Each file system has its own queues, so that a silent or frozen one does not stall the others. */
int mfs_start_pages(struct mfs_super *super)
{
	super->reads = alloc_workqueue("mfs_read", WQ_UNBOUND, MAX_BATCHES);
	super->writes = alloc_workqueue("mfs_write", WQ_MEM_RECLAIM | WQ_UNBOUND, MAX_BATCHES);
	return super->reads && super->writes ? 0 : -ENOMEM;
}

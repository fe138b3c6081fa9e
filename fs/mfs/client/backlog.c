// SPDX-License-Identifier: GPL-2.0-only
/*
 * The order of writeback.
 *
 * A file has at most MAX_BATCHES in the queue of its file system, so files take turns: one that is
 * recalled or synced does not wait for all of a large copy. Its other batches form its backlog.
 *
 * A batch that waits for space on the server returns to the backlog, so that it occupies no worker.
 * The file then sends one batch at a time.
 */
#include <linux/wait_bit.h>

#include "batch.h"

/* A writer waits while this much of its file's writeback has not been sent. A recall waits for it. */
#define MAX_BACKLOG	(4 * BEHIND)

/* The pause before a refused batch is sent again. */
#define RETRY_DELAY	HZ

/* Counts the refusals of all files, so that a sync waits for one round of attempts only. */
atomic64_t mfs_refusals;

/** mfs_submit_batch - have a worker write @batch back */
void mfs_submit_batch(struct batch *batch)
{
	struct mfs_inode *mfs = mfs_inode(batch->inode);

	guard(spinlock)(&batch->inode->i_lock);
	if (mfs->batches < (mfs->refusal ? 1 : MAX_BATCHES)) {
		mfs->batches++;
		queue_work(mfs_super(batch->inode->i_sb)->writes, &batch->work);
	} else {
		list_add_tail(&batch->link, &mfs->backlog);
		WRITE_ONCE(mfs->backlog_size, mfs->backlog_size + batch->size);
	}
}

/** mfs_wake_writers - wake the tasks that wait for the progress of a file's writeback */
void mfs_wake_writers(struct inode *inode)
{
	/* Orders the progress before the check for waiters. */
	smp_mb();
	wake_up_var(&mfs_inode(inode)->backlog);
}

/** mfs_submit_next - pass a place in the queue on to the next batch of its file */
void mfs_submit_next(struct inode *inode)
{
	struct mfs_inode *mfs = mfs_inode(inode);
	struct batch *next;

	guard(spinlock)(&inode->i_lock);
	next = list_first_entry_or_null(&mfs->backlog, struct batch, link);
	if (!next) {
		mfs->batches--;
		WRITE_ONCE(mfs->refusal, 0);
		return;
	}
	list_del(&next->link);
	WRITE_ONCE(mfs->backlog_size, mfs->backlog_size - next->size);
	queue_work(mfs_super(inode->i_sb)->writes, &next->work);
}

void mfs_retry_work(struct work_struct *work)
{
	mfs_submit_next(&container_of(work, struct mfs_inode, retry.work)->inode);
}

/**
 * mfs_postpone_batch - let a batch wait for space
 * @batch: its folios stay under writeback
 * @refusal: the server's error
 * @was_queued: the batch has a place in the queue
 */
void mfs_postpone_batch(struct batch *batch, int refusal, bool was_queued)
{
	struct inode *inode = batch->inode;
	struct mfs_inode *mfs = mfs_inode(inode);

	guard(spinlock)(&inode->i_lock);
	list_add(&batch->link, &mfs->backlog);
	WRITE_ONCE(mfs->backlog_size, mfs->backlog_size + batch->size);
	WRITE_ONCE(mfs->refusal, refusal);
	WRITE_ONCE(mfs->refused_at, atomic64_inc_return(&mfs_refusals));
	mfs->batches -= was_queued;
	/* The retry takes the file's only place. */
	if (!mfs->batches) {
		mfs->batches = 1;
		queue_delayed_work(mfs_super(inode->i_sb)->writes, &mfs->retry, RETRY_DELAY);
	}
	mfs_wake_writers(inode);
}

/** mfs_limit_backlog - wait killably while too much of a file's writeback is unsent */
int mfs_limit_backlog(struct inode *inode)
{
	struct mfs_inode *mfs = mfs_inode(inode);

	return wait_var_event_killable(&mfs->backlog, READ_ONCE(mfs->backlog_size) <= MAX_BACKLOG ||
				       READ_ONCE(mfs->refusal)) ?: READ_ONCE(mfs->refusal);
}

/**
 * mfs_wait_for_folio - wait killably for the writeback of a folio
 * @folio: the folio of @inode
 * @inode: the file
 * @since: the value of mfs_refusals when the caller began
 *
 * Return: 0, %-EINTR, or the error with which the server has refused a batch since.
 */
int mfs_wait_for_folio(struct folio *folio, struct inode *inode, s64 since)
{
	struct mfs_inode *mfs = mfs_inode(inode);
	int refusal = 0;

	/*
	 * A program that closes many files must not wait for the pause of each. The workers repeat
	 * their writeback until it succeeds, and have no other pause.
	 */
	if (!(current->flags & PF_KTHREAD) && READ_ONCE(mfs->refused_at) <= since &&
	    cancel_delayed_work(&mfs->retry))
		queue_delayed_work(mfs_super(inode->i_sb)->writes, &mfs->retry, 0);
	if (wait_var_event_killable(&mfs->backlog, !folio_test_writeback(folio) ||
				    (READ_ONCE(mfs->refused_at) > since &&
				     (refusal = READ_ONCE(mfs->refusal)))))
		return -EINTR;
	return refusal;
}

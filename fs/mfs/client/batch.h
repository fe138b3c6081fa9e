/* SPDX-License-Identifier: GPL-2.0-only */
/* The unit of readahead and writeback. */
#ifndef _MFS_CLIENT_BATCH_H
#define _MFS_CLIENT_BATCH_H

#include "mfs.h"

/* A growing file is written back in pieces of this size while the program continues. */
#define BEHIND		(4 * MFS_DATA)

#define MAX_FOLIOS	(MFS_DATA / PAGE_SIZE)

/* Batches in flight in each direction. Each needs a lane, and only IDLE_LANES are reused. */
#define MAX_BATCHES	8

/**
 * struct batch - a contiguous range that travels in one operation
 * @work: performs the operation
 * @link: in the backlog of @inode
 * @inode: the file
 * @grabbed: the batch holds a reference to @inode, so that eviction does not wait for the network
 * @lease: the lease under which it travels
 * @pos: its offset
 * @size: its length
 * @count: the number of its folios, each locked or under writeback
 * @parts: the bytes of each folio
 */
struct batch {
	struct work_struct work;
	struct list_head link;
	struct inode *inode;
	bool grabbed;
	u64 lease;
	loff_t pos;
	size_t size;
	unsigned int count;
	struct kvec parts[MAX_FOLIOS];
};

/* backlog.c */
void mfs_submit_batch(struct batch *batch);
void mfs_submit_next(struct inode *inode);
void mfs_wake_writers(struct inode *inode);
void mfs_postpone_batch(struct batch *batch, int refusal, bool was_queued);
int mfs_wait_for_folio(struct folio *folio, struct inode *inode, s64 since);

#endif

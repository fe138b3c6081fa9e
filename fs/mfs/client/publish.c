// SPDX-License-Identifier: GPL-2.0-only
/*
 * Sends the data that a lock protects to the server before the lock is released.
 *
 * Leases alone would lose that data with its node, while the next holder builds on the rest. A lock
 * on one file often protects others, so this covers all files that the process has open there. The
 * locked file comes last, because it may be their index, as in SQLite's WAL mode.
 *
 * fs/mfs/server/publish.c does the same for the programs of the server.
 */
#include <linux/filelock.h>
#include <linux/pagemap.h>
#include <linux/sched/signal.h>

#include "../server/server.h"
#include "mfs.h"

static bool is_sibling(struct file *file, struct inode *locked)
{
	return file->f_op == &mfs_file_operations && file_inode(file) != locked &&
	       mfs_super(file_inode(file)->i_sb)->server == mfs_super(locked->i_sb)->server;
}

static bool is_dirty_sibling(struct file *file, struct inode *locked)
{
	return is_sibling(file, locked) && mfs_is_dirty(file_inode(file));
}

static void write_back(struct file *file)
{
	mfs_write_back(file_inode(file), 0, LLONG_MAX);
}

static void sync_data(struct file *file)
{
	mfs_sync_range(file, 0, LLONG_MAX, true);
}

/*
 * A mapping on a hard mount outlasts a crash of the server. If several nodes write the file, no log
 * has all its changes, so the disk needs them.
 */
static noinline bool needs_sync(struct file *file)
{
	struct mfs_call call = { .request.code = MFS_EXCLUSIVE };

	return mfs_do_file(file, &call) == -EAGAIN && call.reply.pos;
}

/** mfs_publish - precedes an unlock or a shared lock; errors stay pending for write() and fsync() */
void mfs_publish(struct file *file)
{
	struct inode *inode = file_inode(file);
	struct mfs_inode *mfs = mfs_inode(inode);
	int stores = atomic_read(&mfs->stores);

	if (current->flags & (PF_EXITING | PF_KTHREAD) || mfs_super(inode->i_sb)->local)
		return;
	mfs_for_each_writable(inode, is_dirty_sibling, write_back);
	/* This write-protects the mapping, so each store that the syncs may miss is counted. */
	write_back(file);
	if (stores != READ_ONCE(mfs->published) && needs_sync(file)) {
		mfs_for_each_writable(inode, is_sibling, sync_data);
		if (mfs_sync_range(file, 0, LLONG_MAX, true))
			return;
		WRITE_ONCE(mfs->synced, stores);
	}
	if (!fatal_signal_pending(current))
		WRITE_ONCE(mfs->published, stores);
}

/* Is the file shared memory under locks, with stores that mfs_publish() has not synced? */
bool mfs_has_unsynced_stores(struct inode *inode)
{
	struct mfs_inode *mfs = mfs_inode(inode);

	return mapping_writably_mapped(inode->i_mapping) && locks_inode_context(inode) &&
	       atomic_read(&mfs->stores) != READ_ONCE(mfs->synced);
}

/** mfs_real_file - get the underlying file if @file is one of this node below /mfs, or else @file */
struct file *mfs_real_file(struct file *file)
{
	return file->f_op == &mfs_file_operations ? mfs_file(file)->local ?: file : file;
}

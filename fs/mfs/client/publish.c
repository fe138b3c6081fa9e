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

/** mfs_publish - precedes an unlock or a downgrade; errors stay pending for write() and fsync() */
void mfs_publish(struct file *file)
{
	struct inode *inode = file_inode(file);
	struct mfs_super *super = mfs_super(inode->i_sb);
	struct mfs_inode *mfs = mfs_inode(inode);
	int stores = atomic_read(&mfs->stores);

	if (current->flags & (PF_EXITING | PF_KTHREAD) || super->local)
		return;
	/*
	 * A mapping on a hard mount outlasts a crash of the server. If another node shares it, no log has
	 * all its changes, so the disk needs them.
	 */
	if (super->hard && stores != READ_ONCE(mfs->published) &&
	    mfs_check_exclusive(file, false) == -EAGAIN) {
		mfs_for_each_writable(inode, is_sibling, sync_data);
		sync_data(file);
	} else {
		mfs_for_each_writable(inode, is_dirty_sibling, write_back);
		write_back(file);
	}
	if (!fatal_signal_pending(current))
		WRITE_ONCE(mfs->published, stores);
}

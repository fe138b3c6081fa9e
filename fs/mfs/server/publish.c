// SPDX-License-Identifier: GPL-2.0-only
/*
 * Brings the data that a lock protects to the disk, if a local program shares a mapping with a client.
 *
 * Programs assume that shared memory lasts as long as its users, and do not sync it. A hard client
 * outlasts a crash of this node, and would continue with older content: SQLite would overwrite
 * transactions that its WAL index has forgotten.
 */
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/filelock.h>
#include <linux/pagemap.h>

#include "server.h"

struct file_search {
	struct inode *locked;
	bool (*test)(struct file *file, struct inode *locked);
	struct file **found;
};

/* Returns the descriptor at which the search continues after a match, or 0. */
static int match_file(const void *data, struct file *file, unsigned int fd)
{
	const struct file_search *search = data;

	file = mfs_real_file(file);
	if (!(file->f_mode & FMODE_WRITE) || !search->test(file, search->locked))
		return 0;
	*search->found = get_file(file);
	return fd + 1;
}

/**
 * mfs_for_each_writable - visit the files that the current process has open for writing
 * @locked: passed to @test
 * @test: selects the files; must not sleep
 * @work: called for each of them
 */
void mfs_for_each_writable(struct inode *locked, bool (*test)(struct file *, struct inode *),
			   void (*work)(struct file *))
{
	struct file *file;
	struct file_search search = { locked, test, &file };

	for (int fd = 0; (fd = iterate_fd(current->files, fd, match_file, &search));) {
		work(file);
		fput(file);
	}
}

static bool is_sibling(struct file *file, struct inode *locked)
{
	struct inode *inode = file_inode(file);

	return S_ISREG(inode->i_mode) && inode->i_sb == locked->i_sb && inode != locked;
}

bool mfs_has_dirty_pages(struct file *file)
{
	return mapping_tagged(file->f_mapping, PAGECACHE_TAG_DIRTY) ||
	       mapping_tagged(file->f_mapping, PAGECACHE_TAG_WRITEBACK);
}

static bool is_dirty_sibling(struct file *file, struct inode *locked)
{
	return is_sibling(file, locked) && mfs_has_dirty_pages(file);
}

/** mfs_sync_quietly - sync @file without a recall, and leave an error pending for its program */
void mfs_sync_quietly(struct file *file, bool datasync)
{
	errseq_t since = READ_ONCE(file->f_wb_err);

	if (file->f_op->fsync && file->f_op->fsync(file, 0, LLONG_MAX, datasync)) {
		guard(spinlock)(&file->f_lock);
		file->f_wb_err = since;
	}
}

static void sync_data(struct file *file)
{
	mfs_sync_quietly(file, true);
}

/* Do local programs store to a mapping of the file without syncing it at their unlocks? */
bool mfs_vfs_has_unpublished_mapping(struct inode *inode)
{
	return mapping_writably_mapped(inode->i_mapping) && !mfs_has_client_locks(inode, 0);
}

void openmosix_before_lock(struct inode *inode, const struct file_lock_core *request)
{
	if (request->flc_type == F_WRLCK || request->flc_flags & FL_ACCESS ||
	    current->flags & (PF_EXITING | PF_KTHREAD) || !mapping_writably_mapped(inode->i_mapping))
		return;
	if (!mfs_is_exported(inode->i_sb) || !mfs_has_client_locks(inode, 0) || !mfs_has_hard_clients())
		return;
	if (mfs_has_dirty_pages(request->flc_file)) {
		mfs_for_each_writable(inode, is_sibling, sync_data);
		sync_data(request->flc_file);
	} else {
		/* The disk may have the stores without the data that they refer to. */
		mfs_for_each_writable(inode, is_dirty_sibling, sync_data);
	}
}

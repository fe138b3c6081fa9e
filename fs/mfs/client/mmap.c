// SPDX-License-Identifier: GPL-2.0-only
/*
 * Mappings of files of other nodes.
 *
 * A page is mapped only under a lease, and writable only under a write lease. A fault takes the
 * lease away from all other users, including the programs of the file's own node.
 */
#include <linux/fs.h>
#include <linux/falloc.h>
#include <linux/file.h>
#include <linux/mm.h>
#include <linux/openmosix/watch.h>
#include <linux/pagemap.h>

#include "mfs.h"

/* The number of pages that a fault reads around, however often the file changes hands. */
#define MIN_READAROUND	16U

static u64 usable_lease(struct file *file, bool write)
{
	u64 lease = mfs_lease(file_inode(file), write);

	return mfs_is_intact(file) ? lease : 0;
}

static void log_refusal(struct file *file, long error)
{
	const char *cause = error == -EBUSY ? "I/O on its node does not finish" :
			    error == -ENODEV ? "its node cannot keep a shared mapping coherent" :
			    error == -EIO ? "data or locks were lost, or its node is unreachable" :
			    "its node refuses the access";

	if (error != -EINTR)
		pr_warn_ratelimited("mfs: process %d cannot map inode %llu of node %u: %s (%pe)\n",
				    current->tgid, mfs_inode(file_inode(file))->attr.ino,
				    mfs_super(file_inode(file)->i_sb)->node, cause, ERR_PTR(error));
}

/* Obtains the lease for a fault, if possible without holding the fault's lock. */
static vm_fault_t acquire(struct vm_fault *fault, bool write)
{
	struct file *file = fault->vma->vm_file;
	long result;

	/* Each recall empties the cache, so little is read around in a file that is contended. */
	if (mapping_writably_mapped(file->f_mapping))
		WRITE_ONCE(file->f_ra.ra_pages, max(READ_ONCE(file->f_ra.ra_pages) / 2, MIN_READAROUND));
	if (!fault_flag_allow_retry_first(fault->flags)) {
		result = mfs_acquire_lease(file, write, true);
		if (result >= 0)
			return VM_FAULT_NOPAGE;
		log_refusal(file, result);
		return VM_FAULT_SIGBUS;
	}
	if (!(fault->flags & FAULT_FLAG_RETRY_NOWAIT)) {
		get_file(file);
		release_fault_lock(fault);
		/* The retried fault reports an error. */
		mfs_acquire_lease(file, write, true);
		fput(file);
	}
	return VM_FAULT_RETRY;
}

/* filemap_fault() waits uninterruptibly unless it may retry, so read the folio first. */
static int read_killably(struct vm_fault *fault)
{
	struct file *file = fault->vma->vm_file;
	struct folio *folio;
	int error = 0;

	if (fault->flags & FAULT_FLAG_KILLABLE ||
	    (loff_t)fault->pgoff << PAGE_SHIFT >= i_size_read(file_inode(file)))
		return 0;
	folio = filemap_get_folio(file->f_mapping, fault->pgoff);
	if (IS_ERR(folio))
		folio = read_mapping_folio(file->f_mapping, fault->pgoff, file);
	if (!IS_ERR(folio)) {
		error = folio_wait_locked_killable(folio);
		folio_put(folio);
	}
	return error ?: fatal_signal_pending(current) ? -EINTR : 0;
}

static vm_fault_t fault_page(struct vm_fault *fault)
{
	bool write = fault->flags & FAULT_FLAG_WRITE && fault->vma->vm_flags & VM_SHARED;
	struct inode *inode = file_inode(fault->vma->vm_file);
	u64 lease = usable_lease(fault->vma->vm_file, write);
	vm_fault_t result;

	if (!lease)
		return acquire(fault, write);
	if (!(fault->flags & FAULT_FLAG_RETRY_NOWAIT) && read_killably(fault))
		return VM_FAULT_SIGBUS;
	result = filemap_fault(fault);
	if (result & VM_FAULT_RETRY)
		return result;
	if (lease == mfs_lease(inode, write)) {
		if (!write)
			mfs_fault_done(inode);
		return result;
	}
	/* The lease has ended, so neither the page nor an error is reliable. */
	if (result & VM_FAULT_LOCKED) {
		unlock_page(fault->page);
		put_page(fault->page);
	}
	return VM_FAULT_NOPAGE;
}

static vm_fault_t map_pages(struct vm_fault *fault, pgoff_t from, pgoff_t to)
{
	struct file *file = fault->vma->vm_file;
	vm_fault_t result = usable_lease(file, false) ? filemap_map_pages(fault, from, to) : 0;

	if (result & VM_FAULT_NOPAGE)
		mfs_fault_done(file_inode(file));
	return result;
}

/* Allocates the blocks of a folio in a sparse file, so that a full disk fails the store itself. */
static long reserve_blocks(struct inode *inode, struct folio *folio, u64 lease)
{
	loff_t size = i_size_read(inode), pos = folio_pos(folio);
	struct mfs_call call = {
		.request = {
			.code = MFS_FALLOCATE,
			.options = MFS_UNDER_LEASE,
			.flags = FALLOC_FL_KEEP_SIZE,
			.handle = lease,
			.pos = pos,
			.len = min_t(loff_t, folio_size(folio), size - pos),
		},
	};
	long error;

	/* A folio with data in every page is backed by blocks, or will be by a pending write. */
	for (size_t offset = 0; pos + offset < size && offset < folio_size(folio); offset += PAGE_SIZE) {
		if (mem_is_zero(folio_address(folio) + offset, PAGE_SIZE)) {
			error = mfs_do(inode, &call);
			return error == -EOPNOTSUPP ? 0 : error;
		}
	}
	return 0;
}

static vm_fault_t page_mkwrite(struct vm_fault *fault)
{
	struct folio *folio = page_folio(fault->page);
	struct file *file = fault->vma->vm_file;
	struct inode *inode = file_inode(file);
	u64 lease = mfs_is_intact(file) ? mfs_pin_lease(inode) : 0;
	long error;

	if (!lease) {
		/* The next fault goes through fault_page(), which can drop its lock. */
		unmap_mapping_pages(inode->i_mapping, fault->pgoff, 1, false);
		return VM_FAULT_NOPAGE;
	}
	error = folio_test_dirty(folio) ? 0 : reserve_blocks(inode, folio, lease);
	error = error ?: folio_lock_killable(folio);
	if (!error && (folio_mkwrite_check_truncate(folio, inode) < 0 || !mfs_lease(inode, true))) {
		folio_unlock(folio);
		error = -EAGAIN;
	}
	if (!error) {
		mfs_write_for(inode, file);
		folio_mark_dirty(folio);
		atomic_inc(&mfs_inode(inode)->stores);
		mfs_fault_done(inode);
	} else if (error == -ENOLINK) {
		mfs_return_lease(inode, lease);
		error = -EAGAIN;
	} else if (error != -EAGAIN) {
		log_refusal(file, error);
	}
	mfs_unpin_lease(inode);
	return vmf_fs_error(error);
}

static const struct vm_operations_struct vm_operations = {
	.fault = fault_page,
	.map_pages = map_pages,
	.page_mkwrite = page_mkwrite,
};

int mfs_mmap(struct file *file, struct vm_area_struct *vma)
{
	struct file *local = mfs_file(file)->local;

	if (local) {
		if (!can_mmap_file(local))
			return -ENODEV;
		vma_set_file(vma, local);
		return vfs_mmap(local, vma);
	}
	if (vma->vm_flags & VM_SHARED && mfs_inode(file_inode(file))->attr.flags & MFS_INCOHERENT) {
		log_refusal(file, -ENODEV);
		return -ENODEV;
	}
	/* The stores of earlier users may not be on the disk. */
	if (vma->vm_flags & VM_SHARED)
		atomic_inc(&mfs_inode(file_inode(file))->stores);
	vma->vm_ops = &vm_operations;
	return 0;
}

void mfs_unmap(struct inode *inode)
{
	if (!S_ISREG(inode->i_mode))
		return;
	unmap_mapping_pages(inode->i_mapping, 0, 0, false);
	openmosix_watch_invalidate(inode);
}

// SPDX-License-Identifier: GPL-2.0-only
/* Entries of directories of a node. */
#include <linux/fs.h>
#include <linux/slab.h>

#include "mfs.h"

/* Bytes of a directory that are asked for at once. */
#define LISTING	(64 << 10)

/** mfs_put_listing - entries of a directory have one user less */
void mfs_put_listing(struct mfs_listing *listing)
{
	if (listing && refcount_dec_and_test(&listing->users))
		kvfree(listing);
}

static void replace_listing(struct inode *inode, struct mfs_listing *listing)
{
	scoped_guard(spinlock, &inode->i_lock)
		swap(mfs_inode(inode)->listing, listing);
	mfs_put_listing(listing);
}

/** mfs_forget_listing - drop the cached entries of a directory */
void mfs_forget_listing(struct inode *inode)
{
	replace_listing(inode, NULL);
}

/* Returns a reference to the cached entries of a directory, if they are valid. */
static struct mfs_listing *cached_listing(struct inode *inode)
{
	u64 lease = mfs_lease(inode, false);
	struct mfs_listing *listing;

	guard(spinlock)(&inode->i_lock);
	listing = mfs_inode(inode)->listing;
	if (!listing || listing->lease != lease)
		return NULL;
	refcount_inc(&listing->users);
	return listing;
}

/* Fetches the entries of a directory from @pos on. */
static int list(struct file *file, loff_t pos)
{
	struct mfs_call call = {
		.request = { .code = MFS_READDIR, .pos = pos },
		.cred = file->f_cred,
		.room = LISTING,
	};
	struct mfs_file *mfs = mfs_file(file);
	void *buffer __free(kvfree) = NULL;
	struct mfs_listing *listing;
	long size;

	mfs_put_listing(mfs->listing);
	mfs->next = 0;
	mfs->listing = pos ? NULL : cached_listing(file_inode(file));
	if (mfs->listing)
		return 0;
	call.data = buffer = kvmalloc(LISTING, GFP_KERNEL);
	size = buffer ? mfs_do_file(file, &call) : -ENOMEM;
	if (size < 0)
		return size;
	listing = kvmalloc(struct_size(listing, data, size), GFP_KERNEL);
	if (!listing)
		return -ENOMEM;
	*listing = (struct mfs_listing){
		.users = REFCOUNT_INIT(1),
		.lease = call.lease,
		.end = call.reply.pos,
		/* The server stops when the buffer is full or the directory ends. */
		.whole = !pos && LISTING - size > sizeof(struct mfs_entry) + ALIGN(NAME_MAX, 8),
		.size = size,
	};
	memcpy(listing->data, buffer, size);
	mfs->listing = listing;
	if (listing->whole && listing->lease) {
		refcount_inc(&listing->users);
		replace_listing(file_inode(file), listing);
	}
	return 0;
}

/* The next entry that was asked for, if it is whole. */
static const struct mfs_entry *next_entry(const struct mfs_file *mfs)
{
	const struct mfs_entry *entry = (const void *)mfs->listing->data + mfs->next;
	size_t left = mfs->listing->size - mfs->next;

	if (left < sizeof(*entry) || !entry->len || entry->len > left - sizeof(*entry))
		return NULL;
	return entry;
}

/* Is @pos where the last reader of these entries has stopped? */
static bool goes_on(const struct mfs_file *mfs, loff_t pos)
{
	const struct mfs_entry *entry;

	if (!pos || !mfs->listing || mfs->next >= mfs->listing->size)
		return false;
	entry = next_entry(mfs);
	return entry && entry->pos == pos;
}

/** mfs_iterate - list a directory */
int mfs_iterate(struct file *file, struct dir_context *context)
{
	struct mfs_file *mfs = mfs_file(file);
	const struct mfs_entry *entry;
	int error;

	/* A directory that is read from its beginning is read anew. */
	if (!goes_on(mfs, context->pos)) {
		if (mfs->listing && mfs->listing->whole && context->pos && context->pos == mfs->listing->end)
			return 0;
		error = list(file, context->pos);
		if (error)
			return error;
	}
	while (mfs->next < mfs->listing->size) {
		entry = next_entry(mfs);
		if (!entry)
			return -EIO;
		context->pos = entry->pos;
		if (!dir_emit(context, (const char *)(entry + 1), entry->len, entry->ino, entry->type))
			return 0;
		mfs->next += sizeof(*entry) + ALIGN(entry->len, 8);
	}
	context->pos = mfs->listing->end;
	return 0;
}

/** mfs_llseek_dir - go to an entry, whose position may be any number: the directory's own file system has made it */
loff_t mfs_llseek_dir(struct file *file, loff_t pos, int whence)
{
	return generic_file_llseek_size(file, pos, whence, LLONG_MAX, i_size_read(file_inode(file)));
}

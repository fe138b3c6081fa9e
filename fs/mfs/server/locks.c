// SPDX-License-Identifier: GPL-2.0-only
/*
 * Locks that other nodes have on files of this one.
 *
 * They are ordinary locks of the file, so that they hold for programs of this node
 * too. The owner of one is a number that no pointer of this kernel can be.
 */
#include <linux/exportfs.h>
#include <linux/filelock.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <linux/siphash.h>

#include "server.h"

/*
 * The owner of a client's lock: a node, a number of its own, and a one. All other owners are aligned
 * pointers, whose high bits depend on the number of page table levels.
 */
#define NODE_SHIFT	48
#define CLIENT_BIT	1

/* The nodes with whose locks a request has conflicted. */
static DECLARE_BITMAP(conflicts, U16_MAX + 1);

/* The nodes whose last session is hard. */
static DECLARE_BITMAP(hard_nodes, U16_MAX + 1);

static fl_owner_t owner_of(u16 node, u64 number)
{
	return (fl_owner_t)((u64)node << NODE_SHIFT | (number & MFS_OWNER) << 1 | CLIENT_BIT);
}

static bool is_client(fl_owner_t owner)
{
	return (u64)owner & CLIENT_BIT;
}

/* The node of an owner. */
static u16 node_of(fl_owner_t owner)
{
	return is_client(owner) ? (u64)owner >> NODE_SHIFT : mfs_self();
}

/* The pid of a process of node @of, as node @to shows it: negative if that is another one. */
static s32 pid_for(u16 to, u16 of, s32 pid)
{
	return to == of ? abs(pid) : -abs(pid);
}

static int test_lock(u16 node, struct file *file, struct file_lock *lock, struct mfs_lock *told)
{
	int error = vfs_test_lock(file, lock);

	if (error)
		return error;
	told->kind = lock->c.flc_type;
	told->start = lock->fl_start;
	told->end = lock->fl_end;
	told->pid = lock->c.flc_flags & FL_OFDLCK ?
			    -1 : pid_for(node, node_of(lock->c.flc_owner), lock->c.flc_pid);
	return 0;
}

/* Sets or tests a lock. A kick ends the wait with -ERESTARTSYS; a test overwrites @asked. */
long mfs_vfs_lock(struct file *file, u16 node, struct mfs_lock *asked, u32 flags)
{
	struct file_lock lock;
	int error;

	locks_init_lock(&lock);
	lock.c.flc_type = asked->kind;
	lock.c.flc_pid = pid_for(mfs_self(), node, asked->pid);
	lock.c.flc_file = file;
	lock.fl_start = asked->start;
	lock.fl_end = asked->end;
	lock.c.flc_owner = owner_of(node, asked->owner);
	if (flags & MFS_LOCK_FLOCK)
		lock.c.flc_flags = FL_FLOCK;
	else
		lock.c.flc_flags = FL_POSIX | (flags & MFS_LOCK_OFD ? FL_OFDLCK : 0);
	if (flags & MFS_LOCK_TEST)
		return test_lock(node, file, &lock, asked);
	if (flags & MFS_LOCK_WAIT)
		lock.c.flc_flags |= FL_SLEEP;
	error = locks_lock_file_wait(file, &lock);
	locks_release_private(&lock);
	return error;
}

/**
 * mfs_drop_locks - free the locks that a client has taken by a file and will not free itself
 * @file: the file
 */
void mfs_drop_locks(struct file *file)
{
	struct file_lock_context *context = locks_inode_context(file_inode(file));
	struct file_lock *lock;
	fl_owner_t owner;

	while (context) {
		owner = NULL;
		spin_lock(&context->flc_lock);
		list_for_each_entry(lock, &context->flc_posix, c.flc_list) {
			if (lock->c.flc_file == file) {
				owner = lock->c.flc_owner;
				break;
			}
		}
		spin_unlock(&context->flc_lock);
		if (!owner)
			return;
		locks_remove_posix(file, owner);
	}
}

void __openmosix_note_overlap(const struct file_lock_core *wanted, const struct file_lock_core *held)
{
	u16 node = node_of(held->flc_owner);

	if (node != mfs_self() && (wanted->flc_type == F_WRLCK || held->flc_type == F_WRLCK))
		set_bit(node, conflicts);
}

/* Has a request conflicted with a lock of @node since the last call? */
bool mfs_vfs_take_lock_conflict(u16 node)
{
	return test_and_clear_bit(node, conflicts);
}

static bool has_waiters(const struct list_head *locks, const struct file *file)
{
	struct file_lock_core *lock;

	list_for_each_entry(lock, locks, flc_list) {
		if (lock->flc_file == file && !list_empty(&lock->flc_blocked_requests))
			return true;
	}
	return false;
}

/* Does a request wait for a lock that was taken through @file? */
bool mfs_vfs_has_lock_waiters(struct file *file)
{
	struct file_lock_context *context = locks_inode_context(file_inode(file));

	if (!context)
		return false;
	guard(spinlock)(&context->flc_lock);
	return has_waiters(&context->flc_posix, file) || has_waiters(&context->flc_flock, file);
}

static bool any_lock(struct inode *inode, bool (*test)(struct file_lock *lock, u16 arg), u16 arg)
{
	struct file_lock_context *context = locks_inode_context(inode);
	struct file_lock *lock;

	if (!context)
		return false;
	guard(spinlock)(&context->flc_lock);
	list_for_each_entry(lock, &context->flc_posix, c.flc_list) {
		if (test(lock, arg))
			return true;
	}
	list_for_each_entry(lock, &context->flc_flock, c.flc_list) {
		if (test(lock, arg))
			return true;
	}
	return false;
}

static bool is_remote_lock(struct file_lock *lock, u16 except)
{
	fl_owner_t owner = lock->c.flc_owner;

	return is_client(owner) && node_of(owner) != mfs_self() && node_of(owner) != except;
}

/** mfs_has_client_locks - does a node other than this one and @except have a lock on @inode? */
bool mfs_has_client_locks(struct inode *inode, u16 except)
{
	return any_lock(inode, is_remote_lock, except);
}

void mfs_vfs_set_hard(u16 node, bool is_hard)
{
	assign_bit(node, hard_nodes, is_hard);
}

static bool is_unlogged_writer(struct file_lock *lock, u16 unused)
{
	return lock_is_write(lock) &&
	       !(is_remote_lock(lock, 0) && test_bit(node_of(lock->c.flc_owner), hard_nodes));
}

/** mfs_has_unlogged_writers - has a local program or a soft client locked @inode for writing? */
bool mfs_has_unlogged_writers(struct inode *inode)
{
	return any_lock(inode, is_unlogged_writer, 0);
}

static bool is_range_lock(struct file_lock *lock, u16 node)
{
	return lock_is_write(lock) && node_of(lock->c.flc_owner) == node &&
	       (lock->fl_start || lock->fl_end != OFFSET_MAX);
}

/* Does @node have an exclusive lock on only a part of the file? */
bool mfs_vfs_has_range_lock(struct inode *inode, u16 node)
{
	return any_lock(inode, is_range_lock, node);
}

/* Identifies a disk, which may return under another device number. */
u64 mfs_vfs_disk_key(struct super_block *sb)
{
	static const siphash_key_t key;

	return uuid_is_null(&sb->s_uuid) ? sb->s_dev : siphash(&sb->s_uuid, sizeof(sb->s_uuid), &key);
}

/* Tells a mounted disk from its block-level clones, which have the same UUID. */
u64 mfs_vfs_device_key(struct super_block *sb)
{
	static const siphash_key_t key;

	return siphash_2u64(mfs_vfs_disk_key(sb), sb->s_dev, &key);
}

/* Identifies a file in the history of locks. */
u64 mfs_vfs_history_key(struct inode *inode)
{
	struct super_block *sb = inode->i_sb;
	siphash_key_t key = { { mfs_vfs_disk_key(sb) } };
	u64 id[3] = { inode->i_ino, inode->i_generation };
	int words = sizeof(id) / (sizeof(u32));

	/* Only the handle tells the files of different subvolumes apart. */
	if (sb->s_magic == BTRFS_SUPER_MAGIC)
		exportfs_encode_inode_fh(inode, (struct fid *)id, &words, NULL, 0);
	return siphash(id, sizeof(id), &key);
}

void openmosix_note_lock(const struct openmosix_lock_guard *guard)
{
	const struct file_lock_core *request = guard->request;

	if (*guard->error || request->flc_flags & FL_ACCESS || !request->flc_file ||
	    !mfs_is_exported(guard->inode->i_sb))
		return;
	/* The server records the locks of its clients, since only it knows the restored ones. */
	if (!is_client(request->flc_owner) && request->flc_type != F_UNLCK)
		mfs_note_lock(guard->inode, request->flc_type == F_WRLCK);
	if (!(request->flc_flags & FL_CLOSE))
		mfs_update_intent(guard->inode, request);
	else if (request->flc_flags & FL_POSIX && request->flc_owner != request->flc_file &&
		 !(current->flags & PF_KTHREAD) && !is_client(request->flc_owner))
		mfs_end_intent(request->flc_file);
}

/* Has the file had a lock since it has entered the inode cache? */
bool mfs_vfs_has_had_locks(struct inode *inode)
{
	return locks_inode_context(inode);
}

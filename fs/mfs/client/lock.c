// SPDX-License-Identifier: GPL-2.0-only
/*
 * Locks on files of a node, which has them; this one keeps a copy, by which the kernel
 * knows what to free when a file is closed.
 */
#include <linux/fdtable.h>
#include <linux/filelock.h>
#include <linux/random.h>
#include <linux/once.h>
#include <linux/sched/signal.h>

#include "mfs.h"

/* Names the owner of a lock to others, who need not know where this kernel has its memory. */
static u64 owner_number(fl_owner_t owner)
{
	static u64 mask;

	get_random_once(&mask, sizeof(mask));
	return ((u64)owner ^ mask) & MFS_OWNER;
}

u32 mfs_session_id(void)
{
	return task_session_nr_ns(current, &init_pid_ns);
}

static int match_lost_lock(const void *node, struct file *file, unsigned int fd)
{
	return (file->f_op == &mfs_file_operations || file->f_op == &mfs_dir_operations) &&
	       mfs_super(file_inode(file)->i_sb)->node == *(const u16 *)node && mfs_has_lost_lock(file);
}

/* Does the current process have a descriptor whose lock at @node could not be restored? */
bool mfs_holds_lost_lock(u16 node)
{
	return iterate_fd(current->files, 0, match_lost_lock, &node);
}

static long ask(struct file *file, const struct file_lock *lock, u32 flags, struct mfs_lock *told)
{
	struct mfs_lock asked = {
		.owner = owner_number(lock->c.flc_owner),
		.start = lock->fl_start,
		.end = lock->fl_end,
		.pid = lock->c.flc_pid,
		.kind = lock->c.flc_type,
	};
	struct mfs_call call = {
		.request = {
			.code = MFS_LOCK,
			.flags = flags | (lock->c.flc_flags & FL_OFDLCK ? MFS_LOCK_OFD : 0),
		},
		.data = &asked,
		.size = sizeof(asked),
		.room = told ? sizeof(*told) : 0,
	};
	long result = mfs_do_file(file, &call);

	if (told)
		*told = asked;
	return min(result, 0);
}

/* Takes or frees a lock. The copy exists only while the file's node has the lock, too. */
static int set(struct file *file, struct file_lock *lock, u32 flags)
{
	unsigned char type = lock->c.flc_type;
	int error;

	if (type != F_WRLCK)
		mfs_publish(file);
	if (type == F_UNLCK) {
		error = locks_lock_file_wait(file, lock);
		return error ?: ask(file, lock, flags, NULL);
	}
	/* The server drops the old flock() before it converts it, even if that fails or waits. */
	if (flags & MFS_LOCK_FLOCK) {
		lock->c.flc_type = F_UNLCK;
		locks_lock_file_wait(file, lock);
		lock->c.flc_type = type;
	}
	error = ask(file, lock, flags, NULL);
	/* The server may yet grant a POSIX lock to a killed process. Other locks end with the file. */
	if (error && !(error == -EINTR && lock->c.flc_owner == current->files &&
		       current->signal->flags & SIGNAL_GROUP_EXIT))
		return error;
	/*
	 * The copy of a POSIX lock is always shared. An exclusive one would outlast a downgrade at the
	 * server, and refuse a lock that the server has granted since.
	 */
	if (!(flags & MFS_LOCK_FLOCK))
		lock->c.flc_type = F_RDLCK;
	error = error ?: locks_lock_file_wait(file, lock);
	lock->c.flc_type = type;
	if (error) {
		lock->c.flc_type = F_UNLCK;
		ask(file, lock, flags & ~MFS_LOCK_WAIT, NULL);
		lock->c.flc_type = type;
	}
	return error;
}

static int test(struct file *file, struct file_lock *lock)
{
	struct mfs_lock told;
	long error = ask(file, lock, MFS_LOCK_TEST, &told);

	if (error)
		return error;
	lock->c.flc_type = told.kind;
	if (told.kind != F_UNLCK) {
		lock->fl_start = told.start;
		lock->fl_end = told.end;
		lock->c.flc_pid = told.pid;
	}
	return 0;
}

int mfs_lock(struct file *file, int cmd, struct file_lock *lock)
{
	if (IS_GETLK(cmd))
		return test(file, lock);
	return set(file, lock, IS_SETLKW(cmd) ? MFS_LOCK_WAIT : 0);
}

int mfs_flock(struct file *file, int cmd, struct file_lock *lock)
{
	if (!(lock->c.flc_flags & FL_FLOCK))
		return -ENOLCK;
	return set(file, lock, MFS_LOCK_FLOCK | (IS_SETLKW(cmd) ? MFS_LOCK_WAIT : 0));
}

/* Fails with -EAGAIN if another node has the file open for writing, or with @write, at all. */
static noinline int check_exclusive(struct file *file, bool write)
{
	return mfs_do_file(file, &(struct mfs_call){ .request = { .code = MFS_EXCLUSIVE, .flags = write } });
}

/**
 * mfs_setlease - take a lease for a program, or give it back
 *
 * The program is told when another node wants the file, as long as this one has a lease for it.
 */
int mfs_setlease(struct file *file, int arg, struct file_lease **lease, void **priv)
{
	struct inode *inode = file_inode(file);
	int error;

	if (arg != F_UNLCK) {
		/* Files of this node have theirs below their own names. */
		if (mfs_super(inode->i_sb)->local)
			return -EINVAL;
		error = min(mfs_acquire_lease(file, arg == F_WRLCK, true), 0) ?:
			check_exclusive(file, arg == F_WRLCK);
		if (error)
			return error;
	}
	error = generic_setlease(file, arg, lease, priv);
	if (error || arg == F_UNLCK || mfs_lease(inode, false))
		return error;
	generic_setlease(file, F_UNLCK, NULL, (void **)&file);
	return -EAGAIN;
}

void mfs_break_user_leases(struct inode *inode, bool wait)
{
	break_lease(inode, O_WRONLY | (wait ? 0 : O_NONBLOCK));
}

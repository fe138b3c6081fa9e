/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * VFS hooks that end the leases of other nodes before a local access.
 *
 * A blocking lease belongs to an oMFS client, and the access waits until the client has returned
 * it. A non-blocking lease covers the answers that guests have cached, and the access breaks it
 * without waiting.
 *
 * inode->i_openmosix counts the writes and the faults on shared mappings that are in progress. Its
 * sign bit is set while the inode is in the lease table. A lease becomes active only while the
 * count is zero and i_rwsem is held, so an access either precedes the lease or ends it. Three further
 * bits tell fs/mfs/server/unlogged.c what fsnotify does not report about writes.
 *
 * The hooks are macros because <linux/fs.h> includes this file before it defines struct inode.
 * Their slow paths, in fs/mfs/server/hooks.c, may sleep and are killable.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_LEASES_H
#define _LINUX_OPENMOSIX_HOOKS_LEASES_H

#ifdef CONFIG_OPENMOSIX

struct inode;

void __openmosix_break_leases(struct inode *inode);

#define OPENMOSIX_INODE_FIELDS	atomic_t i_openmosix;

/* A task that does not work for a hard client has appended to the file, or has tried to. */
#define OPENMOSIX_APPENDED	0x10000000
/* The same for any other write or store. */
#define OPENMOSIX_OVERWRITTEN	0x08000000
/* Such a write has left no dirty page, so it may have failed after it had set the times. */
#define OPENMOSIX_UNBUFFERED	0x04000000

#define openmosix_is_leased(inode)	unlikely(atomic_read(&(inode)->i_openmosix) < 0)

/* Breaks the non-blocking lease on @inode. May sleep, but does not wait for another node. */
#define openmosix_break_leases(inode) do {					\
	if (openmosix_is_leased(inode))						\
		__openmosix_break_leases(inode);				\
} while (0)

/* Like openmosix_break_leases(), and keeps new leases inactive until openmosix_end_touch(). */
#define openmosix_begin_touch(inode) do {					\
	if (unlikely(atomic_inc_return(&(inode)->i_openmosix) < 0))		\
		__openmosix_break_leases(inode);				\
} while (0)

#define openmosix_end_touch(inode)	((void)atomic_dec_return_release(&(inode)->i_openmosix))

#else /* !CONFIG_OPENMOSIX */

#define OPENMOSIX_INODE_FIELDS
#define openmosix_is_leased(inode)		false
#define openmosix_break_leases(inode)		do { } while (0)
#define openmosix_begin_touch(inode)		do { } while (0)
#define openmosix_end_touch(inode)		do { } while (0)

#endif /* CONFIG_OPENMOSIX */

#ifdef CONFIG_OPENMOSIX_MFS

struct file;
struct path;
struct super_block;
struct vfsmount;

int __openmosix_recall_leases(struct inode *inode, bool write);
int __openmosix_recall_metadata(struct inode *inode);
loff_t openmosix_begin_stat(struct inode *inode);
int __openmosix_try_recall(struct inode *inode, bool will_retry);
void __openmosix_begin_write(struct inode *inode);
void __openmosix_end_write(struct inode *inode, int bits);
bool openmosix_try_write(struct inode *inode);
int openmosix_lock_unleased(struct inode *inode);
void openmosix_recall_mountpoint(struct vfsmount *mnt);
void openmosix_recall_mount(struct super_block *sb, const struct path *mount);
void openmosix_recall_writers(const struct path *mount, unsigned int mnt_flags);
unsigned int openmosix_sync_range(struct file *file, loff_t start, loff_t end, unsigned int flags);

/* Waits until no lease conflicts with reading @inode, or with changing it if @write is true. */
#define openmosix_recall_leases(inode, write) \
	({ openmosix_is_leased(inode) ? __openmosix_recall_leases(inode, write) : 0; })

/* The same for a change of attributes or names. Does not wait for data that waits for space. */
#define openmosix_recall_metadata(inode) \
	({ openmosix_is_leased(inode) ? __openmosix_recall_metadata(inode) : 0; })

struct openmosix_stat_guard {
	loff_t *size;
	loff_t cached_size;
};

static inline void openmosix_end_stat(struct openmosix_stat_guard *guard)
{
	if (unlikely(guard->cached_size) && guard->cached_size > *guard->size)
		*guard->size = guard->cached_size;
}

/*
 * Recalls a write lease before the caller fills @stat. If a client's data waits for space instead,
 * the size in @stat is raised to include that data when the caller returns.
 */
#define openmosix_guard_stat(inode, stat)					\
	struct openmosix_stat_guard __stat_guard __cleanup(openmosix_end_stat) =	\
		{ &(stat)->size, openmosix_is_leased(inode) ? openmosix_begin_stat(inode) : 0 }

/* The counterpart of try_break_deleg(). The caller holds i_rwsem. */
#define openmosix_try_recall(inode, will_retry) \
	(openmosix_is_leased(inode) ? __openmosix_try_recall(inode, will_retry) : 0)

/*
 * Recalls the leases on @dentry if it is a directory, before rmdir() or rename() removes it. They
 * would delay its eviction.
 */
#define openmosix_recall_victim(dentry, di)					\
	(d_is_dir(dentry) && openmosix_is_leased(d_inode(dentry)) ?		\
	 try_break_deleg(d_inode(dentry), 0, di) : 0)

/* openmosix_lock_unleased() for callers that cannot fail. A killed task only starts the recall. */
#define openmosix_inode_lock(inode) do {					\
	if (openmosix_lock_unleased(inode)) {					\
		inode_lock(inode);						\
		(void)openmosix_try_recall(inode, true);			\
	}									\
} while (0)

/* Recalls all leases on @inode and keeps new ones inactive until openmosix_end_write(). */
#define openmosix_begin_write(inode) do {					\
	if (unlikely(atomic_inc_return(&(inode)->i_openmosix) < 0))		\
		__openmosix_begin_write(inode);					\
} while (0)

/* The bits of i_openmosix that describe a write at its end. */
#define openmosix_write_bits(inode, appends)					\
	(((appends) ? OPENMOSIX_APPENDED : OPENMOSIX_OVERWRITTEN) |		\
	 (mapping_tagged((inode)->i_mapping, PAGECACHE_TAG_DIRTY) ? 0 : OPENMOSIX_UNBUFFERED))

#define openmosix_end_write(inode, appends) do {				\
	int __bits = openmosix_write_bits(inode, appends);			\
										\
	if (unlikely(~atomic_read(&(inode)->i_openmosix) & __bits))		\
		__openmosix_end_write(inode, __bits);				\
	openmosix_end_touch(inode);						\
} while (0)

/* For kinds of writes that the server never makes. May be called in interrupt context. */
#define openmosix_note_overwrite(inode) do {					\
	if (unlikely(!(atomic_read(&(inode)->i_openmosix) & OPENMOSIX_OVERWRITTEN)))	\
		atomic_or(OPENMOSIX_OVERWRITTEN, &(inode)->i_openmosix);	\
} while (0)

/* Even an append counts as an overwrite here, because no event may report the new size. */
#define openmosix_end_async_write(inode) do {					\
	atomic_or(openmosix_write_bits(inode, false), &(inode)->i_openmosix);	\
	openmosix_end_touch(inode);						\
} while (0)

#else /* !CONFIG_OPENMOSIX_MFS */

#ifdef CONFIG_OPENMOSIX
/* A file that is open for writing has no non-blocking lease, so writes need no hook. */
#define openmosix_recall_leases(inode, write)	({ if (write) openmosix_break_leases(inode); 0; })
#else
/* Even an empty "if" in this expression changes the object code of do_dentry_open(). */
#define openmosix_recall_leases(inode, write)	({ 0; })
#endif
#define openmosix_recall_metadata(inode)	openmosix_recall_leases(inode, true)
#define openmosix_guard_stat(inode, stat)	do { } while (0)
#define openmosix_try_recall(inode, will_retry)	openmosix_recall_leases(inode, true)
#define openmosix_recall_victim(dentry, di) \
	openmosix_recall_leases(d_inode(dentry), d_is_dir(dentry))
#define openmosix_inode_lock(inode) do {					\
	inode_lock(inode);							\
	openmosix_break_leases(inode);						\
} while (0)
#define openmosix_begin_write(inode)		do { } while (0)
#define openmosix_end_write(inode, appends)	do { } while (0)
#define openmosix_note_overwrite(inode)		do { } while (0)
#define openmosix_end_async_write(inode)	do { } while (0)
#define openmosix_try_write(inode)		sb_start_write_trylock((inode)->i_sb)
#define openmosix_lock_unleased(inode)		inode_lock_killable(inode)
#define openmosix_recall_mountpoint(mnt)	do { } while (0)
#define openmosix_recall_writers(mount, flags)	do { } while (0)
#define openmosix_sync_range(file, start, end, flags)	(flags)
#define openmosix_recall_mount(sb, mount)	do { } while (0)

#endif /* CONFIG_OPENMOSIX_MFS */
#endif /* _LINUX_OPENMOSIX_HOOKS_LEASES_H */

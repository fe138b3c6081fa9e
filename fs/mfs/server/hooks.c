// SPDX-License-Identifier: GPL-2.0-only
/*
 * Synchronisation between local accesses and leases: the slow paths of
 * <linux/openmosix/hooks/leases.h>, and the checks that precede a grant. The lease table makes all
 * decisions, through mfs_admit().
 */
#include <linux/file.h>
#include <linux/filelock.h>
#include <linux/fsnotify_backend.h>
#include <linux/mnt_namespace.h>
#include <linux/namei.h>
#include <linux/nsproxy.h>
#include <linux/openmosix/hooks/mm.h>
#include <linux/openmosix/names.h>
#include <linux/openmosix/recorder.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/watch.h>
#include <linux/pagemap.h>
#include <linux/security.h>
#include <linux/statfs.h>

#include "../../mount.h"
#include "server.h"

/* The interval at which a waiter looks for a freeze and for silent holders. */
#define SLICE_MS	100

/* With less free space clients write through, so that write() itself reports ENOSPC. */
#define LOW_SPACE	SZ_16M

/* A growing file can have about this much more in the cache when a recall arrives. */
#define STREAM_SPACE	(3 * SZ_16M)

/* For how long the writers of a file must have been idle before clients may cache it. */
#define SETTLED_SECONDS	1

/* An exiting task cannot be killed, so it does not wait for a silent holder. */
#define EXIT_SLICES	8

/* How long a fault waits for a recall that its own task may be blocking. */
#define DEADLOCK_SLICES	20

/* Ends the leases that conflict with an access. Returns the result of mfs_admit(). */
static long __admit(struct inode *inode, bool write, u32 kind, u32 wait_ms)
{
	if (write)
		__openmosix_break_leases(inode);
	return openmosix_has_mark(inode, OPENMOSIX_MARK_BLOCKING) ?
	       mfs_admit(inode, write, kind, wait_ms) : 0;
}

/* Returns whether the access may proceed after at most @wait_ms. */
static bool admit(struct inode *inode, bool write, u32 kind, u32 wait_ms)
{
	return __admit(inode, write, kind, wait_ms) >= 0;
}

static bool holds_inode_lock(struct inode *inode)
{
#ifdef CONFIG_RWSEM_SPIN_ON_OWNER
	return rwsem_is_locked(&inode->i_rwsem) &&
	       (atomic_long_read(&inode->i_rwsem.owner) & ~2L) == (long)current;
#else
	return false;
#endif
}

/* Can the caller's operation start again after -ERESTARTNOINTR? */
static bool prepare_restart(void)
{
	if (current->flags & PF_KTHREAD)
		return current->openmosix_exemption;
	if (!openmosix_can_restart())
		return false;
	set_notify_signal(current);
	return true;
}

/* Repeats __admit() until it has a result other than %-EAGAIN. */
static long recall(struct inode *inode, bool write, u32 kind)
{
	long result;

	/* Writeback needs i_rwsem, under which nfsd reads attributes. */
	if (!write && holds_inode_lock(inode))
		return max(__admit(inode, false, kind, 0), 0);
	while ((result = __admit(inode, write, kind, SLICE_MS)) == -EAGAIN) {
		if (fatal_signal_pending(current))
			return -EINTR;
		/* A pending freeze blocks the writeback, and waits for the caller's write access. */
		if (write && READ_ONCE(inode->i_sb->s_writers.frozen) == SB_FREEZE_WRITE &&
		    prepare_restart())
			return -ERESTARTNOINTR;
	}
	return result;
}

/* nfsd truncates a file by a change of its attributes. */
static u32 metadata_kind(void)
{
	return current->flags & PF_KTHREAD && !current->openmosix_exemption ?
	       MFS_ACCESS_CONTENT : MFS_ACCESS_METADATA;
}

int __openmosix_recall_leases(struct inode *inode, bool write)
{
	return min(recall(inode, write, MFS_ACCESS_CONTENT), 0);
}
EXPORT_SYMBOL(__openmosix_recall_leases);

int __openmosix_recall_metadata(struct inode *inode)
{
	return min(recall(inode, true, metadata_kind()), 0);
}
EXPORT_SYMBOL(__openmosix_recall_metadata);

loff_t openmosix_begin_stat(struct inode *inode)
{
	return clamp(recall(inode, false, MFS_ACCESS_METADATA), 0, inode->i_sb->s_maxbytes);
}

int __openmosix_try_recall(struct inode *inode, bool will_retry)
{
	/* bind() and overlayfs do not retry. Returning a directory lease needs no i_rwsem. */
	if (!will_retry && S_ISDIR(inode->i_mode))
		return __openmosix_recall_leases(inode, true);
	return admit(inode, true, metadata_kind(), 0) ? 0 : -EWOULDBLOCK;
}
EXPORT_SYMBOL(__openmosix_try_recall);

/* inode_lock_killable() for truncation, which does not retry after a lease break. */
int openmosix_lock_unleased(struct inode *inode)
{
	for (;;) {
		int error = openmosix_recall_leases(inode, true) ?: inode_lock_killable(inode);

		if (error || !openmosix_is_leased(inode) || admit(inode, true, MFS_ACCESS_CONTENT, 0))
			return error;
		inode_unlock(inode);
	}
}

/* Does a reader of @inode hold i_rwsem while a writer, such as the holder's writeback, waits? */
static bool reader_blocks_writer(struct inode *inode)
{
	return rwsem_is_contended(&inode->i_rwsem) && atomic_long_read(&inode->i_rwsem.owner) & 1;
}

/*
 * Waits until a counted access may proceed. The access is not counted while it sleeps.
 *
 * A fault @in_call may come from a read of the same file, whose i_rwsem blocks the recall.
 */
static bool admit_counted(struct inode *inode, bool write, bool in_call)
{
	for (int slices = 0, blocked = 0; !admit(inode, write, MFS_ACCESS_COUNTED, 0); slices++) {
		blocked = in_call && reader_blocks_writer(inode) ? blocked + 1 : 0;
		if (blocked > DEADLOCK_SLICES) {
			pr_warn_ratelimited("mfs: process %d reads a file into its own mapping while another node writes it\n",
					    current->tgid);
			return false;
		}
		if (fatal_signal_pending(current) || (current->flags & PF_EXITING && slices > EXIT_SLICES))
			return false;
		openmosix_end_touch(inode);
		admit(inode, write, MFS_ACCESS_COUNTED, SLICE_MS);
		atomic_inc_return(&inode->i_openmosix);
	}
	return true;
}

/* The write of a killed task proceeds. It is never acknowledged, so it may be overwritten. */
void __openmosix_begin_write(struct inode *inode)
{
	admit_counted(inode, true, false);
}
EXPORT_SYMBOL(__openmosix_begin_write);

void __openmosix_end_write(struct inode *inode, int bits)
{
	if (current->openmosix_exemption) {
		if (mfs_is_logged())
			return;
		/* The files that the server opens have no O_APPEND. */
		if (mfs_is_appending())
			bits = (bits & OPENMOSIX_UNBUFFERED) | OPENMOSIX_APPENDED;
	}
	atomic_or(bits, &inode->i_openmosix);
}
EXPORT_SYMBOL(__openmosix_end_write);

bool openmosix_try_write(struct inode *inode)
{
	if ((atomic_inc_return(&inode->i_openmosix) >= 0 || admit(inode, true, MFS_ACCESS_COUNTED, 0)) &&
	    sb_start_write_trylock(inode->i_sb))
		return true;
	openmosix_end_touch(inode);
	return false;
}
EXPORT_SYMBOL(openmosix_try_write);

/*
 * Any fault on a mapping with VM_SHARED counts as a write: tmpfs maps pages writable on a read
 * fault, and mprotect() can grant write access without a fault.
 */
vm_fault_t openmosix_begin_fault(struct vm_area_struct *vma, unsigned int flags,
				 struct file **counted)
{
	struct inode *inode = file_inode(vma->vm_file);
	bool write = vma->vm_flags & VM_SHARED, in_call = !(flags & FAULT_FLAG_USER);
	struct vm_fault fault = { .vma = vma, .flags = flags };

	if (!openmosix_has_mark(inode, OPENMOSIX_MARK_BLOCKING) &&
	    (!(vma->vm_flags & VM_MAYSHARE) || !inode->i_sb->s_export_op ||
	     inode->i_sb->s_flags & SB_NOUSER))
		return 0;
	*counted = get_file(vma->vm_file);
	if (atomic_inc_return(&inode->i_openmosix) >= 0 || admit(inode, write, MFS_ACCESS_COUNTED, 0))
		return 0;
	if (!fault_flag_allow_retry_first(flags))
		return admit_counted(inode, write, in_call) ? 0 : VM_FAULT_SIGBUS;
	if (!(flags & FAULT_FLAG_RETRY_NOWAIT)) {
		release_fault_lock(&fault);
		admit_counted(inode, write, in_call);
	}
	return VM_FAULT_RETRY;
}

void openmosix_end_fault(struct file *counted, bool is_store)
{
	if (is_store) {
		openmosix_note_overwrite(file_inode(counted));
		/* An overlay maps the file of its upper layer, and shows the times of that file. */
		openmosix_note_overwrite(d_inode(file_user_path(counted)->dentry));
	}
	openmosix_end_touch(file_inode(counted));
	fput(counted);
}

/* Starts to recall the directory in which clients have cached the name of @mnt's mount point. */
void openmosix_recall_mountpoint(struct vfsmount *mnt)
{
	struct path at = { .mnt = mnt, .dentry = mnt->mnt_root };
	struct dentry *parent;

	if (!static_branch_unlikely(&openmosix_active) || !mnt_has_parent(real_mount(mnt)))
		return;
	path_get(&at);
	/* The name of a mount's root belongs to the lowest mount at that place. */
	while (at.dentry == at.mnt->mnt_root && follow_up(&at))
		;
	parent = dget_parent(at.dentry);
	if (openmosix_is_leased(d_inode(parent)))
		mfs_admit(d_inode(parent), true, MFS_ACCESS_METADATA, 0);
	dput(parent);
	path_put(&at);
}

/* Ends the leases that keep @mount busy, or without @mount those that keep @sb writable. */
void openmosix_recall_mount(struct super_block *sb, const struct path *mount)
{
	if (!static_branch_unlikely(&openmosix_active) || !mfs_is_exported(sb))
		return;
	if (mount) {
		/* Clients see the initial namespace only. */
		if (READ_ONCE(real_mount(mount->mnt)->mnt_ns) != &init_mnt_ns)
			return;
		openmosix_recall_mountpoint(mount->mnt);
	} else if (READ_ONCE(sb->s_writers.frozen) != SB_UNFROZEN) {
		/* No writeback can advance, and the thaw needs the s_umount that the caller holds. */
		return;
	}
	mfs_vacate(sb, mount);
	if (mount)
		mfs_forget_mount(mount->mnt);
}

/* Precedes a change of the flags of @mount. Write leases would keep it from getting MNT_READONLY. */
void openmosix_recall_writers(const struct path *mount, unsigned int mnt_flags)
{
	if (current->nsproxy->mnt_ns != &init_mnt_ns ||
	    READ_ONCE(real_mount(mount->mnt)->mnt_ns) != &init_mnt_ns)
		return;
	if (mnt_flags & MNT_READONLY)
		openmosix_recall_mount(mount->mnt->mnt_sb, NULL);
	mfs_follow_remount(mount->mnt);
}

bool mfs_vfs_pins_mount(const struct path *path, struct super_block *sb, const struct path *mount)
{
	if (!mount)
		return path->mnt->mnt_sb == sb;
	/* An unmount propagates to copies of the mount, which have the same root. */
	return path->mnt->mnt_root == mount->mnt->mnt_root || path_is_under(path, mount);
}

bool mfs_vfs_blocks_umount(const struct path *path, const struct path *mount)
{
	struct mount *used = real_mount(path->mnt), *ending = real_mount(mount->mnt);

	guard(mount_locked_reader)();
	return used == ending ||
	       (used->mnt_mountpoint == ending->mnt_mountpoint && ending->mnt_parent->mnt_group_id &&
		used->mnt_parent->mnt_group_id == ending->mnt_parent->mnt_group_id);
}

bool mfs_vfs_is_directory(struct inode *inode)
{
	return S_ISDIR(inode->i_mode);
}

/** mfs_is_coherent - do the hooks see every access to @inode? Not on cluster or stacked file systems */
bool mfs_is_coherent(const struct inode *inode)
{
	return inode->i_fop->setlease == generic_setlease && !inode->i_sb->s_stack_depth;
}

static bool is_in_overlay_layer(struct dentry *dentry)
{
	guard(rcu)();
	for (;; dentry = READ_ONCE(dentry->d_parent)) {
		struct inode *inode = d_inode_rcu(dentry);

		if (inode && inode_state_read_once(inode) & I_OVL_INUSE)
			return true;
		if (IS_ROOT(dentry))
			return false;
	}
}

/* A write lease keeps the file open, which would delay IN_CLOSE_WRITE. */
static bool is_close_watched(struct dentry *dentry)
{
	struct dentry *parent = dget_parent(dentry);
	u32 mask = READ_ONCE(d_inode(parent)->i_fsnotify_mask);

	dput(parent);
	return (mask | READ_ONCE(d_inode(dentry)->i_fsnotify_mask)) & FS_CLOSE_WRITE;
}

/* Opening the file for an optional lease would break the lease of a local program. */
static bool has_local_lease(struct inode *inode)
{
	struct file_lock_context *context = locks_inode_context(inode);

	return context && !list_empty_careful(&context->flc_lease);
}

/* A freeze and a remount hold s_umount while they recall the write leases. */
bool mfs_vfs_is_frozen(struct inode *inode, bool or_freezing)
{
	struct super_block *sb = inode->i_sb;

	return (or_freezing && atomic_long_read_acquire(&sb->s_umount.count) & RWSEM_WRITER_LOCKED) ||
	       READ_ONCE(sb->s_writers.frozen) != SB_UNFROZEN;
}

/* May a file be cached for reading although it is open for writing? Each write then recalls. */
bool mfs_vfs_is_settled(struct inode *inode)
{
	return !mapping_writably_mapped(inode->i_mapping) &&
	       ktime_get_real_seconds() - inode_get_ctime_sec(inode) > SETTLED_SECONDS;
}

bool mfs_vfs_is_leasable(const struct path *path, bool write, bool required)
{
	struct inode *inode = d_inode(path->dentry);
	struct kstatfs space;

	if (!S_ISREG(inode->i_mode) && (!S_ISDIR(inode->i_mode) || write || required))
		return false;
	if (write && (IS_APPEND(inode) || IS_IMMUTABLE(inode) || IS_SWAPFILE(inode)))
		return false;
	if (required)
		return !write || mfs_is_coherent(inode);
	/* Overlayfs passes EWOULDBLOCK on to its users instead of waiting for a recall. */
	if (!mfs_is_coherent(inode) || is_in_overlay_layer(path->dentry) || has_local_lease(inode))
		return false;
	if (!write)
		return true;
	/* Readers of a frozen file system must not wait for writeback, which waits for the thaw. */
	if (mfs_vfs_is_frozen(inode, true))
		return false;
	/* A write has to remove privileges at once. */
	if (inode->i_mode & (S_ISUID | S_ISGID) || security_inode_need_killpriv(path->dentry) > 0)
		return false;
	return !is_close_watched(path->dentry) && !vfs_statfs(path, &space) &&
	       (!space.f_blocks || space.f_bavail * space.f_bsize >= LOW_SPACE);
}

bool mfs_vfs_has_headroom(const struct path *path)
{
	loff_t size = i_size_read(d_inode(path->dentry));

	return openmosix_path_space(path).bytes >= LOW_SPACE + min_t(loff_t, size, STREAM_SPACE);
}

bool mfs_vfs_has_other_opens(struct inode *inode, bool write, u32 readers, u32 writers)
{
	return atomic_read(&inode->i_writecount) > (int)writers ||
	       (write && atomic_read(&inode->i_readcount) > (int)readers);
}

/** mfs_has_pinned_pages - can a device or io_uring still store to the cache of a file? */
bool mfs_has_pinned_pages(struct address_space *mapping)
{
	struct folio_batch batch;
	bool pinned = false;
	pgoff_t index = 0;

	folio_batch_init(&batch);
	while (!pinned && filemap_get_folios(mapping, &index, ULONG_MAX, &batch)) {
		for (unsigned int i = 0; i < folio_batch_count(&batch); i++)
			pinned |= folio_maybe_dma_pinned(batch.folios[i]);
		folio_batch_release(&batch);
		cond_resched();
	}
	return pinned;
}

/* Makes local mappings fault on their next access. Returns false if pinned pages escape that. */
bool mfs_vfs_unmap(struct file *file, bool write)
{
	struct address_space *mapping = file->f_mapping;
	bool stores = mapping_writably_mapped(mapping);

	if (write || stores)
		unmap_mapping_pages(mapping, 0, 0, false);
	if (write)
		openmosix_watch_invalidate(file_inode(file));
	return !stores || !mfs_has_pinned_pages(mapping);
}

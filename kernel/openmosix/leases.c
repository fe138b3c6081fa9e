// SPDX-License-Identifier: GPL-2.0-only
/*
 * The marks that make the hooks of <linux/openmosix/hooks/leases.h> consult the lease table, and
 * the checks that precede a grant. The lease table's lock serialises all changes of the marks.
 */
#include <linux/btrfs.h>
#include <linux/export.h>
#include <linux/magic.h>
#include <linux/mfs.h>
#include <linux/openmosix/names.h>

#define MARK_LEASED	INT_MIN
#define ALL_MARKS	(MARK_LEASED | OPENMOSIX_MARK_BLOCKING | OPENMOSIX_MARK_NONBLOCKING)
#define COUNT_MASK	(OPENMOSIX_UNBUFFERED - 1)

void __openmosix_break_leases(struct inode *inode)
{
	if (openmosix_has_mark(inode, OPENMOSIX_MARK_NONBLOCKING))
		openmosix_break_nonblocking(inode);
}
EXPORT_SYMBOL(__openmosix_break_leases);

/* Btrfs creates, removes and protects subvolumes without the VFS, and so without its hooks. */
static bool changes_subvolume(unsigned int cmd)
{
	return cmd == BTRFS_IOC_SUBVOL_CREATE || cmd == BTRFS_IOC_SUBVOL_CREATE_V2 ||
	       cmd == BTRFS_IOC_SNAP_CREATE || cmd == BTRFS_IOC_SNAP_CREATE_V2 ||
	       cmd == BTRFS_IOC_SNAP_DESTROY || cmd == BTRFS_IOC_SNAP_DESTROY_V2 ||
	       cmd == BTRFS_IOC_SUBVOL_SETFLAGS;
}

/* A snapshot, or a subvolume that becomes read-only, has to include what clients have cached. */
void __openmosix_before_ioctl(struct file *file, unsigned int cmd)
{
	struct super_block *sb = file_inode(file)->i_sb;

	if (sb->s_magic == BTRFS_SUPER_MAGIC &&
	    (cmd == BTRFS_IOC_SNAP_CREATE || cmd == BTRFS_IOC_SNAP_CREATE_V2 ||
	     cmd == BTRFS_IOC_SUBVOL_SETFLAGS))
		openmosix_recall_mount(sb, NULL);
}

void __openmosix_after_ioctl(struct file *file, unsigned int cmd)
{
	struct inode *inode = file_inode(file);

	openmosix_break_leases(inode);
	if (inode->i_sb->s_magic != BTRFS_SUPER_MAGIC || !changes_subvolume(cmd))
		return;
	/* A subvolume can be removed by its number, from any directory. */
	openmosix_change_node_version();
	if (IS_ENABLED(CONFIG_OPENMOSIX_MFS) && cmd == BTRFS_IOC_SNAP_DESTROY_V2)
		mfs_recall_all();
	openmosix_recall_leases(inode, true);
}

/**
 * openmosix_set_marks - record which kinds of leases an inode has or is about to get
 * @inode: the inode
 * @marks: OPENMOSIX_MARK_* bits
 *
 * Fully ordered: an access either sees the marks, or is seen by the checks below.
 */
void openmosix_set_marks(struct inode *inode, u32 marks)
{
	int old = atomic_read(&inode->i_openmosix), new = marks ? marks | MARK_LEASED : 0;

	while (!atomic_try_cmpxchg(&inode->i_openmosix, &old, (old & ~ALL_MARKS) | new))
		;
}

/**
 * openmosix_inode_is_idle - check that no change of an inode is in progress
 * @inode: a marked inode
 *
 * Context: the caller holds the lease table's lock, on which later changes block.
 */
bool openmosix_inode_is_idle(struct inode *inode)
{
	if (atomic_read_acquire(&inode->i_openmosix) & COUNT_MASK || !inode_trylock_shared(inode))
		return false;
	inode_unlock_shared(inode);
	return true;
}

/**
 * openmosix_inode_has_writers - check whether a file is open for writing
 */
bool openmosix_inode_has_writers(struct inode *inode)
{
	return inode_is_open_for_write(inode);
}

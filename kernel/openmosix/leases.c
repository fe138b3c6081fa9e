// SPDX-License-Identifier: GPL-2.0-only
/*
 * The marks that make the hooks of <linux/openmosix_fs.h> consult the lease table, and the checks
 * that precede a grant. The lease table's lock serialises all changes of the marks.
 */
#include <linux/export.h>
#include <linux/openmosix_names.h>

#define MARK_LEASED	INT_MIN
#define ALL_MARKS	(MARK_LEASED | OPENMOSIX_MARK_BLOCKING | OPENMOSIX_MARK_NONBLOCKING)

void __openmosix_break_leases(struct inode *inode)
{
	if (openmosix_has_mark(inode, OPENMOSIX_MARK_NONBLOCKING))
		openmosix_break_nonblocking(inode);
}
EXPORT_SYMBOL(__openmosix_break_leases);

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
	if (atomic_read_acquire(&inode->i_openmosix) & ~ALL_MARKS || !inode_trylock_shared(inode))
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

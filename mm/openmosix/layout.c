// SPDX-License-Identifier: GPL-2.0-only
/*
 * Layout changes that a guest makes first and its deputy replays later. A replay must not fail, so
 * the guest may defer a change only while no limit or policy of the home node could refuse it.
 */
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/openmosix/vma.h>
#include <linux/personality.h>
#include <linux/sched/mm.h>

#include "../internal.h"
#include "internal.h"

/* More than the mappings that a guest may create between two replies: see MAX_LAYOUT_CHANGES. */
#define SPARE_VMAS	4096

/**
 * openmosix_may_defer_layout - check whether the current task's layout changes can be replayed
 */
bool openmosix_may_defer_layout(void)
{
	struct mm_struct *mm = current->mm;

	return READ_ONCE(sysctl_overcommit_memory) != OVERCOMMIT_NEVER &&
	       rlimit(RLIMIT_AS) == RLIM_INFINITY && rlimit(RLIMIT_DATA) == RLIM_INFINITY &&
	       READ_ONCE(mm->map_count) < get_sysctl_max_map_count() - SPARE_VMAS &&
	       !(current->personality & ~ADDR_NO_RANDOMIZE) && mm_flags_test(MMF_TOPDOWN, mm) &&
	       !(mm->def_flags & VM_LOCKED);
}

/**
 * openmosix_mmap_base - get the address below which the current task's mappings are placed
 */
unsigned long openmosix_mmap_base(void)
{
	return current->mm->mmap_base;
}

/**
 * openmosix_set_mmap_base - make the current guest place its mappings as its home node would
 * @base: the value from the home node; ignored if invalid
 */
void openmosix_set_mmap_base(unsigned long base)
{
	struct mm_struct *mm = current->mm;

	if (!PAGE_ALIGNED(base) || base < SZ_4G || base > DEFAULT_MAP_WINDOW)
		return;
	mmap_write_lock(mm);
	mm->mmap_base = base;
	mm_flags_set(MMF_TOPDOWN, mm);
	mmap_write_unlock(mm);
}

/**
 * openmosix_find_room - choose the address of a new mapping of the current task
 * @hint: the first argument of mmap()
 * @len: a multiple of the page size
 *
 * Return: the address, or 0.
 */
unsigned long openmosix_find_room(unsigned long hint, unsigned long len)
{
	unsigned long addr;

	guard(mmap_read_lock)(current->mm);
	addr = get_unmapped_area(NULL, hint & PAGE_MASK, len, 0, MAP_PRIVATE | MAP_ANONYMOUS);
	return IS_ERR_VALUE(addr) ? 0 : addr;
}

/**
 * openmosix_set_limit - set a soft limit of the current process, unless it has changed
 * @which: the resource
 * @was: the expected value
 * @soft: the new value
 */
void openmosix_set_limit(unsigned int which, unsigned long was, unsigned long soft)
{
	struct rlimit *limit = current->signal->rlim + which;

	task_lock(current->group_leader);
	if (limit->rlim_cur == was)
		WRITE_ONCE(limit->rlim_cur, soft);
	task_unlock(current->group_leader);
}

/* No limit in effect, but distinct from a value that another process may set meanwhile. */
#define LIFTED	(RLIM_INFINITY - 1)

/**
 * openmosix_lift_limits - suspend the memory limits of the current process
 *
 * A limit that another process has set after the guest's call must not refuse the replay.
 *
 * Return: the argument for openmosix_restore_limits().
 */
struct openmosix_lifted openmosix_lift_limits(void)
{
	struct openmosix_lifted lifted = { rlimit(RLIMIT_AS), rlimit(RLIMIT_DATA) };

	openmosix_set_limit(RLIMIT_AS, lifted.space, LIFTED);
	openmosix_set_limit(RLIMIT_DATA, lifted.data, LIFTED);
	return lifted;
}

/**
 * openmosix_restore_limits - undo openmosix_lift_limits()
 */
void openmosix_restore_limits(struct openmosix_lifted lifted)
{
	openmosix_set_limit(RLIMIT_AS, LIFTED, lifted.space);
	openmosix_set_limit(RLIMIT_DATA, LIFTED, lifted.data);
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * The memory that a process can still get on this node. The policy is in openmosix/.
 */
#include <linux/cgroup.h>
#include <linux/memcontrol.h>
#include <linux/mm.h>
#include <linux/openmosix/cpu.h>
#include <linux/openmosix/hooks/mm.h>
#include <linux/openmosix/hooks/resources.h>
#include <linux/openmosix/room.h>
#include <linux/sched/task_stack.h>
#include <linux/swap.h>
#include <linux/sysinfo.h>

/**
 * openmosix_free_swap - get the bytes of unused swap space
 */
u64 openmosix_free_swap(void)
{
	return (u64)max(get_nr_swap_pages(), 0L) << PAGE_SHIFT;
}

/**
 * openmosix_commit_limit - get the bytes of the largest mapping that the overcommit heuristic allows
 */
u64 openmosix_commit_limit(void)
{
	return (u64)(totalram_pages() + total_swap_pages) << PAGE_SHIFT;
}

#ifdef CONFIG_MEMCG
/* Beyond memory.high a guest is throttled to a halt, so that limit counts like memory.max. */
static void group_memory(struct mem_cgroup *group, struct openmosix_group_memory *out)
{
	for (struct mem_cgroup *it = group; it; it = parent_mem_cgroup(it)) {
		unsigned long limit = min(READ_ONCE(it->memory.max), READ_ONCE(it->memory.high));
		unsigned long used = page_counter_read(&it->memory);
		u64 free;

		if (limit == PAGE_COUNTER_MAX)
			continue;
		/* Far from the limit, statistics that are two seconds old suffice. */
		if (used > limit / 2)
			mem_cgroup_flush_stats(it);
		used -= min(used, memcg_page_state(it, NR_ACTIVE_FILE) +
				  memcg_page_state(it, NR_INACTIVE_FILE));
		free = (u64)(limit - min(limit, used)) << PAGE_SHIFT;
		if (!out->limit || free < out->free) {
			out->limit = (u64)max(limit, 1UL) << PAGE_SHIFT;
			out->free = free;
		}
	}
	if (out->limit)
		out->swap = (u64)max(mem_cgroup_get_nr_swap_pages(group), 0L) << PAGE_SHIFT;
}
#endif

/**
 * openmosix_slice_memory - get the memory limit of the guests
 * @out: filled in
 *
 * Context: process context, in the initial cgroup namespace; may sleep.
 */
void openmosix_slice_memory(struct openmosix_group_memory *out)
{
	*out = (struct openmosix_group_memory){};
#ifdef CONFIG_MEMCG
	struct cgroup *slice = cgroup_get_from_path(OPENMOSIX_SLICE);
	struct cgroup_subsys_state *css;

	if (IS_ERR(slice))
		return;
	css = cgroup_get_e_css(slice, &memory_cgrp_subsys);
	cgroup_put(slice);
	if (css) {
		group_memory(mem_cgroup_from_css(css), out);
		css_put(css);
	}
#endif
}

/**
 * openmosix_own_group_memory - get the memory limit of the current task
 * @out: filled in
 *
 * Context: process context; may sleep.
 */
void openmosix_own_group_memory(struct openmosix_group_memory *out)
{
	*out = (struct openmosix_group_memory){};
#ifdef CONFIG_MEMCG
	struct mem_cgroup *group = get_mem_cgroup_from_current();

	group_memory(group, out);
	mem_cgroup_put(group);
#endif
}

/**
 * openmosix_dirty_bytes - estimate openmosix_needed() in constant time
 * @mm: address space of a guest
 *
 * Shared memory counts as far as it is mapped.
 */
u64 openmosix_dirty_bytes(struct mm_struct *mm)
{
	return (u64)(get_mm_counter(mm, MM_ANONPAGES) + get_mm_counter(mm, MM_SWAPENTS) +
		     get_mm_counter(mm, MM_SHMEMPAGES)) << PAGE_SHIFT;
}

/*
 * Slow path of openmosix_delay_fault(). A thread in the vDSO is never delayed, because its process
 * cannot migrate until the thread has left the vDSO.
 */
vm_fault_t __openmosix_delay_fault(void)
{
	if (!openmosix_lacks_memory() || openmosix_in_vdso(task_pt_regs(current)))
		return 0;
	return openmosix_await_memory() ? VM_FAULT_NOPAGE : 0;
}

/* Slow path of openmosix_sysinfo(). */
void __openmosix_sysinfo(struct sysinfo *info)
{
	unsigned long pages = openmosix_job_memory() >> PAGE_SHIFT;

	if (pages > info->totalram) {
		info->freeram += pages - info->totalram;
		info->totalram = pages;
	}
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * Memory accounting for local and migrated processes.
 */
#include <linux/memcontrol.h>
#include <linux/mm.h>
#include <linux/oom.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/vma.h>
#include <linux/page_counter.h>
#include <linux/shmem_fs.h>
#include <linux/swap.h>

#include "../internal.h"

/* Maximum number of reclaim attempts per charge. */
#define MAX_RECLAIM_RETRIES	16

#ifdef CONFIG_MEMCG
/* Report that the current process has exceeded the limit of @full, and invoke the OOM killer. */
static void oom(struct mem_cgroup *group, struct mem_cgroup *full)
{
	long room = READ_ONCE(full->memory.max) - page_counter_read(&full->memory);
	struct oom_control oc = { .memcg = full, .gfp_mask = GFP_KERNEL };
	struct page_counter *failed;

	/* A local process would have filled the group first, which memory.peak shows. */
	if (room > 0 && page_counter_try_charge(&group->memory, room, &failed))
		page_counter_uncharge(&group->memory, room);
	memcg_memory_event(full, MEMCG_OOM);
	/* A process that has left the group must not cost one of its members. */
	if (mm_match_cgroup(current->mm, full)) {
		guard(mutex)(&oom_lock);
		/* Otherwise MMF_OOM_SKIP would protect the process. */
		set_current_oom_origin();
		out_of_memory(&oc);
		clear_current_oom_origin();
	}
	/* The OOM killer does nothing while an earlier victim exits. The caller kills this one. */
	if (!fatal_signal_pending(current))
		memcg_memory_event_mm(current->mm, MEMCG_OOM_KILL);
}
#endif

/* Charge @pages to a cgroup, or uncharge if negative. Return false if over the limit. */
static bool charge(struct mem_cgroup *group, long pages, bool may_oom)
{
#ifdef CONFIG_MEMCG
	struct page_counter *full;

	if (!group || mem_cgroup_is_root(group))
		return true;
	if (pages < 0)
		page_counter_uncharge(&group->memory, -pages);
	for (int i = 0; pages > 0 && !page_counter_try_charge(&group->memory, pages, &full); i++) {
		struct mem_cgroup *limited = mem_cgroup_from_counter(full, memory);

		if (i == MAX_RECLAIM_RETRIES) {
			if (may_oom && !fatal_signal_pending(current))
				oom(group, limited);
			return false;
		}
		memcg_memory_event(limited, MEMCG_MAX);
		try_to_free_mem_cgroup_pages(limited, pages, GFP_KERNEL, MEMCG_RECLAIM_MAY_SWAP,
					     NULL);
	}
#endif
	return true;
}

/* Get the group that has no limit, and no count of references. */
static struct mem_cgroup *root_group(void)
{
#ifdef CONFIG_MEMCG
	return root_mem_cgroup;
#else
	return NULL;
#endif
}

/**
 * openmosix_show_resident - account remote memory to a home address space
 * @mm: home address space of a migrated process
 * @group: the charged cgroup; looked up on the first charge
 * @shown: pages accounted so far
 * @bytes: size reported by the guest's node; 0 removes the charge
 * @limit: the effect of the cgroup limit
 *
 * Return: the pages now accounted, at most the size of the address space, or -ENOMEM if the cgroup
 * limit would be exceeded.
 */
long openmosix_show_resident(struct mm_struct *mm, struct mem_cgroup **group, unsigned long shown,
			     u64 bytes, enum openmosix_limit limit)
{
	unsigned long pages = min_t(u64, bytes >> PAGE_SHIFT, READ_ONCE(mm->total_vm));
	long ret = 0;

	if (pages == shown)
		return shown;
	if (!*group)
		*group = limit == OPENMOSIX_LIMIT_EXEMPT ? root_group() : get_mem_cgroup_from_mm(mm);
	if (charge(*group, (long)(pages - shown), limit == OPENMOSIX_LIMIT_KILLS)) {
		add_mm_counter(mm, MM_ANONPAGES, (long)(pages - shown));
	} else {
		pages = shown;
		ret = -ENOMEM;
	}
	/* Killing the process would free no memory on this node. */
	if (pages) {
		mm_flags_set(MMF_OOM_SKIP, mm);
	} else {
		mm_flags_clear(MMF_OOM_SKIP, mm);
		mem_cgroup_put(*group);
		*group = NULL;
	}
	return ret ?: pages;
}

/**
 * openmosix_peak - get the peak RSS of an address space in bytes
 */
unsigned long openmosix_peak(struct mm_struct *mm)
{
	return get_mm_hiwater_rss(mm) << PAGE_SHIFT;
}

/**
 * openmosix_resident - get the RSS of an address space in bytes
 */
unsigned long openmosix_resident(struct mm_struct *mm)
{
	return get_mm_rss(mm) << PAGE_SHIFT;
}

/**
 * openmosix_private - get the RSS of an address space in bytes, excluding shared memory
 */
unsigned long openmosix_private(struct mm_struct *mm)
{
	return (get_mm_rss(mm) - get_mm_counter(mm, MM_SHMEMPAGES)) << PAGE_SHIFT;
}

/**
 * openmosix_needed - get the bytes of memory that migrate with a process
 * @mm: address space of the process
 *
 * Swapped pages count, because they must fit on the destination too. File pages do not migrate.
 * Each member of a family counts a share of the family's memory.
 */
unsigned long openmosix_needed(struct mm_struct *mm)
{
	unsigned long pages = get_mm_counter(mm, MM_ANONPAGES) + get_mm_counter(mm, MM_SWAPENTS);
	struct vm_area_struct *vma;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		if (openmosix_is_shmem(vma)) {
			struct inode *inode = file_inode(vma->vm_file);

			unsigned long all = min(vma_pages(vma),
						READ_ONCE(inode->i_mapping->nrpages) +
						READ_ONCE(SHMEM_I(inode)->swapped));

			pages += openmosix_shares(vma) ? all / file_count(vma->vm_file) : all;
		} else if (openmosix_is_delegated_file(vma) && !openmosix_shares(vma)) {
			pages += vma_pages(vma);
		}
	}
	mmap_read_unlock(mm);
	return pages << PAGE_SHIFT;
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * How much memory a process has, here or elsewhere.
 */
#include <linux/memcontrol.h>
#include <linux/mm.h>
#include <linux/openmosix_edge.h>
#include <linux/page_counter.h>
#include <linux/shmem_fs.h>
#include <linux/swap.h>

#include "../internal.h"

/* How often a control group is searched for pages that it can do without. */
#define TRIES	16

/* Count pages for a control group; false if it has no room for so many more. */
static bool charge(struct mem_cgroup *group, long pages)
{
#ifdef CONFIG_MEMCG
	struct page_counter *full;

	if (!group || mem_cgroup_is_root(group))
		return true;
	if (pages < 0)
		page_counter_uncharge(&group->memory, -pages);
	for (int i = 0; pages > 0 && !page_counter_try_charge(&group->memory, pages, &full); i++) {
		if (i == TRIES)
			return false;
		try_to_free_mem_cgroup_pages(mem_cgroup_from_counter(full, memory), pages,
					     GFP_KERNEL, MEMCG_RECLAIM_MAY_SWAP, NULL);
	}
#endif
	return true;
}

/**
 * openmosix_show_resident - have an address space show memory that is elsewhere
 * @mm: address space of a process that is away
 * @group: its control group, which is found the first time
 * @shown: pages that it shows so far
 * @bytes: as the node of its guest says; 0 shows none any more
 *
 * It counts for the limit of the control group, as it would here.
 *
 * Return: the pages that it shows now, no more than are mapped; -ENOMEM if the
 * control group has no room for them.
 */
long openmosix_show_resident(struct mm_struct *mm, struct mem_cgroup **group, unsigned long shown,
			     u64 bytes)
{
	unsigned long pages = min_t(u64, bytes >> PAGE_SHIFT, READ_ONCE(mm->total_vm));
	long ret = 0;

	if (pages == shown)
		return shown;
	if (!*group)
		*group = get_mem_cgroup_from_mm(mm);
	if (charge(*group, (long)(pages - shown))) {
		add_mm_counter(mm, MM_ANONPAGES, (long)(pages - shown));
	} else {
		pages = shown;
		ret = -ENOMEM;
	}
	/* The end of the process would free nothing here. */
	if (pages) {
		mm_flags_set(MMF_OOM_SKIP, mm);
	} else {
		mm_flags_clear(MMF_OOM_SKIP, mm);
		mem_cgroup_put(*group);
		*group = NULL;
	}
	return ret ?: pages;
}

/** openmosix_peak - the most bytes of memory that an address space has occupied */
unsigned long openmosix_peak(struct mm_struct *mm)
{
	return get_mm_hiwater_rss(mm) << PAGE_SHIFT;
}

/** openmosix_resident - bytes of memory that an address space occupies */
unsigned long openmosix_resident(struct mm_struct *mm)
{
	return get_mm_rss(mm) << PAGE_SHIFT;
}

/** openmosix_private - the same without shared memory */
unsigned long openmosix_private(struct mm_struct *mm)
{
	return (get_mm_rss(mm) - get_mm_counter(mm, MM_SHMEMPAGES)) << PAGE_SHIFT;
}

/**
 * openmosix_needed - bytes of memory that a process takes along
 * @mm: its address space
 *
 * Memory in swap has to fit on another node, too. Pages of files stay where they are, and of
 * memory that a family shares, each member counts a part.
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

			unsigned long all = min(vma_pages(vma), READ_ONCE(inode->i_mapping->nrpages) +
								READ_ONCE(SHMEM_I(inode)->swapped));

			pages += openmosix_shares(vma) ? all / file_count(vma->vm_file) : all;
		} else if (openmosix_is_taken(vma) && !openmosix_shares(vma)) {
			pages += vma_pages(vma);
		}
	}
	mmap_read_unlock(mm);
	return pages << PAGE_SHIFT;
}

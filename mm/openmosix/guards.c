// SPDX-License-Identifier: GPL-2.0-only
/*
 * Guard regions (MADV_GUARD_INSTALL) of migrating processes.
 *
 * A guard region is a run of markers in the page tables. It is part of the layout: the home node
 * keeps its markers while the process is away, and the guest has a copy. Only guard regions in
 * anonymous memory migrate. Any other mapping with one has a stay reason.
 */
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/openmosix/pages.h>
#include <linux/pagewalk.h>

#include "internal.h"

struct guard_run {
	unsigned long start;
	unsigned long end;
};

/* A huge page has no markers. Without this callback the walk would split its mapping. */
static int guard_pmd(pmd_t *pmd, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	spinlock_t *ptl = pmd_trans_huge_lock(pmd, walk->vma);

	if (ptl) {
		spin_unlock(ptl);
		walk->action = ACTION_CONTINUE;
	}
	cond_resched();
	return 0;
}

static int guard_pte(pte_t *pte, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	struct guard_run *run = walk->private;

	if (!openmosix_is_guard(ptep_get(pte)))
		return !!run->end;
	if (!run->end)
		run->start = addr;
	else if (addr != run->end)
		return 1;
	run->end = next;
	return 0;
}

static const struct mm_walk_ops guard_ops = {
	.pmd_entry = guard_pmd,
	.pte_entry = guard_pte,
	.walk_lock = PGWALK_RDLOCK,
};

/* Find the first run of guard pages of @vma that overlaps a range. Its end is 0 without one. */
static struct guard_run first_run(struct vm_area_struct *vma, unsigned long start,
				  unsigned long end)
{
	struct guard_run run = {};

	start = max(start, vma->vm_start) & PAGE_MASK;
	end = PAGE_ALIGN(min(end, vma->vm_end));
	/* VM_MAYBE_GUARD outlives the guard regions, and spreads when mappings merge. */
	if ((vma->vm_flags & VM_MAYBE_GUARD) && start < end)
		walk_page_range(vma->vm_mm, start, end, &guard_ops, &run);
	return run;
}

/* Check whether @vma has a guard page between @start and @end. */
bool openmosix_has_guards(struct vm_area_struct *vma, unsigned long start, unsigned long end)
{
	return first_run(vma, start, end).end;
}

/**
 * openmosix_next_guard - find the next guard region in anonymous memory
 * @mm: address space
 * @addr: start of the search; set to the start of the region
 *
 * Return: the end of the region, which lies within one mapping, or 0 if there is none.
 */
unsigned long openmosix_next_guard(struct mm_struct *mm, unsigned long *addr)
{
	struct vm_area_struct *vma;
	struct guard_run run = {};

	guard(mmap_read_lock)(mm);
	VMA_ITERATOR(vmi, mm, *addr);
	for_each_vma(vmi, vma) {
		if (vma_is_anonymous(vma))
			run = first_run(vma, *addr, vma->vm_end);
		if (run.end)
			break;
	}
	*addr = run.start;
	return run.end;
}

/**
 * openmosix_install_guard - install a guard region of an image in the current guest
 * @start: first address
 * @end: first address after the region
 *
 * Return: 0, -ENOMEM, or -EINVAL unless the range consists of pages of one anonymous mapping.
 */
int openmosix_install_guard(unsigned long start, unsigned long end)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	int ret = -EINVAL;

	/* The page tables are allocated with the OOM killer enabled, and no room is reserved. */
	if (start < end && (long)((end - start) >> PMD_SHIFT) >= si_mem_available() / 2)
		return -ENOMEM;
	mmap_read_lock(mm);
	vma = vma_lookup(mm, start);
	/* Like a first page, a first guard region determines the anon_vma of its mapping. */
	if (vma && vma_is_anonymous(vma) && start < end && end <= vma->vm_end && PAGE_ALIGNED(end))
		ret = openmosix_share_anon_vma(mm, start);
	mmap_read_unlock(mm);
	return ret ?: do_madvise(mm, start, end - start, MADV_GUARD_INSTALL);
}

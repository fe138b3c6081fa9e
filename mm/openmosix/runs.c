// SPDX-License-Identifier: GPL-2.0-only
/*
 * The search for the pages that must migrate with a process, in runs of consecutive addresses.
 *
 * The entry points take mmap_lock for reading and hold no lock on return.
 */
#include <linux/mm.h>
#include <linux/openmosix/pages.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/vma.h>
#include <linux/pagemap.h>
#include <linux/pagewalk.h>
#include <linux/shmem_fs.h>

#include "internal.h"

/* A run of consecutive pages that are private to the process. */
struct run {
	unsigned long start;
	unsigned long nr;
	unsigned long max;
	bool blank;
};

/*
 * Check whether a private page is all zeros, so that its content need not be sent. A pinned page
 * does not qualify, because the holder of the pin may still write to it.
 */
static bool is_blank(struct vm_area_struct *vma, struct page *page)
{
	return vma_is_anonymous(vma) && !memchr_inv(page_address(page), 0, PAGE_SIZE) &&
	       !openmosix_is_pinned(&page, 1);
}

/*
 * Add pages to a run. Return 1 if the run has ended or is full. A run ends at a multiple of the
 * maximum length, so that the following runs are aligned and the receiver can use large folios.
 */
static int extend_run(struct run *run, unsigned long addr, unsigned long nr, bool blank)
{
	if (!run->nr) {
		run->start = addr;
		run->max -= (addr >> PAGE_SHIFT) % run->max;
		run->blank = blank;
	} else if (addr != run->start + run->nr * PAGE_SIZE || blank != run->blank) {
		return 1;
	}
	run->nr = min(run->nr + nr, run->max);
	return run->nr == run->max;
}

static int run_pte(pte_t *pte, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	struct run *run = walk->private;
	pte_t entry = ptep_get(pte);

	if (!openmosix_is_own(walk->vma, addr, entry))
		return !!run->nr;
	return extend_run(run, addr, 1,
			  pte_present(entry) && is_blank(walk->vma, pte_page(entry)));
}

/* A huge page is either entirely private or not at all, so there is no need to split it. */
static int run_pmd(pmd_t *pmd, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	spinlock_t *ptl = pmd_trans_huge_lock(pmd, walk->vma);
	struct run *run = walk->private;
	struct page *page = NULL;
	struct folio *folio;
	int done = 0;

	if (!ptl)
		return 0;
	if (pmd_present(*pmd)) {
		folio = vm_normal_folio_pmd(walk->vma, addr, *pmd);
		if (folio && folio_test_anon(folio))
			page = pmd_page(*pmd) + pte_index(addr);
		else
			done = !!run->nr;
	} else {
		done = extend_run(run, addr, (next - addr) >> PAGE_SHIFT, false);
	}
	for (; page && addr < next && !done; addr += PAGE_SIZE)
		done = extend_run(run, addr, 1, is_blank(walk->vma, page++));
	spin_unlock(ptl);
	walk->action = ACTION_CONTINUE;
	return done;
}

static const struct mm_walk_ops run_ops = {
	.pmd_entry = run_pmd,
	.pte_entry = run_pte,
	.walk_lock = PGWALK_RDLOCK,
};

/* Shared memory can have content without being mapped, so search the page cache. */
static void shmem_run(struct vm_area_struct *vma, unsigned long addr, unsigned long end,
		      struct run *run)
{
	struct address_space *mapping = vma->vm_file->f_mapping;
	unsigned long last = linear_page_index(vma, end - 1);
	unsigned long index = linear_page_index(vma, addr);

	if (!xa_find(&mapping->i_pages, &index, last, XA_PRESENT))
		return;
	run->start = vma->vm_start + ((index - vma->vm_pgoff) << PAGE_SHIFT);
	do {
		run->nr++;
		index++;
	} while (run->nr < run->max && index <= last && xa_load(&mapping->i_pages, index));
}

/* Like shmem_run(), for a family object, of which each mapping transfers a part. */
static void object_run(struct vm_area_struct *vma, unsigned long addr, struct run *run)
{
	unsigned long end = vma->vm_end;

	while (!run->nr && addr < vma->vm_end && openmosix_next_transfer_range(vma, &addr, &end)) {
		shmem_run(vma, addr, end, run);
		addr = end;
		end = vma->vm_end;
	}
}

/**
 * openmosix_next_run - find the next run of pages that must migrate with the process
 * @mm: address space
 * @addr: start of the search; set to the start of the run
 * @max: maximum length of the run
 * @scope: the shared memory to include
 * @blank: set if all pages of the run are zero
 *
 * Anonymous pages, resident or swapped, and shared memory must migrate. Untouched pages and clean
 * file pages are skipped.
 *
 * Return: the number of pages, 0 at the end, or -errno.
 */
long openmosix_next_run(struct mm_struct *mm, unsigned long *addr, unsigned long max,
			enum openmosix_page_scope scope, bool *blank)
{
	struct run run = { .max = max };
	struct vm_area_struct *vma;
	long ret = 0;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, *addr);
	for_each_vma(vmi, vma) {
		unsigned long start = max(*addr, vma->vm_start);

		if (openmosix_is_special(vma) || openmosix_is_home_resident(vma))
			continue;
		if ((vma->vm_flags & VM_MAYSHARE) && scope == OPENMOSIX_PAGES_PRIVATE)
			continue;
		if ((vma->vm_flags & VM_OPENMOSIX_FAMILY) && scope != OPENMOSIX_PAGES_FAMILY)
			continue;
		if (vma->vm_flags & VM_OPENMOSIX_FAMILY)
			object_run(vma, start, &run);
		else if (openmosix_is_shmem(vma) ||
			 (openmosix_is_delegated_file(vma) && vma_is_shmem(vma)))
			shmem_run(vma, start, vma->vm_end, &run);
		else if (openmosix_is_delegated_file(vma))
			extend_run(&run, start, (vma->vm_end - start) >> PAGE_SHIFT, false);
		else
			ret = walk_page_range(mm, start, vma->vm_end, &run_ops, &run);
		if (run.nr || ret < 0)
			break;
	}
	mmap_read_unlock(mm);
	/* The OOM reaper has freed pages, which the walk would take for untouched. */
	if (mm_flags_test(MMF_UNSTABLE, mm))
		return -ESRCH;
	if (ret < 0)
		return ret;
	*addr = run.start;
	*blank = run.blank;
	return run.nr;
}

/**
 * openmosix_next_shared_run - find the next run of populated shared memory pages
 * @mm: address space of a guest
 * @addr: start of the search; set to the start of the run
 * @end: end of the search
 * @max: maximum length of the run
 *
 * Return: the number of pages, 0 at the end.
 */
unsigned long openmosix_next_shared_run(struct mm_struct *mm, unsigned long *addr,
					unsigned long end, unsigned long max)
{
	struct run run = { .max = max };
	struct vm_area_struct *vma;

	guard(mmap_read_lock)(mm);
	VMA_ITERATOR(vmi, mm, *addr);
	for_each_vma_range(vmi, vma, end) {
		unsigned long from = max(*addr, vma->vm_start), to = min(end, vma->vm_end);

		if (openmosix_is_shmem(vma) && from < to)
			shmem_run(vma, from, to, &run);
		if (run.nr)
			break;
	}
	*addr = run.start;
	return run.nr;
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * Transparent huge pages of migrating processes.
 *
 * A guest uses huge pages where both its node and its home node allow them. Otherwise a sparse
 * process could outgrow its memory limit by migrating. Pages arrive in smaller runs, and are
 * collapsed after the process has resumed.
 */
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/openmosix/pages.h>

#include "../internal.h"

#ifdef CONFIG_TRANSPARENT_HUGEPAGE

/**
 * openmosix_huge_policy - get the use of huge pages that the home node allows a process
 * @mm: home address space
 * @no_huge: return value of openmosix_mm_claim()
 *
 * Return: a value of &enum openmosix_huge.
 */
u32 openmosix_huge_policy(struct mm_struct *mm, bool no_huge)
{
	if (no_huge || !hugepage_global_enabled())
		return OPENMOSIX_HUGE_NEVER;
	if (!hugepage_global_always() || mm_flags_test(MMF_DISABLE_THP_EXCEPT_ADVISED, mm))
		return OPENMOSIX_HUGE_ADVISED;
	return OPENMOSIX_HUGE_ALWAYS;
}

/**
 * openmosix_allow_huge - apply the home node's policy to the current guest, whose memory is complete
 * @policy: a value of &enum openmosix_huge
 */
void openmosix_allow_huge(u32 policy)
{
	if (policy == OPENMOSIX_HUGE_ADVISED)
		mm_flags_set(MMF_DISABLE_THP_EXCEPT_ADVISED, current->mm);
	if (policy == OPENMOSIX_HUGE_ADVISED || policy == OPENMOSIX_HUGE_ALWAYS)
		mm_flags_clear(MMF_DISABLE_THP_COMPLETELY, current->mm);
}

/* MADV_COLLAPSE would also copy the pages that a child shares, and so double the memory. */
static bool is_exclusive(struct vm_area_struct *vma, unsigned long addr, pte_t pte)
{
	struct page *page = pte_present(pte) ? vm_normal_page(vma, addr, pte) : NULL;

	return page && PageAnon(page) && PageAnonExclusive(page);
}

/* Does the process alone map every page in the range of one page table? */
static bool is_populated(struct vm_area_struct *vma, unsigned long addr)
{
	pmd_t *pmd = mm_find_pmd(vma->vm_mm, addr);
	unsigned int nr = 0;
	spinlock_t *ptl;
	pte_t *pte;

	pte = pmd ? pte_offset_map_lock(vma->vm_mm, pmd, addr, &ptl) : NULL;
	if (!pte)
		return false;
	while (nr < PTRS_PER_PTE && is_exclusive(vma, addr + nr * PAGE_SIZE, ptep_get(pte + nr)))
		nr++;
	pte_unmap_unlock(pte, ptl);
	return nr == PTRS_PER_PTE;
}

/* Find the next populated range at or above @addr that may become a huge page, or return 0. */
static unsigned long next_collapsible(struct mm_struct *mm, unsigned long addr)
{
	struct vm_area_struct *vma;

	guard(mmap_read_lock)(mm);
	VMA_ITERATOR(vmi, mm, addr);
	for_each_vma(vmi, vma) {
		if (!vma_is_anonymous(vma) || !vma->anon_vma ||
		    !thp_vma_allowable_order(vma, vma->vm_flags, TVA_KHUGEPAGED, PMD_ORDER))
			continue;
		for (addr = ALIGN(max(addr, vma->vm_start), PMD_SIZE);
		     addr + PMD_SIZE <= vma->vm_end; addr += PMD_SIZE) {
			if (!mm_find_pmd(mm, addr))
				addr = (addr | (PUD_SIZE - 1)) & PMD_MASK;
			else if (is_populated(vma, addr))
				return addr;
			cond_resched();
		}
		addr = vma->vm_end;
	}
	return 0;
}

/**
 * openmosix_collapse_next - turn the next fully populated range into a huge page
 * @mm: address space
 * @addr: start of the search
 *
 * Return: the address at which to continue, or 0 at the end or if no huge page is available.
 */
unsigned long openmosix_collapse_next(struct mm_struct *mm, unsigned long addr)
{
	int ret;

	addr = next_collapsible(mm, addr);
	if (!addr)
		return 0;
	ret = do_madvise(mm, addr, PMD_SIZE, MADV_COLLAPSE);
	return ret == -ENOMEM || ret == -EBUSY ? 0 : addr + PMD_SIZE;
}

#else /* !CONFIG_TRANSPARENT_HUGEPAGE */

u32 openmosix_huge_policy(struct mm_struct *mm, bool no_huge)
{
	return OPENMOSIX_HUGE_NEVER;
}

void openmosix_allow_huge(u32 policy)
{
}

unsigned long openmosix_collapse_next(struct mm_struct *mm, unsigned long addr)
{
	return 0;
}

#endif /* CONFIG_TRANSPARENT_HUGEPAGE */

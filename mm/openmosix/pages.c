// SPDX-License-Identifier: GPL-2.0-only
/*
 * Page tables of migrated processes.
 *
 * The home node keeps the layout of the address space and the guest keeps the pages
 * (Documentation/openmosix/internals/memory.rst). These functions populate and clear page tables;
 * runs.c finds the pages to send. The policy is in openmosix/.
 *
 * The entry points take mmap_lock for reading and hold no lock on return. Installing a page may
 * also take it for writing, to grow a stack or to share an anon_vma.
 */
#include <linux/highmem.h>
#include <linux/hugetlb.h>
#include <linux/leafops.h>
#include <linux/mm.h>
#include <linux/mm_inline.h>
#include <linux/memcontrol.h>
#include <linux/openmosix/pages.h>
#include <linux/openmosix/vma.h>
#include <linux/pagemap.h>
#include <linux/rmap.h>
#include <linux/shmem_fs.h>
#include <linux/swapops.h>

#include <asm/tlb.h>

#include "../internal.h"
#include "internal.h"

/* Never invoke the OOM killer: without memory, a migration fails and other callers wait. */
#define GFP_PAGE	(GFP_HIGHUSER_MOVABLE | __GFP_NORETRY | __GFP_NOWARN)

/* Large folios are opportunistic, and never trigger reclaim or compaction. */
#define GFP_LARGE_FOLIO	(GFP_PAGE & ~__GFP_RECLAIM)

/* Minimum number of pages for which a large folio is allocated. */
#define MIN_LARGE_FOLIO_PAGES	64

/**
 * openmosix_get_pages - fault in pages of an address space and take references on them
 * @mm: address space
 * @addr: page-aligned start
 * @nr: number of pages
 * @pages: filled in; release with openmosix_put_pages()
 *
 * Return: the number of pages held, or -errno.
 */
long openmosix_get_pages(struct mm_struct *mm, unsigned long addr, unsigned long nr,
			 struct page **pages)
{
	int locked = 1;
	long ret;

	mmap_read_lock(mm);
	ret = get_user_pages_remote(mm, addr, nr, FOLL_FORCE, pages, &locked);
	if (locked)
		mmap_read_unlock(mm);
	return ret;
}

/**
 * openmosix_put_pages - drop the references taken by openmosix_get_pages()
 */
void openmosix_put_pages(struct page **pages, unsigned long nr)
{
	release_pages(pages, nr);
}

/* Check whether transparent huge pages are enabled. */
static bool allows_large_folios(void)
{
#ifdef CONFIG_TRANSPARENT_HUGEPAGE
	return hugepage_global_enabled();
#else
	return false;
#endif
}

/**
 * openmosix_new_pages - allocate pages for incoming data
 * @pages: filled in; release with openmosix_put_pages()
 * @nr: number of pages
 *
 * Return: the number of pages allocated, which is less than @nr if memory is short.
 */
unsigned long openmosix_new_pages(struct page **pages, unsigned long nr)
{
	unsigned long got = 0;
	struct folio *folio = NULL;

	if (nr >= MIN_LARGE_FOLIO_PAGES && is_power_of_2(nr) && allows_large_folios())
		folio = folio_alloc(GFP_LARGE_FOLIO, ilog2(nr));
	if (folio) {
		folio_ref_add(folio, nr - 1);
		for (; got < nr; got++)
			pages[got] = folio_page(folio, got);
	}
	while (got < nr && (pages[got] = alloc_page(GFP_PAGE)))
		got++;
	return got;
}

/* Replace the new pages of a large folio with order-0 copies. */
static int copy_to_base_pages(struct page **pages, unsigned long nr)
{
	for (unsigned long i = 0; i < nr; i++) {
		struct page *page = alloc_page(GFP_PAGE);

		if (!page)
			return -ENOMEM;
		copy_page(page_address(page), page_address(pages[i]));
		put_page(pages[i]);
		pages[i] = page;
	}
	return 0;
}

static bool ptes_are_none(pte_t *pte, unsigned long nr)
{
	while (nr--)
		if (!pte_none(ptep_get(pte + nr)))
			return false;
	return true;
}

/* Like get_locked_pte(), but splits the mapping of a huge page. */
static pte_t *lock_ptes(struct vm_area_struct *vma, unsigned long addr, spinlock_t **ptl)
{
	struct mm_struct *mm = vma->vm_mm;
	p4d_t *p4d = p4d_alloc(mm, pgd_offset(mm, addr), addr);
	pud_t *pud = p4d ? pud_alloc(mm, p4d, addr) : NULL;
	pmd_t *pmd = pud ? pmd_alloc(mm, pud, addr) : NULL;
	pte_t *pte = NULL;

	/* Another thread may fault in a huge page until there is a page table. */
	while (pmd && !pte) {
		split_huge_pmd(vma, pmd, addr);
		if (pte_alloc(mm, pmd))
			break;
		pte = pte_offset_map_lock(mm, pmd, addr, ptl);
	}
	return pte;
}

/*
 * Map new pages, replacing existing entries. The range lies within one page table, and the pages
 * are either one large folio or all order 0.
 */
static int put_anon(struct vm_area_struct *vma, unsigned long addr, struct page **pages,
		    unsigned long nr)
{
	unsigned long step = folio_nr_pages(page_folio(*pages));
	struct mm_struct *mm = vma->vm_mm;
	spinlock_t *ptl;
	pte_t *pte;

	if (anon_vma_prepare(vma))
		return -ENOMEM;
	for (unsigned long i = 0; i < nr; i += step) {
		struct folio *folio = page_folio(pages[i]);

		if (mem_cgroup_charge(folio, mm, GFP_KERNEL | __GFP_RETRY_MAYFAIL))
			return -ENOMEM;
		/* A write after fork() may unmap part of the folio and queue a deferred split. */
		if (folio_order(folio) > 1 && folio_memcg_alloc_deferred(folio))
			return -ENOMEM;
	}
	for (;;) {
		pte = lock_ptes(vma, addr, &ptl);
		if (!pte)
			return -ENOMEM;
		if (ptes_are_none(pte, nr))
			break;
		pte_unmap_unlock(pte, ptl);
		/* Zapping keeps a guard page. The content is discarded, as by the madvise(). */
		if (openmosix_has_guards(vma, addr, addr + nr * PAGE_SIZE))
			return nr == 1 ? 0 : -EFAULT;
		zap_vma_range(vma, addr, nr * PAGE_SIZE);
	}
	for (unsigned long i = 0; i < nr; i += step, addr += step * PAGE_SIZE) {
		struct folio *folio = page_folio(pages[i]);
		pte_t entry = pte_mkyoung(pte_mkdirty(folio_mk_pte(folio, vma->vm_page_prot)));

		if (vma->vm_flags & VM_WRITE)
			entry = pte_mkwrite(entry, vma);
		folio_ref_add(folio, step);
		__folio_mark_uptodate(folio);
		folio_add_new_anon_rmap(folio, vma, addr, RMAP_EXCLUSIVE);
		folio_add_lru_vma(folio, vma);
		set_ptes(mm, addr, pte + i, entry, step);
		update_mmu_cache_range(NULL, vma, addr, pte + i, step);
	}
	add_mm_counter(mm, MM_ANONPAGES, nr);
	pte_unmap_unlock(pte, ptl);
	return 0;
}

/*
 * Allocate through ->fault(), which does not use huge pages for these mappings. With a huge page,
 * the neighboring pages would be mistaken for content.
 */
static int put_shmem(struct vm_area_struct *vma, unsigned long addr, struct page **pages,
		     unsigned long nr)
{
	struct address_space *mapping = vma->vm_file->f_mapping;
	/* Another member of the family may be filling the same object. */
	gfp_t old_gfp = mapping_gfp_mask(mapping) & ~(__GFP_NORETRY | __GFP_NOWARN);
	struct page *page;
	int ret = 0;

	mapping_set_gfp_mask(mapping, GFP_PAGE);
	for (; nr; nr--, addr += PAGE_SIZE) {
		ret = openmosix_find_page(vma, addr, FAULT_FLAG_WRITE, &page);
		if (ret)
			break;
		copy_page(page_address(page), page_address(*pages++));
		set_page_dirty(page);
		unlock_page(page);
		put_page(page);
	}
	mapping_set_gfp_mask(mapping, old_gfp);
	/* The tmpfs of an unlinked file may be full. The fault reports only SIGBUS. */
	if (ret == -EFAULT && !(mapping->host->i_sb->s_flags & SB_KERNMOUNT) &&
	    linear_page_index(vma, addr) < DIV_ROUND_UP(i_size_read(mapping->host), PAGE_SIZE))
		return -ENOSPC;
	return ret;
}

/* Check whether private base pages can be installed in @vma. */
bool openmosix_accepts_anon_pages(const struct vm_area_struct *vma)
{
	return !openmosix_is_special(vma) && !is_vm_hugetlb_page(vma) &&
	       !(vma->vm_flags & (VM_MAYSHARE | VM_IO | VM_PFNMAP | VM_MIXEDMAP | VM_SHADOW_STACK));
}

/**
 * openmosix_map_pages - install new pages in an address space
 * @mm: address space
 * @addr: page-aligned address of the first page
 * @pages: filled pages from openmosix_new_pages(); the caller must still release them, and must not
 *	otherwise use them
 * @nr: number of pages
 *
 * Existing pages in the range are replaced. Guard pages stay.
 *
 * Return: 0, -EFAULT without a mapping, -ENOMEM, or as openmosix_store_pages().
 */
int openmosix_map_pages(struct mm_struct *mm, unsigned long addr, struct page **pages,
			unsigned long nr)
{
	struct vm_area_struct *vma;
	unsigned long batch;
	int ret = 0;
	bool stack;

	mmap_read_lock(mm);
	for (; nr && !ret; addr += batch * PAGE_SIZE, pages += batch, nr -= batch) {
		ret = openmosix_share_anon_vma(mm, addr);
		if (ret)
			break;
		vma = find_vma(mm, addr);
		if (!vma || addr < vma->vm_start) {
			stack = vma && (vma->vm_flags & VM_GROWSDOWN);
			/*
			 * The stack may have grown on the guest's node. If it cannot grow here, the
			 * process remains on that node.
			 */
			vma = openmosix_grow_stack(mm, addr);
			if (!vma)
				return stack ? -ENOMEM : -EFAULT;
		}
		/* Stay within one mapping and one page table. */
		batch = min(nr, (pmd_addr_end(addr, vma->vm_end) - addr) >> PAGE_SHIFT);
		if (openmosix_has_guards(vma, addr, addr + batch * PAGE_SIZE))
			batch = 1;
		ret = -EFAULT;
		if (batch < nr && folio_test_large(page_folio(*pages)) &&
		    copy_to_base_pages(pages, nr))
			ret = -ENOMEM;
		else if (openmosix_is_retained(vma))
			ret = openmosix_store_pages(vma, addr, pages, batch);
		else if (openmosix_is_shmem(vma))
			ret = put_shmem(vma, addr, pages, batch);
		else if (openmosix_accepts_anon_pages(vma))
			ret = put_anon(vma, addr, pages, batch);
	}
	mmap_read_unlock(mm);
	return ret;
}

/**
 * openmosix_put_page - install a page with the given content
 * @mm: address space
 * @addr: page-aligned address
 * @data: a page of bytes
 *
 * Return: as openmosix_map_pages().
 */
int openmosix_put_page(struct mm_struct *mm, unsigned long addr, const void *data)
{
	struct page *page;
	int ret = -ENOMEM;

	if (openmosix_new_pages(&page, 1)) {
		memcpy(page_address(page), data, PAGE_SIZE);
		ret = openmosix_map_pages(mm, addr, &page, 1);
		put_page(page);
	}
	return ret;
}

/**
 * openmosix_supply_page - give a guest a private page, unless it has one
 * @mm: address space of the guest, whose threads may be running
 * @addr: page-aligned address
 * @data: a page of bytes
 *
 * Return: 0, -EFAULT without a private mapping, or -ENOMEM.
 */
int openmosix_supply_page(struct mm_struct *mm, unsigned long addr, const void *data)
{
	struct vm_area_struct *vma;
	struct page *page;
	int ret = -EFAULT;

	if (!openmosix_new_pages(&page, 1))
		return -ENOMEM;
	memcpy(page_address(page), data, PAGE_SIZE);
	mmap_write_lock(mm);
	vma = vma_lookup(mm, addr);
	if (vma && openmosix_accepts_anon_pages(vma)) {
		/* No thread may copy the page between the check and its replacement. */
		vma_start_write(vma);
		ret = openmosix_has_own_page(mm, addr) ? 0 : put_anon(vma, addr, &page, 1);
	}
	mmap_write_unlock(mm);
	put_page(page);
	return ret;
}

/* Free the shared memory behind a range, unless the home node retains it. */
void openmosix_drop_shmem(struct vm_area_struct *vma, unsigned long start, unsigned long len)
{
	loff_t pos = (loff_t)linear_page_index(vma, start) << PAGE_SHIFT;

	if (openmosix_is_shmem(vma) && !openmosix_is_retained(vma))
		shmem_truncate_range(file_inode(vma->vm_file), pos, pos + len - 1);
}

/**
 * openmosix_release - free the memory of a process that has migrated away
 * @mm: home address space
 *
 * The mappings and guard regions stay; the pages and the empty page tables are freed. Files keep
 * their content.
 */
void openmosix_release(struct mm_struct *mm)
{
	struct zap_details details = { .reclaim_pt = true };
	struct vm_area_struct *vma;
	struct mmu_gather tlb;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		if (openmosix_is_special(vma))
			continue;
		tlb_gather_mmu(&tlb, mm);
		zap_vma_range_batched(&tlb, vma, vma->vm_start, vma->vm_end - vma->vm_start,
				      &details);
		tlb_finish_mmu(&tlb);
		openmosix_drop_shmem(vma, vma->vm_start, vma->vm_end - vma->vm_start);
	}
	mmap_read_unlock(mm);
}

/**
 * openmosix_is_probe - check whether a fault comes from installing a uprobe
 * @vmf: the fault
 *
 * Such a fault writes to the code of another process and does not allow dropping the lock.
 */
bool openmosix_is_probe(const struct vm_fault *vmf)
{
	const unsigned int flags = vmf->flags;

	return (flags & FAULT_FLAG_WRITE) && (flags & FAULT_FLAG_REMOTE) &&
	       !(flags & FAULT_FLAG_ALLOW_RETRY) && vmf->vma->vm_file &&
	       (vmf->vma->vm_flags & (VM_EXEC | VM_WRITE | VM_MAYSHARE)) == VM_EXEC;
}

/**
 * openmosix_unlock_fault - drop the lock of a fault before network I/O
 * @vmf: a fault with FAULT_FLAG_ALLOW_RETRY
 */
void openmosix_unlock_fault(struct vm_fault *vmf)
{
	release_fault_lock(vmf);
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * Page tables of migrated processes.
 *
 * Home keeps the layout of the address space and the guest keeps the pages
 * (Documentation/openmosix/internals/migration.rst). These functions walk, fill and empty
 * page tables; what is done when, is decided in openmosix/.
 *
 * All take mmap_lock for reading themselves and hold no lock on return.
 */
#include <linux/highmem.h>
#include <linux/hugetlb.h>
#include <linux/leafops.h>
#include <linux/mm.h>
#include <linux/mm_inline.h>
#include <linux/memcontrol.h>
#include <linux/openmosix_edge.h>
#include <linux/openmosix_mm.h>
#include <linux/pagemap.h>
#include <linux/pagewalk.h>
#include <linux/rmap.h>
#include <linux/shmem_fs.h>
#include <linux/swapops.h>

#include <asm/tlb.h>

#include "../internal.h"
#include "internal.h"

/* The node kills nobody for it: without memory a move fails, and all else waits. */
#define GFP_PAGE	(GFP_HIGHUSER_MOVABLE | __GFP_NORETRY | __GFP_NOWARN)

/* The same for pages in one piece, if there is one: nothing is moved or freed for it. */
#define GFP_PIECE	(GFP_PAGE & ~__GFP_RECLAIM)

/* Pages that are worth to be one piece. */
#define PIECE	64

/* A run of pages that only the process itself has. */
struct run {
	unsigned long start;
	unsigned long nr;
	unsigned long max;
	bool blank;
};

/*
 * Has a page of private memory nothing but zeros? Then its content need not travel.
 * One that somebody else holds may be about to get some.
 */
static bool is_blank(struct vm_area_struct *vma, struct page *page)
{
	return vma_is_anonymous(vma) && !memchr_inv(page_address(page), 0, PAGE_SIZE) &&
	       !openmosix_is_pinned(&page, 1);
}

/*
 * Adds pages to a run; 1 if it is over, or long enough. The first ends where the longest
 * that begins earlier would: those behind it can be in one piece where they arrive.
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

/* A huge page is all the process's own, or none of it. It need not be split for that. */
static int run_pmd(pmd_t *pmd, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	spinlock_t *ptl = pmd_trans_huge_lock(pmd, walk->vma);
	struct run *run = walk->private;
	struct page *page = NULL;
	struct folio *folio;
	int over = 0;

	if (!ptl)
		return 0;
	if (pmd_present(*pmd)) {
		folio = vm_normal_folio_pmd(walk->vma, addr, *pmd);
		if (folio && folio_test_anon(folio))
			page = pmd_page(*pmd) + pte_index(addr);
		else
			over = !!run->nr;
	} else {
		over = extend_run(run, addr, (next - addr) >> PAGE_SHIFT, false);
	}
	for (; page && addr < next && !over; addr += PAGE_SIZE)
		over = extend_run(run, addr, 1, is_blank(walk->vma, page++));
	spin_unlock(ptl);
	walk->action = ACTION_CONTINUE;
	return over;
}

static const struct mm_walk_ops run_ops = {
	.pmd_entry = run_pmd,
	.pte_entry = run_pte,
	.walk_lock = PGWALK_RDLOCK,
};

/* Shared memory need not be mapped to have content: ask its page cache. */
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

/* The same for an object of a family, of which each mapping brings a part. */
static void object_run(struct vm_area_struct *vma, unsigned long addr, struct run *run)
{
	unsigned long end = vma->vm_end;

	while (!run->nr && addr < vma->vm_end && openmosix_next_brought(vma, &addr, &end)) {
		shmem_run(vma, addr, end, run);
		addr = end;
		end = vma->vm_end;
	}
}

/**
 * openmosix_next_run - find pages that must travel with the process
 * @mm: address space
 * @addr: where to search from; the start of the run on return
 * @max: longest run wanted
 * @objects: the process leaves home, and may bring memory of its family
 * @blank: whether they are all zeros, on return
 *
 * These are anonymous pages, in memory or in swap, and shared memory. Pages
 * never touched and clean file pages are not among them.
 *
 * Return: the number of pages, 0 at the end, or -errno.
 */
long openmosix_next_run(struct mm_struct *mm, unsigned long *addr, unsigned long max,
			bool objects, bool *blank)
{
	struct run run = { .max = max };
	struct vm_area_struct *vma;
	long ret = 0;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, *addr);
	for_each_vma(vmi, vma) {
		unsigned long start = max(*addr, vma->vm_start);

		if (openmosix_is_special(vma) || openmosix_is_kept(vma))
			continue;
		if ((vma->vm_flags & VM_OPENMOSIX_FAMILY) && !objects)
			continue;
		if (vma->vm_flags & VM_OPENMOSIX_FAMILY)
			object_run(vma, start, &run);
		else if (openmosix_is_shmem(vma) || (openmosix_is_taken(vma) && vma_is_shmem(vma)))
			shmem_run(vma, start, vma->vm_end, &run);
		else if (openmosix_is_taken(vma))
			extend_run(&run, start, (vma->vm_end - start) >> PAGE_SHIFT, false);
		else
			ret = walk_page_range(mm, start, vma->vm_end, &run_ops, &run);
		if (run.nr || ret < 0)
			break;
	}
	mmap_read_unlock(mm);
	if (ret < 0)
		return ret;
	*addr = run.start;
	*blank = run.blank;
	return run.nr;
}

/**
 * openmosix_next_shared_run - find pages of shared memory that have content
 * @mm: address space of a guest
 * @addr: where to search from; the start of the run on return
 * @end: where to stop
 * @max: longest run wanted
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

/**
 * openmosix_get_pages - hold pages of an address space, faulting them in
 * @mm: address space
 * @addr: page-aligned start
 * @nr: how many
 * @pages: filled in; give back with openmosix_put_pages()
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

/** openmosix_put_pages - let go of what openmosix_get_pages() holds */
void openmosix_put_pages(struct page **pages, unsigned long nr)
{
	release_pages(pages, nr);
}

/* May memory be in pieces of many pages? */
static bool allows_pieces(void)
{
#ifdef CONFIG_TRANSPARENT_HUGEPAGE
	return hugepage_global_enabled();
#else
	return false;
#endif
}

/**
 * openmosix_new_pages - make pages for what will come
 * @pages: room for them; give back with openmosix_put_pages()
 * @nr: how many
 *
 * Return: how many there are now, fewer than @nr if memory is short.
 */
unsigned long openmosix_new_pages(struct page **pages, unsigned long nr)
{
	unsigned long got = 0;
	struct folio *piece = NULL;

	if (nr >= PIECE && is_power_of_2(nr) && allows_pieces())
		piece = folio_alloc(GFP_PIECE, ilog2(nr));
	if (piece) {
		folio_ref_add(piece, nr - 1);
		for (; got < nr; got++)
			pages[got] = folio_page(piece, got);
	}
	while (got < nr && (pages[got] = alloc_page(GFP_PAGE)))
		got++;
	return got;
}

/* Has new pages that are one piece lie anywhere. */
static int take_apart(struct page **pages, unsigned long nr)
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

static bool are_none(pte_t *pte, unsigned long nr)
{
	while (nr--)
		if (!pte_none(ptep_get(pte + nr)))
			return false;
	return true;
}

/* Maps new pages in place of what is there. One table has all their entries, and they are one piece or single ones. */
static int put_anon(struct vm_area_struct *vma, unsigned long addr, struct page **pages,
		    unsigned long nr)
{
	unsigned long piece = folio_nr_pages(page_folio(*pages));
	struct mm_struct *mm = vma->vm_mm;
	spinlock_t *ptl;
	pte_t *pte;

	if (anon_vma_prepare(vma))
		return -ENOMEM;
	for (unsigned long i = 0; i < nr; i += piece) {
		struct folio *folio = page_folio(pages[i]);

		if (mem_cgroup_charge(folio, mm, GFP_KERNEL | __GFP_RETRY_MAYFAIL))
			return -ENOMEM;
		/* A child may write to a part of it, which splits it. */
		if (folio_order(folio) > 1 && folio_memcg_alloc_deferred(folio))
			return -ENOMEM;
	}
	for (;;) {
		pte = get_locked_pte(mm, addr, &ptl);
		if (!pte)
			return -ENOMEM;
		if (are_none(pte, nr))
			break;
		pte_unmap_unlock(pte, ptl);
		zap_vma_range(vma, addr, nr * PAGE_SIZE);
	}
	for (unsigned long i = 0; i < nr; i += piece, addr += piece * PAGE_SIZE) {
		struct folio *folio = page_folio(pages[i]);
		pte_t entry = pte_mkyoung(pte_mkdirty(folio_mk_pte(folio, vma->vm_page_prot)));

		if (vma->vm_flags & VM_WRITE)
			entry = pte_mkwrite(entry, vma);
		folio_ref_add(folio, piece);
		__folio_mark_uptodate(folio);
		folio_add_new_anon_rmap(folio, vma, addr, RMAP_EXCLUSIVE);
		folio_add_lru_vma(folio, vma);
		set_ptes(mm, addr, pte + i, entry, piece);
		update_mmu_cache_range(NULL, vma, addr, pte + i, piece);
	}
	add_mm_counter(mm, MM_ANONPAGES, nr);
	pte_unmap_unlock(pte, ptl);
	return 0;
}

/* The mapping's own fault knows that huge pages are kept out: the pages around would be taken for content. */
static int put_shmem(struct vm_area_struct *vma, unsigned long addr, struct page **pages,
		     unsigned long nr)
{
	struct address_space *mapping = vma->vm_file->f_mapping;
	gfp_t usual = mapping_gfp_mask(mapping);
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
	mapping_set_gfp_mask(mapping, usual);
	return ret;
}

/* Can pages of the process's own be mapped there, one by one? */
static bool takes_pages(const struct vm_area_struct *vma)
{
	return !openmosix_is_special(vma) && !is_vm_hugetlb_page(vma) &&
	       !(vma->vm_flags & (VM_MAYSHARE | VM_IO | VM_PFNMAP | VM_MIXEDMAP | VM_SHADOW_STACK));
}

/**
 * openmosix_map_pages - have an address space take over pages
 * @mm: address space
 * @addr: page-aligned address of the first
 * @pages: new pages with their content, from openmosix_new_pages(); the caller
 *	still gives them back, and does nothing else with them
 * @nr: how many
 *
 * Whatever is mapped there is replaced.
 *
 * Return: 0, -EFAULT without a mapping, -ENOMEM, or as openmosix_store_pages().
 */
int openmosix_map_pages(struct mm_struct *mm, unsigned long addr, struct page **pages,
			unsigned long nr)
{
	struct vm_area_struct *vma;
	unsigned long some;
	int ret = 0;
	bool stack;

	mmap_read_lock(mm);
	for (; nr && !ret; addr += some * PAGE_SIZE, pages += some, nr -= some) {
		vma = find_vma(mm, addr);
		if (!vma || addr < vma->vm_start) {
			stack = vma && (vma->vm_flags & VM_GROWSDOWN);
			/* It may have grown while it was away. If there is no room here, it stays there. */
			vma = openmosix_grow_stack(mm, addr);
			if (!vma)
				return stack ? -ENOMEM : -EFAULT;
		}
		/* As many as one mapping has, and one table. */
		some = min(nr, (pmd_addr_end(addr, vma->vm_end) - addr) >> PAGE_SHIFT);
		ret = -EFAULT;
		if (some < nr && folio_test_large(page_folio(*pages)) && take_apart(pages, nr))
			ret = -ENOMEM;
		else if (openmosix_is_retained(vma))
			ret = openmosix_store_pages(vma, addr, pages, some);
		else if (openmosix_is_shmem(vma))
			ret = put_shmem(vma, addr, pages, some);
		else if (takes_pages(vma))
			ret = put_anon(vma, addr, pages, some);
	}
	mmap_read_unlock(mm);
	return ret;
}

/**
 * openmosix_put_page - give a page its content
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

/* Frees the shared memory behind a range, unless home retains it. */
void openmosix_drop_shmem(struct vm_area_struct *vma, unsigned long start, unsigned long len)
{
	loff_t pos = (loff_t)linear_page_index(vma, start) << PAGE_SHIFT;

	if (openmosix_is_shmem(vma) && !openmosix_is_retained(vma))
		shmem_truncate_range(file_inode(vma->vm_file), pos, pos + len - 1);
}

/**
 * openmosix_release - free the memory of a process that has left
 * @mm: its home address space
 *
 * The mappings stay; their pages and page tables are freed. Files keep their content.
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
 * openmosix_is_probe - does a fault come from an uprobe that is being set?
 * @vmf: the fault
 *
 * It writes to the code of a program that somebody else runs, and does not allow
 * to drop the lock.
 */
bool openmosix_is_probe(const struct vm_fault *vmf)
{
	const unsigned int flags = vmf->flags;

	return (flags & FAULT_FLAG_WRITE) && (flags & FAULT_FLAG_REMOTE) &&
	       !(flags & FAULT_FLAG_ALLOW_RETRY) && vmf->vma->vm_file &&
	       (vmf->vma->vm_flags & (VM_EXEC | VM_WRITE | VM_MAYSHARE)) == VM_EXEC;
}

/**
 * openmosix_unlock_fault - drop what a fault holds, before the network is used
 * @vmf: a fault with FAULT_FLAG_ALLOW_RETRY
 */
void openmosix_unlock_fault(struct vm_fault *vmf)
{
	release_fault_lock(vmf);
}

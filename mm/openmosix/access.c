// SPDX-License-Identifier: GPL-2.0-only
/*
 * Access to the pages of migrated processes: copying pages and patching bytes without creating page
 * table entries. The functions that install and free pages are in mm/openmosix/pages.c.
 *
 * The entry points take mmap_lock and hold no lock on return. The exceptions are the functions
 * declared in mm/openmosix/internal.h, whose callers hold mmap_lock.
 */
#include <linux/leafops.h>
#include <linux/mm.h>
#include <linux/openmosix/home_file.h>
#include <linux/openmosix/hooks/mm.h>
#include <linux/openmosix/pages.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/vma.h>
#include <linux/pagemap.h>
#include <linux/pagewalk.h>
#include <linux/sched/signal.h>
#include <linux/secretmem.h>
#include <linux/shmem_fs.h>
#include <linux/swapops.h>

#include "../internal.h"
#include "internal.h"

/* Check whether @pte refers to content that is private to the process. */
bool openmosix_is_own(struct vm_area_struct *vma, unsigned long addr, pte_t pte)
{
	struct page *page;

	if (pte_none(pte))
		return false;
	if (!pte_present(pte)) {
		softleaf_t entry = softleaf_from_pte(pte);

		/* A poisoned page must not read as zeros: an access has to fail. */
		if (softleaf_is_swap(entry) || softleaf_is_hwpoison(entry) ||
		    softleaf_is_poison_marker(entry))
			return true;
		/* A migration entry may refer to a file page. */
		return softleaf_has_pfn(entry) && folio_test_anon(softleaf_to_folio(entry));
	}
	page = vm_normal_page(vma, addr, pte);
	return page ? PageAnon(page) : openmosix_is_cleared_copy(vma, pte);
}

/*
 * Look up a page through the ->fault() handler of @vma, without mapping the page. Return 0 with the
 * page locked and referenced, -ENOMEM, or -EFAULT if there is no page.
 */
int openmosix_find_page(struct vm_area_struct *vma, unsigned long addr, enum fault_flag flags,
			struct page **page)
{
	struct vm_fault vmf = {
		.vma = vma,
		.gfp_mask = mapping_gfp_mask(vma->vm_file->f_mapping) | __GFP_FS | __GFP_IO,
		.pgoff = linear_page_index(vma, addr),
		.address = addr,
		.real_address = addr,
		.flags = flags,
	};
	/* Only these mappings install their own entries and then return VM_FAULT_NOPAGE. */
	bool installs = vma_is_dax(vma) || (vma->vm_flags & (VM_IO | VM_PFNMAP | VM_MIXEDMAP));
	vm_fault_t ret;

	/* Secret pages are not in the direct map, through which the callers copy. */
	if (vma_is_secretmem(vma))
		return -EFAULT;
	/* Otherwise VM_FAULT_NOPAGE means "retry", for example after oMFS obtained a lease. */
	do {
		cond_resched();
		ret = openmosix_guard_fault(vma, flags, vma->vm_ops->fault(&vmf));
	} while (ret == VM_FAULT_NOPAGE && !installs && !fatal_signal_pending(current));
	if (ret & VM_FAULT_OOM)
		return -ENOMEM;
	if (ret & (VM_FAULT_ERROR | VM_FAULT_NOPAGE | VM_FAULT_RETRY))
		return -EFAULT;
	if (!(ret & VM_FAULT_LOCKED))
		lock_page(vmf.page);
	*page = vmf.page;
	return 0;
}

/* Take references on pages of one file mapping, through its ->fault() handler. */
static long file_pages(struct vm_area_struct *vma, unsigned long addr, unsigned long end,
		       struct page **pages)
{
	long nr = 0;
	int ret;

	for (; addr < end; addr += PAGE_SIZE) {
		ret = openmosix_find_page(vma, addr, 0, &pages[nr]);
		if (ret)
			return nr ?: ret;
		unlock_page(pages[nr++]);
	}
	return nr;
}

/**
 * openmosix_get_file_pages - take references on pages of a mapped file
 * @mm: home address space
 * @addr: address at which the first page is mapped
 * @file_ref: the file range that the guest maps at @addr
 * @nr: number of pages
 * @pages: filled in; release with openmosix_put_pages()
 *
 * The pages come from the page cache and are not mapped. Private copies on the home node, such as a
 * page with a uprobe breakpoint, are ignored.
 *
 * Return: the number of consecutive pages, -ENOMEM, -EFAULT beyond the end of the file, or -ESTALE
 * if the mapping has been replaced.
 */
long openmosix_get_file_pages(struct mm_struct *mm, unsigned long addr,
			      const struct openmosix_file_ref *file_ref, unsigned long nr,
			      struct page **pages)
{
	unsigned long next = addr, end = addr + nr * PAGE_SIZE;
	struct vm_area_struct *vma;
	long found = 0, ret = -ESTALE;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, next);
	for_each_vma_range(vmi, vma, end) {
		if (vma->vm_start > next || !vma->vm_file || openmosix_is_shmem(vma) ||
		    linear_page_index(vma, next) != file_ref->page + found ||
		    openmosix_file_id(vma->vm_file) != file_ref->file)
			break;
		ret = file_pages(vma, next, min(end, vma->vm_end), pages + found);
		if (ret < 0)
			break;
		found += ret;
		next += ret * PAGE_SIZE;
		if (next < vma->vm_end)
			break;
	}
	mmap_read_unlock(mm);
	return found ?: ret;
}

struct held_page {
	struct page *page;
	/* Whether the zero page counts as content in anonymous memory too. */
	bool with_zeros;
};

static int hold_pte(pte_t *pte, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	struct held_page *held = walk->private;
	pte_t entry = ptep_get(pte);
	bool is_zero = pte_present(entry) && is_zero_pfn(pte_pfn(entry));

	if (openmosix_is_guard(entry))
		return -EFAULT;
	if (!(is_zero && held->with_zeros) && !openmosix_is_own(walk->vma, addr, entry))
		return 0;
	/* The page is swapped out or under page migration. */
	if (!pte_present(entry))
		return -EAGAIN;
	held->page = pte_page(entry);
	get_page(held->page);
	return 0;
}

/* Without this callback the walk would split the mapping of a huge page. */
static int hold_pmd(pmd_t *pmd, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	spinlock_t *ptl = pmd_trans_huge_lock(pmd, walk->vma);
	struct held_page *held = walk->private;
	struct folio *folio;

	if (!ptl)
		return 0;
	if (pmd_present(*pmd)) {
		folio = vm_normal_folio_pmd(walk->vma, addr, *pmd);
		if (folio && folio_test_anon(folio)) {
			held->page = pmd_page(*pmd) + pte_index(addr);
			get_page(held->page);
		}
		walk->action = ACTION_CONTINUE;
	}
	spin_unlock(ptl);
	return 0;
}

static const struct mm_walk_ops hold_ops = {
	.pmd_entry = hold_pmd,
	.pte_entry = hold_pte,
	.walk_lock = PGWALK_RDLOCK,
};

static int copy_shmem(struct vm_area_struct *vma, unsigned long addr, void *data)
{
	struct address_space *mapping = vma->vm_file->f_mapping;
	pgoff_t index = linear_page_index(vma, addr);
	struct page *page;

	if (!xa_load(&mapping->i_pages, index))
		return 0;
	/* Also fails if the page is poisoned. */
	page = shmem_read_mapping_page_gfp(mapping, index, GFP_HIGHUSER_MOVABLE);
	if (IS_ERR(page))
		return PTR_ERR(page);
	memcpy(data, page_address(page), PAGE_SIZE);
	put_page(page);
	return 1;
}

/* Copy a file page, obtained through the ->fault() handler. */
static int copy_file(struct vm_area_struct *vma, unsigned long addr, void *data)
{
	struct page *page;
	int ret = openmosix_find_page(vma, addr, 0, &page);

	if (ret)
		return ret;
	memcpy(data, page_address(page), PAGE_SIZE);
	unlock_page(page);
	put_page(page);
	return 1;
}

/* Check for references other than the mappings, the page cache and the caller's @own_refs. */
static bool is_held(struct folio *folio, int own_refs)
{
	return folio_ref_count(folio) != folio_expected_ref_count(folio) + own_refs;
}

/**
 * openmosix_copy_taken - copy a page that is no longer mapped
 * @page: the page, on which the caller has a reference
 * @data: buffer of one page
 *
 * Return: true if I/O may still change the page. Otherwise the reference has been dropped.
 */
bool openmosix_copy_taken(struct page *page, void *data)
{
	bool held = is_held(page_folio(page), 1);

	/* I/O drops its reference after its last store. */
	smp_rmb();
	memcpy(data, page_address(page), PAGE_SIZE);
	if (!held)
		put_page(page);
	return held;
}

/*
 * With @taken the page is unmapped before it is copied, so the copy has every store. The zero page
 * is then content: KSM may have put it in place of a page that a system call has cleared.
 */
static int __copy_own(struct vm_area_struct *vma, unsigned long addr, void *data,
		      struct page **taken)
{
	struct held_page held = { .with_zeros = taken };
	int ret = walk_page_range(vma->vm_mm, addr, addr + PAGE_SIZE, &hold_ops, &held);

	if (ret < 0)
		return ret;
	if (taken)
		zap_vma_range(vma, addr, PAGE_SIZE);
	if (taken && held.page && PageAnon(held.page)) {
		if (openmosix_copy_taken(held.page, data))
			*taken = held.page;
		return 1;
	}
	if (held.page) {
		/* Undo MADV_FREE: a call at home may store the same bytes, which are not sent back. */
		if (PageAnon(held.page) && !folio_test_swapcache(page_folio(held.page)))
			folio_set_dirty(page_folio(held.page));
		memcpy(data, page_address(held.page), PAGE_SIZE);
		put_page(held.page);
		return 1;
	}
	if (openmosix_is_shmem(vma))
		return copy_shmem(vma, addr, data);
	return openmosix_is_delegated_file(vma) ? copy_file(vma, addr, data) : 0;
}

static int copy_own(struct mm_struct *mm, struct vm_area_struct *vma, unsigned long addr,
		    void *data)
{
	return __copy_own(vma, addr, data, NULL);
}

/* Swap in a private page so that the caller can copy it. Return 0 or -errno. */
static int swap_in(struct mm_struct *mm, unsigned long addr)
{
	unsigned long start = addr;
	struct page *page;
	bool blank;
	long ret = openmosix_next_run(mm, &start, 1, OPENMOSIX_PAGES_OWN, &blank);

	if (ret <= 0 || start != addr)
		return 0;
	ret = openmosix_get_pages(mm, addr, 1, &page);
	if (ret != 1)
		return ret == -ENOMEM ? -ENOMEM : -EIO;
	put_page(page);
	return 0;
}

/* Call @get under mmap_lock. On -EAGAIN, swap the page in and retry. */
static int own_page(struct mm_struct *mm, unsigned long addr, void *data,
		    int (*get)(struct mm_struct *mm, struct vm_area_struct *vma,
			       unsigned long addr, void *data))
{
	struct vm_area_struct *vma;
	int ret;

	for (;;) {
		mmap_read_lock(mm);
		vma = vma_lookup(mm, addr);
		ret = vma ? get(mm, vma, addr, data) : -EFAULT;
		mmap_read_unlock(mm);
		if (ret != -EAGAIN)
			return ret;
		ret = swap_in(mm, addr);
		if (ret)
			return ret;
	}
}

/* Check whether the process has private content at @addr, or a guard page. */
bool openmosix_has_own_page(struct mm_struct *mm, unsigned long addr)
{
	struct held_page held = {};
	int ret = walk_page_range(mm, addr, addr + PAGE_SIZE, &hold_ops, &held);

	if (held.page)
		put_page(held.page);
	return ret || held.page;
}

/**
 * openmosix_peek_page - copy a page if its content is private to the address space
 * @mm: address space
 * @addr: page-aligned address
 * @data: buffer of one page
 *
 * Return: 1 if copied, 0 if there is no private content, -EFAULT if @addr is not mapped or is a
 * guard page, or -ENOMEM or -EIO if the page cannot be read.
 */
int openmosix_peek_page(struct mm_struct *mm, unsigned long addr, void *data)
{
	return own_page(mm, addr, data, copy_own);
}

/**
 * openmosix_take_page - remove home's temporary copy of a guest's page
 * @mm: home address space
 * @addr: page-aligned address
 * @data: buffer for the content of the page
 * @held: set to the page, with a reference, if I/O may still change it
 *
 * Other deputies may be using the page: their next access faults.
 *
 * Return: as openmosix_peek_page().
 */
int openmosix_take_page(struct mm_struct *mm, unsigned long addr, void *data, struct page **held)
{
	struct vm_area_struct *vma;
	int ret;

	do {
		ret = -EFAULT;
		mmap_write_lock(mm);
		vma = vma_lookup(mm, addr);
		if (vma && !openmosix_is_special(vma)) {
			vma_start_write(vma);
			ret = __copy_own(vma, addr, data, held);
			if (ret >= 0)
				openmosix_drop_shmem(vma, addr, PAGE_SIZE);
		}
		mmap_write_unlock(mm);
	} while (ret == -EAGAIN && !(ret = swap_in(mm, addr)));
	return ret;
}

struct page_part {
	void *data;
	size_t offset;
	size_t len;
	bool found;
	/* If the page was not found, the bytes are read from this file. */
	struct file *file;
	loff_t pos;
};

static int part_pte(pte_t *pte, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	struct page_part *part = walk->private;
	pte_t entry = ptep_get(pte);
	struct page *page;

	if (openmosix_is_guard(entry))
		return -EFAULT;
	if (!pte_present(entry))
		return openmosix_is_own(walk->vma, addr, entry) ? -EAGAIN : 0;
	page = is_zero_pfn(pte_pfn(entry)) ? ZERO_PAGE(0) : vm_normal_page(walk->vma, addr, entry);
	if (page) {
		memcpy(part->data, page_address(page) + part->offset, part->len);
		part->found = true;
	}
	return 0;
}

static const struct mm_walk_ops part_ops = {
	.pte_entry = part_pte,
	.walk_lock = PGWALK_RDLOCK,
};

static int copy_part(struct mm_struct *mm, struct vm_area_struct *vma, unsigned long addr,
		     void *data)
{
	struct page_part *part = data;
	int ret;

	if (vma_is_secretmem(vma))
		return -EFAULT;
	ret = walk_page_range(mm, addr, addr + PAGE_SIZE, &part_ops, part);
	if (!ret && !part->found && openmosix_is_special(vma)) {
		part->found = true;
		return openmosix_read_special(vma, addr + part->offset, part->data, part->len);
	}
	/* A private mapping of /dev/zero has a file, but is anonymous. */
	if (!ret && !part->found && vma->vm_file && !vma_is_anonymous(vma)) {
		part->file = get_file(vma->vm_file);
		part->pos = ((loff_t)vma->vm_pgoff << PAGE_SHIFT) + (addr - vma->vm_start);
	}
	return ret;
}

/**
 * openmosix_read - read part of a page on the home node on behalf of another process
 * @mm: home address space
 * @addr: address
 * @data: buffer of @len bytes
 * @len: number of bytes; must not cross a page boundary
 *
 * An absent page is not faulted in, because the guest may soon have a private copy.
 *
 * Return: 0, -EFAULT if @addr is not mapped, is a guard page or secret memory, or lies beyond the
 * end of the file, or -ENOMEM or -EIO if the page cannot be read.
 */
int openmosix_read(struct mm_struct *mm, unsigned long addr, void *data, size_t len)
{
	struct page_part part = { .data = data, .offset = offset_in_page(addr), .len = len };
	int ret = own_page(mm, addr & PAGE_MASK, &part, copy_part);

	if (ret || part.found)
		return ret;
	memset(data, 0, len);
	if (part.file) {
		part.pos += part.offset;
		if (kernel_read(part.file, data, len, &part.pos) <= 0)
			ret = -EFAULT;
		fput(part.file);
	}
	return ret;
}

/**
 * openmosix_fresh_page - get the content that a page has before the process writes to it
 * @mm: home address space
 * @addr: page-aligned address
 * @data: buffer of one page
 *
 * The system call in progress may hold locks of the file, for example in a write() from a mapping
 * of the same file. Only the ->fault() handler is safe to call in that state.
 *
 * Return: 1 if a file page was copied, 0 for a zero page (@data is untouched), -EFAULT beyond the
 * end of the file or on a read error, or -ENOMEM.
 */
int openmosix_fresh_page(struct mm_struct *mm, unsigned long addr, void *data)
{
	struct vm_area_struct *vma;
	int ret = 0;

	mmap_read_lock(mm);
	vma = vma_lookup(mm, addr);
	if (vma && !vma_is_anonymous(vma) && !openmosix_is_shmem(vma))
		ret = copy_file(vma, addr, data);
	mmap_read_unlock(mm);
	return ret;
}

/**
 * openmosix_patch_page - overwrite part of a page of the process
 * @mm: address space of a guest
 * @addr: address
 * @data: @len bytes
 * @len: number of bytes; must not cross a page boundary
 * @skips_zeros: leave the bytes alone for which @data has a zero
 *
 * Return: 0, -EFAULT if there is no such page, -ENOMEM.
 */
int openmosix_patch_page(struct mm_struct *mm, unsigned long addr, const u8 *data, size_t len,
			 bool skips_zeros)
{
	struct vm_area_struct *vma;
	struct page *page;
	int locked = 1;
	long ret;
	u8 *to;

	mmap_read_lock(mm);
	vma = vma_lookup(mm, addr);
	if (vma && openmosix_is_shmem(vma)) {
		/* The program may not have faulted the page in since the migration. */
		ret = openmosix_find_page(vma, addr & PAGE_MASK, FAULT_FLAG_WRITE, &page);
		if (!ret)
			unlock_page(page);
	} else {
		ret = get_user_pages_remote(mm, addr, 1, FOLL_WRITE, &page, &locked);
		ret = ret == 1 ? 0 : ret ?: -EFAULT;
	}
	if (locked)
		mmap_read_unlock(mm);
	if (ret)
		return ret == -ENOMEM ? -ENOMEM : -EFAULT;
	to = page_address(page) + offset_in_page(addr);
	if (!skips_zeros)
		memcpy(to, data, len);
	for (size_t i = 0; skips_zeros && i < len; i++)
		if (data[i])
			WRITE_ONCE(to[i], data[i]);
	set_page_dirty_lock(page);
	put_page(page);
	return 0;
}

static int held_pte(pte_t *pte, unsigned long addr, unsigned long next, struct mm_walk *walk)
{
	struct page *page = NULL;
	pte_t entry = ptep_get(pte);

	if (pte_present(entry))
		page = vm_normal_page(walk->vma, addr, entry);
	return page && is_held(page_folio(page), 0);
}

static const struct mm_walk_ops held_ops = {
	.pte_entry = held_pte,
	.walk_lock = PGWALK_RDLOCK,
};

/**
 * openmosix_is_held - check whether a system call in progress still uses a page
 * @mm: home address space of the current task
 * @addr: page-aligned address
 *
 * The page may be the target of direct I/O, for example. A page that was mapped very recently can
 * give a false positive.
 */
bool openmosix_is_held(struct mm_struct *mm, unsigned long addr)
{
	struct vm_area_struct *vma;
	struct folio *folio;
	bool held = false;

	mmap_read_lock(mm);
	vma = vma_lookup(mm, addr);
	if (vma && openmosix_is_shmem(vma)) {
		folio = filemap_get_folio(vma->vm_file->f_mapping, linear_page_index(vma, addr));
		if (!IS_ERR(folio)) {
			held = is_held(folio, 1);
			folio_put(folio);
		}
	} else if (vma) {
		held = walk_page_range(mm, addr, addr + PAGE_SIZE, &held_ops, NULL) > 0;
	}
	mmap_read_unlock(mm);
	return held;
}

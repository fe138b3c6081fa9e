// SPDX-License-Identifier: GPL-2.0-only
/*
 * Mappings of migrating processes: their kinds and stay reasons. Pages are handled in
 * mm/openmosix/pages.c.
 *
 * Functions that take a VMA require mmap_lock. Functions that inspect referenced pages or read
 * counters need no lock, and those that mark the address space take mmap_lock for writing. The
 * others take mmap_lock for reading.
 */
#include <linux/fs.h>
#include <linux/hugetlb.h>
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/openmosix/home_file.h>
#include <linux/openmosix/hooks/mm.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/stay.h>
#include <linux/openmosix/vma.h>
#include <linux/pagemap.h>
#include <linux/pkeys.h>
#include <linux/shmem_fs.h>
#include <linux/swapops.h>
#include <linux/uprobes.h>
#include <linux/userfaultfd_k.h>

#include "../internal.h"
#include "internal.h"

/* Maximum number of mappings that one system call creates or splits off. */
#define MAX_NEW_VMAS	8

/**
 * openmosix_is_special - check whether a mapping is the vDSO or its data
 * @vma: a mapping
 *
 * The kernel creates these mappings itself, without a file.
 */
bool openmosix_is_special(const struct vm_area_struct *vma)
{
	return vma->vm_ops && !vma->vm_file && vma->vm_ops->name;
}

/**
 * openmosix_read_special - read part of a vDSO page that has not been faulted in
 * @vma: the vDSO or its data, in any address space
 * @addr: address
 * @data: buffer of @len bytes
 * @len: number of bytes; must not cross a page boundary
 *
 * Return: 0, or -EFAULT if the mapping does not allow remote access.
 */
int openmosix_read_special(struct vm_area_struct *vma, unsigned long addr, void *data, size_t len)
{
	struct vm_fault vmf = {
		.vma = vma,
		.pgoff = linear_page_index(vma, addr),
		.flags = FAULT_FLAG_REMOTE,
	};

	if ((vma->vm_flags & (VM_IO | VM_PFNMAP)) || vma->vm_ops->fault(&vmf))
		return -EFAULT;
	memcpy(data, page_address(vmf.page) + offset_in_page(addr), len);
	put_page(vmf.page);
	return 0;
}

/**
 * openmosix_is_shmem - check whether a mapping is shared memory that migrates
 * @vma: a mapping
 *
 * A private mapping of an unlinked file, such as a memfd, also has the shmem operations, but counts
 * as an ordinary file mapping. Home-resident mappings are excluded too. Family mappings are
 * included, whichever shmem file backs them.
 */
bool openmosix_is_shmem(const struct vm_area_struct *vma)
{
	return (vma->vm_flags & (VM_MAYSHARE | VM_OPENMOSIX_KEPT)) == VM_MAYSHARE &&
	       (vma_is_anon_shmem(vma) || (vma->vm_flags & VM_OPENMOSIX_FAMILY));
}

/**
 * openmosix_is_common - check whether a mapping has the same content in every process
 * @vma: a mapping
 *
 * This holds for the vDSO and for shared file mappings. A migrated process cannot have written to
 * those, except for delegated mappings, which are excluded.
 */
bool openmosix_is_common(const struct vm_area_struct *vma)
{
	return openmosix_is_special(vma) ||
	       (vma->vm_file && (vma->vm_flags & VM_MAYSHARE) && !openmosix_is_shmem(vma) &&
		!openmosix_is_delegated_file(vma));
}

/**
 * openmosix_is_home_resident - check whether a mapping is home-resident
 */
bool openmosix_is_home_resident(const struct vm_area_struct *vma)
{
	return vma->vm_flags & VM_OPENMOSIX_KEPT;
}

/* Rings shared with the kernel are recognized by their file names. */
static u32 ring_stay(struct vm_area_struct *vma)
{
	const char *name = "";

	if (vma->vm_file)
		name = (const char *)vma->vm_file->f_path.dentry->d_name.name;

	if (!strcmp(name, "[aio]"))
		return OPENMOSIX_STAY_AIO;
	if (!strcmp(name, "[io_uring]"))
		return OPENMOSIX_STAY_IO_URING;
	return 0;
}

/* Check for a block device, or for device or driver memory that resembles a file mapping. */
static bool maps_device(struct vm_area_struct *vma)
{
	umode_t mode;

	if (!vma->vm_file || vma_is_anonymous(vma))
		return false;
	mode = file_inode(vma->vm_file)->i_mode;
	return S_ISBLK(mode) || S_ISCHR(mode) || vma_is_dax(vma);
}

/**
 * openmosix_vma_stay - get the stay reasons of a mapping
 * @vma: a mapping, but not a special one
 *
 * Return: OPENMOSIX_STAY_* bits.
 */
u32 openmosix_vma_stay(struct vm_area_struct *vma)
{
	u32 stay = ring_stay(vma);

	if (stay)
		return stay;
	if (is_vm_hugetlb_page(vma))
		stay |= OPENMOSIX_STAY_HUGETLB;
	if (vma->vm_flags & VM_LOCKED)
		stay |= OPENMOSIX_STAY_MLOCK;
	if ((vma->vm_flags & (VM_IO | VM_PFNMAP | VM_MIXEDMAP)) || maps_device(vma))
		stay |= OPENMOSIX_STAY_MMAP_DEV;
	if (vma->vm_flags & VM_SHADOW_STACK)
		stay |= OPENMOSIX_STAY_SHSTK;
	if ((vma->vm_flags & VM_SEALED) && !openmosix_is_special(vma))
		stay |= OPENMOSIX_STAY_MSEAL;
	if (userfaultfd_armed(vma))
		stay |= OPENMOSIX_STAY_USERFAULTFD;
	/* Such markers may hide content that must migrate, and invalidation may remove them. */
	if (!vma_is_anonymous(vma) && openmosix_has_guards(vma, vma->vm_start, vma->vm_end))
		stay |= OPENMOSIX_STAY_GUARD;
	if (vma_pkey(vma))
		stay |= OPENMOSIX_STAY_PKEY;
	if (stay & OPENMOSIX_STAY_MMAP_DEV)
		return stay;
	/* A private mapping may contain private pages, so it cannot be home-resident. */
	if (!(vma->vm_file && (vma->vm_flags & VM_MAYSHARE)) && !vma_is_anonymous(vma) &&
	    openmosix_changes_silently(vma))
		stay |= OPENMOSIX_STAY_MONKEY;
	return stay;
}

/* Mappings with these stay reasons cannot be home-resident. */
#define STAY_NOT_HOME_RESIDENT \
	(OPENMOSIX_STAY_AIO | OPENMOSIX_STAY_IO_URING | OPENMOSIX_STAY_MMAP_DEV)

static u32 vma_kind(struct vm_area_struct *vma)
{
	if (openmosix_is_special(vma))
		return OPENMOSIX_VMA_SPECIAL;
	if (vma->vm_flags & VM_OPENMOSIX_KEPT)
		return OPENMOSIX_VMA_KEPT;
	if (vma_is_anonymous(vma))
		return vma->vm_flags & VM_DROPPABLE ? OPENMOSIX_VMA_DROPPABLE : OPENMOSIX_VMA_ANON;
	if (vma->vm_flags & VM_OPENMOSIX_FAMILY)
		return openmosix_is_whole(vma) ? OPENMOSIX_VMA_FAMILY : OPENMOSIX_VMA_FAMILY_PART;
	if (openmosix_is_shmem(vma))
		return vma_pages(vma) == openmosix_file_pages(vma) ? OPENMOSIX_VMA_SHMEM :
								     OPENMOSIX_VMA_PART;
	if (openmosix_is_delegated_file(vma))
		return OPENMOSIX_VMA_PART;
	return vma->vm_flags & VM_MAYSHARE ? OPENMOSIX_VMA_SHARED : OPENMOSIX_VMA_FILE;
}

/**
 * openmosix_next_vma - describe the first mapping that ends above @from
 * @mm: address space
 * @from: address
 * @out: filled in
 *
 * Return: false when there is none.
 */
bool openmosix_next_vma(struct mm_struct *mm, unsigned long from, struct openmosix_vma *out)
{
	struct vm_area_struct *vma;

	mmap_read_lock(mm);
	vma = find_vma(mm, from);
	if (vma) {
		out->start = vma->vm_start;
		out->end = vma->vm_end;
		out->prot = (vma->vm_flags & VM_READ ? PROT_READ : 0) |
			    (vma->vm_flags & VM_WRITE ? PROT_WRITE : 0) |
			    (vma->vm_flags & VM_EXEC ? PROT_EXEC : 0);
		out->growsdown = !!(vma->vm_flags & VM_GROWSDOWN);
		out->advice = vma->vm_flags & VM_NOHUGEPAGE ? MADV_NOHUGEPAGE :
			      vma->vm_flags & VM_HUGEPAGE ? MADV_HUGEPAGE : 0;
		out->kind = vma_kind(vma);
		out->may_write = openmosix_may_write(vma);
		out->stay = out->kind == OPENMOSIX_VMA_SPECIAL ? 0 : openmosix_vma_stay(vma);
		/* Rings and devices already have their own stay reasons. */
		out->shares = out->stay & STAY_NOT_HOME_RESIDENT ? 0 : openmosix_shares(vma);
		out->file_ref = (struct openmosix_file_ref){};
		if (out->kind == OPENMOSIX_VMA_FILE || out->kind == OPENMOSIX_VMA_SHARED)
			openmosix_get_file_ref(vma, &out->file_ref);
		openmosix_describe_object(vma, out);
	}
	mmap_read_unlock(mm);
	return vma;
}

/**
 * openmosix_forget_probes - clear MMF_HAS_UPROBES if an address space has no uprobes left
 * @mm: address space
 *
 * The uprobes code recalculates the flag only when the program hits a breakpoint.
 */
void openmosix_forget_probes(struct mm_struct *mm)
{
	struct vm_area_struct *vma;

	if (!mm_flags_test(MMF_HAS_UPROBES, mm) || !mm_flags_test(MMF_RECALC_UPROBES, mm))
		return;
	mmap_read_lock(mm);
	mm_flags_clear(MMF_RECALC_UPROBES, mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		/* Sets MMF_RECALC_UPROBES again if the mapping has a uprobe. */
		if (vma->vm_file)
			uprobe_munmap(vma, vma->vm_start, vma->vm_end);
	}
	if (!mm_flags_test(MMF_RECALC_UPROBES, mm))
		mm_flags_clear(MMF_HAS_UPROBES, mm);
	mmap_read_unlock(mm);
}

/**
 * openmosix_private_len - get the remaining length of a mapping that can hold private content
 * @mm: address space
 * @addr: address
 *
 * Return: bytes from @addr to the end of the mapping, or 0 if @addr is not mapped or
 * openmosix_is_common() holds.
 */
unsigned long openmosix_private_len(struct mm_struct *mm, unsigned long addr)
{
	struct vm_area_struct *vma;
	unsigned long room = 0;

	mmap_read_lock(mm);
	vma = vma_lookup(mm, addr);
	if (vma && !openmosix_is_common(vma))
		room = vma->vm_end - addr;
	mmap_read_unlock(mm);
	return room;
}

/**
 * openmosix_is_pinned - check whether any of the pages is pinned for DMA
 * @pages: private pages, referenced by openmosix_get_pages()
 * @nr: number of pages
 *
 * A write through the pin would be lost once the page has been sent. The zero page and anonymous
 * pages that are not exclusive are skipped, because their many users can cause a false positive.
 */
bool openmosix_is_pinned(struct page *const *pages, unsigned long nr)
{
	while (nr--) {
		struct folio *folio = page_folio(pages[nr]);

		if (is_zero_folio(folio) ||
		    (folio_test_anon(folio) && !PageAnonExclusive(pages[nr])))
			continue;
		if (folio_maybe_dma_pinned(folio))
			return true;
	}
	return false;
}

/**
 * openmosix_space_pages - get the size of the current address space in pages
 */
unsigned long openmosix_space_pages(void)
{
	return READ_ONCE(current->mm->total_vm);
}

/**
 * openmosix_near_map_limit - check whether an address space is close to vm.max_map_count
 * @mm: address space
 *
 * If so, any change to the layout may fail.
 */
bool openmosix_near_map_limit(struct mm_struct *mm)
{
	return READ_ONCE(mm->map_count) > get_sysctl_max_map_count() - MAX_NEW_VMAS;
}

/**
 * openmosix_stack_pages - get the number of pages in stack mappings
 * @mm: address space
 */
unsigned long openmosix_stack_pages(struct mm_struct *mm)
{
	return READ_ONCE(mm->stack_vm);
}

/**
 * openmosix_range_has - check whether a range overlaps a mapping of one of the given kinds
 * @mm: address space
 * @start: first address
 * @len: bytes
 * @kinds: BIT(enum openmosix_vma_kind) mask
 */
bool openmosix_range_has(struct mm_struct *mm, unsigned long start, unsigned long len, u32 kinds)
{
	struct vm_area_struct *vma;
	bool found = false;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, start);
	for_each_vma_range(vmi, vma, start + len) {
		if (kinds & BIT(vma_kind(vma))) {
			found = true;
			break;
		}
	}
	mmap_read_unlock(mm);
	return found;
}

/**
 * openmosix_range_writable - check whether the current task can write to a whole range
 * @start: first address
 * @len: bytes
 *
 * A VMA does not show where its file ends, so file mappings are probed with a write fault that
 * leaves the content unchanged.
 */
bool openmosix_range_writable(unsigned long start, unsigned long len)
{
	const char __user *range = (const char __user *)start;
	struct mm_struct *mm = current->mm;
	unsigned long end = start + len;
	struct vm_area_struct *vma;
	bool file = false;

	if (end < start)
		return false;
	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, start);
	for_each_vma_range(vmi, vma, end) {
		if (vma->vm_start > start || !(vma->vm_flags & VM_WRITE) ||
		    openmosix_has_guards(vma, start, end))
			break;
		file |= vma->vm_file && !openmosix_is_shmem(vma);
		start = vma->vm_end;
		if (start >= end)
			break;
	}
	mmap_read_unlock(mm);
	return start >= end && !(file && fault_in_safe_writeable(range, len));
}

/**
 * openmosix_grow_stack - expand a stack mapping to the size that it has on the guest's node
 * @mm: address space of the current task
 * @addr: an address below the mapping
 *
 * The guest's stack grew under the limits in force at the time of the migration. The limits may
 * have been lowered since, which does not shrink existing mappings. On failure, retry with the soft
 * limits temporarily raised to the hard limits, as the program itself could do.
 *
 * Context: mmap_lock is held for reading, and is released on failure.
 * Return: the mapping, or NULL.
 */
struct vm_area_struct *openmosix_grow_stack(struct mm_struct *mm, unsigned long addr)
{
	unsigned long stack = rlimit(RLIMIT_STACK), max_stack = rlimit_max(RLIMIT_STACK);
	unsigned long space = rlimit(RLIMIT_AS), max_space = rlimit_max(RLIMIT_AS);
	struct vm_area_struct *vma = expand_stack(mm, addr);

	if (vma)
		return vma;
	mmap_read_lock(mm);
	openmosix_set_limit(RLIMIT_STACK, stack, max_stack);
	openmosix_set_limit(RLIMIT_AS, space, max_space);
	vma = expand_stack(mm, addr);
	openmosix_set_limit(RLIMIT_STACK, max_stack, stack);
	openmosix_set_limit(RLIMIT_AS, max_space, space);
	return vma;
}

/**
 * openmosix_grow - expand a stack mapping down to an address
 * @mm: home address space
 * @addr: an address below the mapping
 *
 * Mirrors growth on the guest's node. If the expansion fails, the guest's system calls report the
 * error.
 */
void openmosix_grow(struct mm_struct *mm, unsigned long addr)
{
	mmap_read_lock(mm);
	/* openmosix_grow_stack() drops the lock on failure. */
	if (!vma_lookup(mm, addr) && !openmosix_grow_stack(mm, addr))
		return;
	mmap_read_unlock(mm);
}

/**
 * openmosix_zap_truncated - drop the truncated pages of a file, including private copies
 * @mm: home address space
 * @start: address of the first truncated page
 * @len: bytes to the end of the mapping
 */
void openmosix_zap_truncated(struct mm_struct *mm, unsigned long start, unsigned long len)
{
	struct vm_area_struct *vma;

	mmap_read_lock(mm);
	vma = vma_lookup(mm, start);
	if (vma && start + len <= vma->vm_end)
		zap_vma_range(vma, start, len);
	mmap_read_unlock(mm);
}

/**
 * openmosix_mm_claim - mark an address space as belonging to a migrated process
 * @mm: address space
 * @is_guest: the address space has the pages of the process
 *
 * At home this disables huge pages, because a huge fault bypasses openmosix_fault(). Remote
 * accessors test the mark under mmap_lock, so any accessor that missed the mark has finished, or
 * has pinned its pages, before the mark is set.
 *
 * Return: false if this call has disabled huge pages; pass the value to openmosix_mm_free().
 */
bool openmosix_mm_claim(struct mm_struct *mm, bool is_guest)
{
	mmap_write_lock(mm);
	mm_flags_set(MMF_OPENMOSIX, mm);
	mmap_write_unlock(mm);
	return is_guest || mm_flags_test_and_set(MMF_DISABLE_THP_COMPLETELY, mm);
}

/**
 * openmosix_mm_free - undo openmosix_mm_claim()
 * @mm: address space
 * @no_huge: return value of openmosix_mm_claim()
 */
void openmosix_mm_free(struct mm_struct *mm, bool no_huge)
{
	openmosix_unmark_shared(mm);
	mm_flags_clear(MMF_OPENMOSIX, mm);
	if (!no_huge)
		mm_flags_clear(MMF_DISABLE_THP_COMPLETELY, mm);
}

/*
 * Slow path of openmosix_access(). Return -EAGAIN with mmap_lock held, or the number of bytes copied
 * with the lock released.
 */
int openmosix_access_unlocked(struct mm_struct *mm, unsigned long addr, void *buf, int len,
			      unsigned int gup_flags)
{
	int ret;

	do {
		mmap_read_unlock(mm);
		ret = __openmosix_access(mm, addr, buf, len, gup_flags);
		if (ret != -EAGAIN)
			return ret;
		if (mmap_read_lock_killable(mm))
			return 0;
		/* The process was at home, but may have left again. */
	} while (__openmosix_is_away(mm));
	return -EAGAIN;
}

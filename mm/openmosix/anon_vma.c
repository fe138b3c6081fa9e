// SPDX-License-Identifier: GPL-2.0-only
/*
 * Keep the parts of a split mapping mergeable when their pages are transferred.
 *
 * Mappings with private pages merge only if they have the same anon_vma, and mremap() resizes only
 * a single mapping. Locally, the parts inherit the anon_vma of the mapping that was split. After a
 * migration or a restart, the parts exist before their pages, and anon_vma_prepare() would give
 * each its own. They share one with a nearby mapping instead.
 */
#include <linux/mm.h>
#include <linux/rmap.h>

#include "../internal.h"
#include "internal.h"

/* Maximum number of mappings to inspect in each direction. */
#define MAX_DISTANCE	256

/*
 * Find the nearest mapping whose anon_vma can be shared, which excludes those that were inherited
 * through fork(). A mapping of another object ends the search.
 */
static struct vm_area_struct *nearest_faulted(struct vm_area_struct *vma, bool upwards)
{
	VMA_ITERATOR(vmi, vma->vm_mm, upwards ? vma->vm_end : vma->vm_start);

	for (int i = 0; i < MAX_DISTANCE; i++) {
		struct vm_area_struct *other = upwards ? vma_next(&vmi) : vma_prev(&vmi);

		if (!other || other->vm_file != vma->vm_file || other->vm_ops != vma->vm_ops)
			break;
		if (READ_ONCE(other->anon_vma) && list_is_singular(&other->anon_vma_chain))
			return other;
	}
	return NULL;
}

static struct vm_area_struct *find_source(struct vm_area_struct *vma)
{
	if (!vma || READ_ONCE(vma->anon_vma) || !openmosix_accepts_anon_pages(vma))
		return NULL;
	/* anon_vma_prepare() chooses an adjacent mapping, as a local fault would. */
	if (find_mergeable_anon_vma(vma))
		return NULL;
	return nearest_faulted(vma, false) ?: nearest_faulted(vma, true);
}

/**
 * openmosix_share_anon_vma - give a mapping the anon_vma of a nearby one, if it has none
 * @mm: address space
 * @addr: an address in the mapping
 *
 * Context: mmap_lock is held for reading, and may be released temporarily.
 * Return: 0 or -ENOMEM.
 */
int openmosix_share_anon_vma(struct mm_struct *mm, unsigned long addr)
{
	struct vm_area_struct *vma, *source;
	int ret = 0;

	if (!find_source(vma_lookup(mm, addr)))
		return 0;
	mmap_read_unlock(mm);
	mmap_write_lock(mm);
	vma = vma_lookup(mm, addr);
	source = find_source(vma);
	if (source) {
		vma_start_write(vma);
		vma->anon_vma = source->anon_vma;
		/* On failure, this resets vma->anon_vma. */
		ret = anon_vma_clone(vma, source, VMA_OP_MERGE_UNFAULTED);
	}
	mmap_write_downgrade(mm);
	return ret;
}

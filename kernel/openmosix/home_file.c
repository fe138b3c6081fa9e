// SPDX-License-Identifier: GPL-2.0-only
/*
 * Proxies for the home node's files that guests map or read.
 *
 * A home file is an inode on the guest's node that represents a file on the home node. Pages are
 * fetched on demand and stay cached for the next guest that uses the file under the same lease,
 * until reclaim evicts them. The home node sends a guest the invalidations for its mapped files
 * before any later message (openmosix/deputy/mapped_files.rs).
 *
 * No lock is held during a request to the home node. A page that was requested before an
 * invalidation is discarded. A guest that faults on a page which another guest is fetching waits for
 * that request, so that programs which start together transfer their code once.
 */
#include <linux/fs.h>
#include <linux/fs_context.h>
#include <linux/highmem.h>
#include <linux/magic.h>
#include <linux/mm.h>
#include <linux/mount.h>
#include <linux/once.h>
#include <linux/openmosix/descriptors.h>
#include <linux/openmosix/home_file.h>
#include <linux/openmosix/names.h>
#include <linux/openmosix/pages.h>
#include <linux/pagemap.h>
#include <linux/pseudo_fs.h>
#include <linux/siphash.h>
#include <linux/wait.h>

#define OPENMOSIX_FS_MAGIC	0x6f4d6f78
/* The bounds of the number of pages per request. Both must be powers of two. */
#define MIN_FETCH_PAGES		32
#define MAX_FETCH_PAGES		256
/* The longest wait for the request of another guest, whose deputy may get no CPU time. */
#define SHARED_FETCH_TIMEOUT	HZ

/**
 * struct fetch - a request for pages that is in progress
 * @link: the entry in &home_inode.fetches
 * @from: the first page
 * @end: the page after the last
 * @expires: the time in jiffies from which other guests ignore the request
 */
struct fetch {
	struct list_head link;
	pgoff_t from;
	pgoff_t end;
	unsigned long expires;
};

/**
 * struct home_inode - proxy for a file on a home node
 * @node: the home node
 * @file: as in &struct openmosix_file_ref
 * @version: as in &struct openmosix_file_ref; cached pages may be newer
 * @invalidations: number of invalidations so far
 * @fetch_lock: protects @fetches
 * @fetches: the requests in progress
 * @fetched: woken when one of @fetches ends
 */
struct home_inode {
	u16 node;
	u64 file;
	u64 version;
	atomic_t invalidations;
	spinlock_t fetch_lock;
	struct list_head fetches;
	wait_queue_head_t fetched;
	struct inode inode;
};

static struct vfsmount *mount __ro_after_init;
static struct kmem_cache *home_inode_cache __ro_after_init;

static struct home_inode *home_inode(const struct inode *inode)
{
	return container_of(inode, struct home_inode, inode);
}

/* ---- home node: file identity and version ---- */

/* A per-boot key keeps file ids opaque to other nodes and prevents their reuse after a reboot. */
static const siphash_key_t *file_id_key(void)
{
	static siphash_key_t key;

	get_random_once(&key, sizeof(key));
	return &key;
}

/**
 * openmosix_file_id - compute the id of an open file
 */
u64 openmosix_file_id(const struct file *file)
{
	const struct inode *inode = file_inode(file);

	return siphash_3u64((unsigned long)inode, inode->i_ino, inode->i_sb->s_dev, file_id_key());
}

static bool lease_covers_content(const struct inode *inode)
{
	return S_ISREG(inode->i_mode) && openmosix_reports_changes(inode);
}

/**
 * openmosix_get_file_ref - build the file mapping reference for a mapping
 * @vma: a file mapping that is already watched
 * @file_ref: filled in
 */
void openmosix_get_file_ref(struct vm_area_struct *vma, struct openmosix_file_ref *file_ref)
{
	struct inode *inode = file_inode(vma->vm_file);

	file_ref->file = openmosix_file_id(vma->vm_file);
	file_ref->page = vma->vm_pgoff;
	file_ref->version = lease_covers_content(inode) ? openmosix_grant_nonblocking(inode) : 0;
}

/* ---- guest node ---- */

static bool is_cached(struct address_space *mapping, pgoff_t index)
{
	void *entry = xa_load(&mapping->i_pages, index);

	return entry && !xa_is_value(entry);
}

/* Add a page to the page cache, unless the file was invalidated since the request. */
static int cache_page(struct address_space *mapping, struct folio *folio, pgoff_t index,
		      int invalidations)
{
	int ret = filemap_add_folio(mapping, folio, index, mapping_gfp_mask(mapping));

	if (ret)
		return ret == -EEXIST ? 0 : ret;
	/* Pairs with openmosix_invalidate_files(), which counts before it drops pages. */
	smp_mb();
	if (atomic_read(&home_inode(mapping->host)->invalidations) == invalidations)
		folio_mark_uptodate(folio);
	else
		filemap_remove_folio(folio);
	folio_unlock(folio);
	return 0;
}

/*
 * Fetch the run of uncached pages around @index, which is mapped at @addr, within [@from, @end).
 * Return 0, or an error if page @index was not fetched.
 */
static int read_pages(struct address_space *mapping, unsigned long addr, pgoff_t index,
		      pgoff_t from,
		      pgoff_t end)
{
	const struct home_inode *home = home_inode(mapping->host);
	int invalidations = atomic_read(&home->invalidations), ret = 0;
	struct openmosix_file_ref file_ref = { .file = home->file };
	struct page *few[MIN_FETCH_PAGES], **many __free(kfree) = NULL, **pages = few;
	long nr = 0, got, i;

	if (end - from > ARRAY_SIZE(few)) {
		pages = many = kmalloc_objs(*many, end - from, GFP_KERNEL | __GFP_NOWARN);
		if (!many)
			return -ENOMEM;
	}
	file_ref.page = index;
	while (file_ref.page > from && !is_cached(mapping, file_ref.page - 1))
		file_ref.page--;
	for (; file_ref.page + nr < end; nr++) {
		struct folio *folio;

		if (file_ref.page + nr > index && is_cached(mapping, file_ref.page + nr))
			break;
		folio = filemap_alloc_folio(mapping_gfp_mask(mapping), 0, NULL);
		if (!folio)
			break;
		pages[nr] = folio_page(folio, 0);
	}
	got = -ENOMEM;
	if (file_ref.page + nr > index)
		got = openmosix_fill(addr - (index - file_ref.page) * PAGE_SIZE, &file_ref, pages,
				     nr);
	for (i = 0; i < nr; i++) {
		if (i < got && !ret)
			ret = cache_page(mapping, page_folio(pages[i]), file_ref.page + i,
					 invalidations);
		put_page(pages[i]);
	}
	if (got < 0 || ret)
		return ret ?: got;
	return file_ref.page + got > index ? 0 : -EFAULT;
}

/*
 * Return the number of pages to fetch together. A program that has used much of a file, as a
 * compiler does of its code, will use most of it. That does not hold for a file that is large
 * compared with the memory of this node.
 */
static unsigned long fetch_pages(const struct vm_area_struct *vma)
{
	unsigned long cached = READ_ONCE(vma->vm_file->f_mapping->nrpages);

	if (vma_pages(vma) > totalram_pages() / 16)
		return MIN_FETCH_PAGES;
	return rounddown_pow_of_two(clamp(cached / 2, MIN_FETCH_PAGES, MAX_FETCH_PAGES));
}

/*
 * Shrink @fetch to the pages around @index that no other request covers, and publish it. Return
 * false if another request covers @index itself.
 */
static bool begin_fetch(struct home_inode *home, struct fetch *fetch, pgoff_t index)
{
	pgoff_t from = fetch->from, end = fetch->end;
	struct fetch *other;

	guard(spinlock)(&home->fetch_lock);
	list_for_each_entry(other, &home->fetches, link) {
		if (time_after_eq(jiffies, other->expires))
			continue;
		if (other->end <= index)
			from = max(from, other->end);
		else if (other->from > index)
			end = min(end, other->from);
		else
			return false;
	}
	fetch->from = from;
	fetch->end = end;
	fetch->expires = jiffies + SHARED_FETCH_TIMEOUT;
	list_add(&fetch->link, &home->fetches);
	return true;
}

static void end_fetch(struct home_inode *home, struct fetch *fetch)
{
	if (list_empty_careful(&fetch->link))
		return;
	scoped_guard(spinlock, &home->fetch_lock)
		list_del(&fetch->link);
	wake_up_all(&home->fetched);
}

/* Like read_pages(), unless another guest is fetching page @index and succeeds in time. */
static int fetch_around(struct address_space *mapping, unsigned long addr, pgoff_t index,
			pgoff_t from, pgoff_t end)
{
	struct fetch fetch = { LIST_HEAD_INIT(fetch.link), from, end };
	struct home_inode *home = home_inode(mapping->host);
	int error = 0;

	wait_event_killable_timeout(home->fetched,
				    is_cached(mapping, index) || begin_fetch(home, &fetch, index),
				    SHARED_FETCH_TIMEOUT);
	/* Thousands of threads may give up together, whose readahead would exhaust the memory. */
	if (list_empty_careful(&fetch.link)) {
		fetch.from = index;
		fetch.end = index + 1;
	}
	if (!is_cached(mapping, index))
		error = read_pages(mapping, addr, index, fetch.from, fetch.end);
	/* Either node may have run out of memory before it reached the faulting page. */
	if ((error == -EFAULT && fetch.from < index) || error == -ENOMEM)
		error = read_pages(mapping, addr, index, index, index + 1);
	end_fetch(home, &fetch);
	return error;
}

static vm_fault_t home_fault(struct vm_fault *vmf)
{
	struct vm_area_struct *vma = vmf->vma;
	struct file *file = get_file(vma->vm_file);
	struct address_space *mapping = file->f_mapping;
	unsigned long nr = fetch_pages(vma);
	pgoff_t index = vmf->pgoff, aligned = round_down(index, nr);
	pgoff_t from = max(vma->vm_pgoff, aligned);
	pgoff_t end = min(vma->vm_pgoff + vma_pages(vma), aligned + nr);
	bool drop_lock = fault_flag_allow_retry_first(vmf->flags) &&
		       !(vmf->flags & FAULT_FLAG_RETRY_NOWAIT);
	vm_fault_t result = VM_FAULT_NOPAGE;
	struct folio *folio;
	int error;

	folio = filemap_lock_folio(mapping, index);
	if (!IS_ERR(folio)) {
		vmf->page = folio_page(folio, 0);
		result = VM_FAULT_LOCKED;
		goto out;
	}
	if (drop_lock)
		openmosix_unlock_fault(vmf);
	error = fetch_around(mapping, vmf->address, index, from, end);
	/* If the lock was dropped, the retried fault reports the error. */
	if (drop_lock)
		result = VM_FAULT_RETRY;
	else if (error == -ENOMEM)
		result = VM_FAULT_OOM;
	else if (error && error != -ESTALE)
		result = VM_FAULT_SIGBUS;
out:
	fput(file);
	return result;
}

static const struct vm_operations_struct home_vm_ops = {
	.fault = home_fault,
	.map_pages = filemap_map_pages,
};

static int home_mmap_prepare(struct vm_area_desc *desc)
{
	if (is_shared_maywrite(&desc->vma_flags))
		return -EINVAL;
	desc->vm_ops = &home_vm_ops;
	return 0;
}

/* exec reads the header of every executable. */
static ssize_t home_read_iter(struct kiocb *iocb, struct iov_iter *to)
{
	return 0;
}

static const struct file_operations home_fops = {
	.read_iter = home_read_iter,
	.mmap_prepare = home_mmap_prepare,
};

static int home_inode_test(struct inode *inode, void *wanted)
{
	const struct home_inode *one = home_inode(inode), *other = wanted;

	return one->node == other->node && one->file == other->file &&
	       one->version == other->version;
}

static int home_inode_set(struct inode *inode, void *wanted)
{
	const struct home_inode *from = wanted;
	struct home_inode *home = home_inode(inode);

	home->node = from->node;
	home->file = from->file;
	home->version = from->version;
	inode->i_ino = get_next_ino();
	inode->i_mode = S_IFREG | 0555;
	inode->i_fop = &home_fops;
	simple_inode_init_ts(inode);
	/* Only the home node knows the size; it fails requests beyond the end of the file. */
	i_size_write(inode, MAX_LFS_FILESIZE);
	return 0;
}

/* Find or create the proxy for a version of a file. */
static struct inode *get_home_inode(u16 node, const struct openmosix_file_ref *file_ref)
{
	struct home_inode wanted = {
		.node = node,
		.file = file_ref->file,
		.version = file_ref->version,
	};
	struct inode *inode;

	/* If the content can change undetected, each mapping gets a separate inode. */
	if (!file_ref->version) {
		inode = new_inode(mount->mnt_sb);
		if (inode)
			home_inode_set(inode, &wanted);
		return inode;
	}
	inode = iget5_locked(mount->mnt_sb, file_ref->file ^ file_ref->version, home_inode_test,
			     home_inode_set, &wanted);
	if (inode && inode_state_read_once(inode) & I_NEW)
		unlock_new_inode(inode);
	return inode;
}

/**
 * openmosix_home_file - open the proxy for a file on a home node
 * @node: the home node
 * @file_ref: identifies the file and its version
 *
 * Return: the file, or an error.
 */
struct file *openmosix_home_file(u16 node, const struct openmosix_file_ref *file_ref)
{
	struct inode *inode = get_home_inode(node, file_ref);
	struct file *file;

	if (!inode)
		return ERR_PTR(-ENOMEM);
	file = alloc_file_pseudo(inode, mount, "home", O_RDONLY, &home_fops);
	if (IS_ERR(file))
		iput(inode);
	return file;
}

/**
 * openmosix_read_cached - copy cached bytes of a file on a home node
 * @node: the home node
 * @file_ref: the file, its version and the first page
 * @offset: the position in that page
 * @data: the destination
 * @len: its size
 *
 * Return: 0, -ENODATA if a page is missing, or -ENOMEM.
 */
int openmosix_read_cached(u16 node, const struct openmosix_file_ref *file_ref, size_t offset,
			  void *data, size_t len)
{
	struct inode *inode = get_home_inode(node, file_ref);

	if (!inode)
		return -ENOMEM;
	for (pgoff_t index = file_ref->page; len && offset < PAGE_SIZE; index++, offset = 0) {
		struct folio *folio = __filemap_get_folio(inode->i_mapping, index, FGP_ACCESSED, 0);
		size_t part = min(len, PAGE_SIZE - offset);
		bool is_valid;

		if (IS_ERR(folio))
			break;
		is_valid = folio_test_uptodate(folio);
		if (is_valid)
			memcpy_from_folio(data, folio, offset, part);
		folio_put(folio);
		if (!is_valid)
			break;
		data += part;
		len -= part;
	}
	iput(inode);
	return len ? -ENODATA : 0;
}

/**
 * openmosix_write_cached - add pages to the cache of a file on a home node
 * @node: the home node
 * @file_ref: the file, its version and the first page
 * @data: the content; the rest of the last page is filled with zeros
 * @len: its size
 *
 * No guest may map the same proxy, or it could see these pages after an invalidation.
 *
 * Return: 0 or -errno.
 */
int openmosix_write_cached(u16 node, const struct openmosix_file_ref *file_ref, const void *data,
			   size_t len)
{
	struct inode *inode = get_home_inode(node, file_ref);
	int ret = 0;

	if (!inode)
		return -ENOMEM;
	for (size_t done = 0; done < len && !ret; done += PAGE_SIZE) {
		size_t part = min(len - done, PAGE_SIZE);
		struct folio *folio;

		folio = filemap_alloc_folio(mapping_gfp_mask(inode->i_mapping) | __GFP_NORETRY, 0,
					    NULL);
		if (!folio) {
			ret = -ENOMEM;
			break;
		}
		memcpy_to_folio(folio, 0, data + done, part);
		folio_zero_segment(folio, part, PAGE_SIZE);
		ret = cache_page(inode->i_mapping, folio, file_ref->page + done / PAGE_SIZE, 0);
		folio_put(folio);
	}
	iput(inode);
	return ret;
}

/* Returns the cached page at @index, with a reference. If @is_known, creates it with zeros. */
static struct folio *page_to_update(struct address_space *mapping, pgoff_t index, bool is_known)
{
	struct folio *folio = __filemap_get_folio(mapping, index, FGP_ACCESSED, 0);

	if (!IS_ERR(folio))
		return folio;
	folio = is_known ? filemap_alloc_folio(mapping_gfp_mask(mapping) | __GFP_NORETRY | __GFP_ZERO,
					       0, NULL) : NULL;
	if (folio)
		cache_page(mapping, folio, index, 0);
	return folio;
}

/**
 * openmosix_update_cached - apply a write to the cache of a private file on a home node
 * @node: the home node
 * @file_ref: the file and its version, which only the current task uses
 * @offset: the position of the data in the file
 * @data: the data
 * @len: its size
 * @size: the size of the file before the write
 *
 * A missing page is added only if its whole content is known.
 */
void openmosix_update_cached(u16 node, const struct openmosix_file_ref *file_ref, u64 offset,
			     const void *data, size_t len, u64 size)
{
	/* This fails only if nothing is cached. */
	struct inode *inode = get_home_inode(node, file_ref);

	while (inode && len) {
		size_t start = offset_in_page(offset), part = min(len, PAGE_SIZE - start);
		bool is_known = offset - start >= size ||
				(!start && (part == PAGE_SIZE || offset + part >= size));
		struct folio *folio = page_to_update(inode->i_mapping, offset >> PAGE_SHIFT, is_known);

		if (folio) {
			memcpy_to_folio(folio, start, data, part);
			folio_put(folio);
		}
		offset += part;
		data += part;
		len -= part;
	}
	iput(inode);
}

/**
 * openmosix_forget_cached - drop the cached pages of a private file that overlap a range
 * @node: the home node
 * @file_ref: the file and its version
 * @start: the first byte
 * @end: the byte after the last one
 */
void openmosix_forget_cached(u16 node, const struct openmosix_file_ref *file_ref, u64 start, u64 end)
{
	struct inode *inode = start < end && end <= LLONG_MAX ? get_home_inode(node, file_ref) : NULL;

	if (inode)
		truncate_inode_pages_range(inode->i_mapping, start & PAGE_MASK, (end - 1) | ~PAGE_MASK);
	iput(inode);
}

/* Return the next home file that the current guest maps in the range, with a reference. */
static struct file *next_file(unsigned long *start, unsigned long end)
{
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	struct file *file = NULL;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, *start);
	for_each_vma_range(vmi, vma, end) {
		*start = vma->vm_end;
		if (vma->vm_ops == &home_vm_ops) {
			file = get_file(vma->vm_file);
			break;
		}
	}
	mmap_read_unlock(mm);
	return file;
}

/**
 * openmosix_invalidate_files - invalidate the cached pages of files that the current guest maps
 * @start: first address
 * @len: bytes
 */
void openmosix_invalidate_files(unsigned long start, unsigned long len)
{
	unsigned long end = start + len;
	struct file *file;

	while ((file = next_file(&start, end))) {
		atomic_inc(&home_inode(file_inode(file))->invalidations);
		/* See cache_page(). */
		smp_mb__after_atomic();
		invalidate_inode_pages2(file->f_mapping);
		fput(file);
	}
}

/* ---- initialization ---- */

static struct inode *home_alloc_inode(struct super_block *sb)
{
	struct home_inode *home = alloc_inode_sb(sb, home_inode_cache, GFP_KERNEL);

	if (!home)
		return NULL;
	atomic_set(&home->invalidations, 0);
	spin_lock_init(&home->fetch_lock);
	INIT_LIST_HEAD(&home->fetches);
	init_waitqueue_head(&home->fetched);
	return &home->inode;
}

static void home_free_inode(struct inode *inode)
{
	kmem_cache_free(home_inode_cache, home_inode(inode));
}

static const struct super_operations home_sops = {
	.alloc_inode = home_alloc_inode,
	.free_inode = home_free_inode,
	.statfs = simple_statfs,
};

static int home_init_fs_context(struct fs_context *fc)
{
	struct pseudo_fs_context *ctx = init_pseudo(fc, OPENMOSIX_FS_MAGIC);

	if (!ctx)
		return -ENOMEM;
	ctx->ops = &home_sops;
	fc->s_iflags &= ~SB_I_NOEXEC;
	return 0;
}

static struct file_system_type home_fs_type = {
	.name = "openmosix",
	.init_fs_context = home_init_fs_context,
	.kill_sb = kill_anon_super,
};

static void init_once(void *home)
{
	inode_init_once(&((struct home_inode *)home)->inode);
}

/**
 * openmosix_start_home_files - set up the file system of home files
 *
 * Return: an empty file that represents no file of any home node, or an ERR_PTR().
 */
struct file *openmosix_start_home_files(void)
{
	static const struct openmosix_file_ref none;

	home_inode_cache = kmem_cache_create("openmosix_home_inode", sizeof(struct home_inode), 0,
					     SLAB_RECLAIM_ACCOUNT | SLAB_ACCOUNT, init_once);
	if (!home_inode_cache)
		return ERR_PTR(-ENOMEM);
	mount = kern_mount(&home_fs_type);
	return IS_ERR(mount) ? ERR_CAST(mount) : openmosix_home_file(0, &none);
}

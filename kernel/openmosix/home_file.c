// SPDX-License-Identifier: GPL-2.0-only
/*
 * Home's files, as guests map them.
 *
 * A home file is an inode of the guest's node that stands for one of home's.
 * Its pages are read from home when a guest touches them, and stay for the next
 * guest that maps the same file with the same content; memory that is short
 * takes them away. Home tells each guest of changes of what that maps, before it
 * hears of anything that came later (openmosix/deputy/mapped_files.rs).
 *
 * Nothing is locked while home is asked. A page that was asked for before a
 * change is not kept.
 */
#include <linux/fs.h>
#include <linux/fs_context.h>
#include <linux/mm.h>
#include <linux/mount.h>
#include <linux/openmosix_edge.h>
#include <linux/openmosix_mm.h>
#include <linux/pagemap.h>
#include <linux/pseudo_fs.h>
#include <linux/shmem_fs.h>
#include <linux/siphash.h>

#define OPENMOSIX_FS_MAGIC	0x6f4d6f78
/* Pages that are asked for at once, a power of two. */
#define AT_ONCE			32

/**
 * struct home_inode - a file of home
 * @node: home
 * @file: as in &struct openmosix_excerpt
 * @version: the same; pages may be newer
 * @changes: how often pages were forgotten
 */
struct home_inode {
	u16 node;
	u64 file;
	u64 version;
	atomic_t changes;
	struct inode inode;
};

static struct vfsmount *mount __ro_after_init;
static struct kmem_cache *inodes __ro_after_init;

static struct home_inode *home_inode(const struct inode *inode)
{
	return container_of(inode, struct home_inode, inode);
}

/* ---- at home: which file, and which content ---- */

/* So nobody else can tell what a name stands for, and none is used again after a restart. */
static const siphash_key_t *secret(void)
{
	static siphash_key_t key;

	get_random_once(&key, sizeof(key));
	return &key;
}

/** openmosix_name_file - a number for a file that is open */
u64 openmosix_name_file(const struct file *file)
{
	const struct inode *inode = file_inode(file);

	return siphash_3u64((unsigned long)inode, inode->i_ino, inode->i_sb->s_dev, secret());
}

/*
 * Does every writer change the ctime? On tmpfs, a store through a mapping to a
 * page that was read first does not.
 */
static bool shows_changes(const struct inode *inode)
{
	return S_ISREG(inode->i_mode) && is_mgtime(inode) && !IS_NOCMTIME(inode) &&
	       inode->i_sb->s_time_gran == 1 && !shmem_mapping(inode->i_mapping);
}

/**
 * openmosix_name_excerpt - say what a mapping of a file shows
 * @vma: a mapping of a file, which is watched
 * @excerpt: filled in
 */
void openmosix_name_excerpt(struct vm_area_struct *vma, struct openmosix_excerpt *excerpt)
{
	struct inode *inode = file_inode(vma->vm_file);
	struct kstat stat = {};

	excerpt->file = openmosix_name_file(vma->vm_file);
	excerpt->page = vma->vm_pgoff;
	excerpt->version = 0;
	if (!shows_changes(inode))
		return;
	fill_mg_cmtime(&stat, STATX_CTIME, inode);
	/* Who writes may have changed the time, and not yet the content. */
	smp_mb();
	if (inode_is_open_for_write(inode))
		return;
	excerpt->version = siphash_4u64(excerpt->file, inode->i_generation, stat.ctime.tv_sec,
					stat.ctime.tv_nsec, secret()) | 1;
}

/* ---- on the guest's node ---- */

static bool is_there(struct address_space *mapping, pgoff_t index)
{
	void *entry = xa_load(&mapping->i_pages, index);

	return entry && !xa_is_value(entry);
}

/* Keeps a page, unless the file has changed since it was asked for. */
static int keep(struct address_space *mapping, struct folio *folio, pgoff_t index, int changes)
{
	int ret = filemap_add_folio(mapping, folio, index, mapping_gfp_mask(mapping));

	if (ret)
		return ret == -EEXIST ? 0 : ret;
	/* forget() counts first and looks for pages then. */
	smp_mb();
	if (atomic_read(&home_inode(mapping->host)->changes) == changes)
		folio_mark_uptodate(folio);
	else
		filemap_remove_folio(folio);
	folio_unlock(folio);
	return 0;
}

/*
 * Reads the pages from @from up to @end that are not there, of which one is mapped at @addr. 0, or an error if that is
 * not among them.
 */
static int read_pages(struct address_space *mapping, unsigned long addr, pgoff_t index, pgoff_t from,
		      pgoff_t end)
{
	const struct home_inode *home = home_inode(mapping->host);
	int changes = atomic_read(&home->changes), ret = 0;
	struct openmosix_excerpt excerpt = { .file = home->file };
	struct page *pages[AT_ONCE];
	long nr = 0, got, i;

	excerpt.page = index;
	while (excerpt.page > from && !is_there(mapping, excerpt.page - 1))
		excerpt.page--;
	for (; nr < AT_ONCE && excerpt.page + nr < end; nr++) {
		struct folio *folio;

		if (excerpt.page + nr > index && is_there(mapping, excerpt.page + nr))
			break;
		folio = filemap_alloc_folio(mapping_gfp_mask(mapping), 0, NULL);
		if (!folio)
			break;
		pages[nr] = folio_page(folio, 0);
	}
	got = -ENOMEM;
	if (excerpt.page + nr > index)
		got = openmosix_fill(addr - (index - excerpt.page) * PAGE_SIZE, &excerpt, pages, nr);
	for (i = 0; i < nr; i++) {
		if (i < got && !ret)
			ret = keep(mapping, page_folio(pages[i]), excerpt.page + i, changes);
		put_page(pages[i]);
	}
	if (got < 0 || ret)
		return ret ?: got;
	return excerpt.page + got > index ? 0 : -EFAULT;
}

static vm_fault_t home_fault(struct vm_fault *vmf)
{
	struct vm_area_struct *vma = vmf->vma;
	struct file *file = get_file(vma->vm_file);
	struct address_space *mapping = file->f_mapping;
	pgoff_t index = vmf->pgoff, around = round_down(index, AT_ONCE);
	pgoff_t from = max(vma->vm_pgoff, around);
	pgoff_t end = min(vma->vm_pgoff + vma_pages(vma), around + AT_ONCE);
	bool unlocks = fault_flag_allow_retry_first(vmf->flags) &&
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
	if (unlocks)
		openmosix_unlock_fault(vmf);
	error = read_pages(mapping, vmf->address, index, from, end);
	/* Home may have had no memory for all before the one that is wanted. */
	if (error == -EFAULT && from < index)
		error = read_pages(mapping, vmf->address, index, index, index + 1);
	/* Who fails hears of it when he has the lock again. */
	if (unlocks)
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

/* exec reads the head of every file. */
static ssize_t home_read_iter(struct kiocb *iocb, struct iov_iter *to)
{
	return 0;
}

static const struct file_operations home_fops = {
	.read_iter = home_read_iter,
	.mmap_prepare = home_mmap_prepare,
};

static int is_same(struct inode *inode, void *wanted)
{
	const struct home_inode *one = home_inode(inode), *other = wanted;

	return one->node == other->node && one->file == other->file && one->version == other->version;
}

static int set_home(struct inode *inode, void *wanted)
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
	/* Home knows where it ends. */
	i_size_write(inode, MAX_LFS_FILESIZE);
	return 0;
}

/**
 * openmosix_home_file - open the file that stands for one of home's
 * @node: home
 * @excerpt: says which
 *
 * Return: the file, or an error.
 */
struct file *openmosix_home_file(u16 node, const struct openmosix_excerpt *excerpt)
{
	struct home_inode wanted = { .node = node, .file = excerpt->file, .version = excerpt->version };
	struct super_block *sb = mount->mnt_sb;
	struct inode *inode;
	struct file *file;

	/* Where the content may change unseen, each mapping has an inode of its own. */
	if (excerpt->version)
		inode = iget5_locked(sb, excerpt->file ^ excerpt->version, is_same, set_home, &wanted);
	else
		inode = new_inode(sb);
	if (!inode)
		return ERR_PTR(-ENOMEM);
	if (!excerpt->version)
		set_home(inode, &wanted);
	else if (inode_state_read_once(inode) & I_NEW)
		unlock_new_inode(inode);
	file = alloc_file_pseudo(inode, mount, "home", O_RDONLY, &home_fops);
	if (IS_ERR(file))
		iput(inode);
	return file;
}

/* The next home file that the current guest maps, with a reference. */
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
 * openmosix_forget_files - files have changed that the current guest maps
 * @start: first address
 * @len: bytes
 */
void openmosix_forget_files(unsigned long start, unsigned long len)
{
	unsigned long end = start + len;
	struct file *file;

	while ((file = next_file(&start, end))) {
		atomic_inc(&home_inode(file_inode(file))->changes);
		/* See keep(). */
		smp_mb__after_atomic();
		invalidate_inode_pages2(file->f_mapping);
		fput(file);
	}
}

/* ---- start ---- */

static struct inode *alloc_home(struct super_block *sb)
{
	struct home_inode *home = alloc_inode_sb(sb, inodes, GFP_KERNEL);

	if (!home)
		return NULL;
	atomic_set(&home->changes, 0);
	return &home->inode;
}

static void free_home(struct inode *inode)
{
	kmem_cache_free(inodes, home_inode(inode));
}

static const struct super_operations home_sops = {
	.alloc_inode = alloc_home,
	.free_inode = free_home,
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
 * openmosix_start_home_files - make ready
 *
 * Return: a file that stands for none of home's, or an error.
 */
struct file *openmosix_start_home_files(void)
{
	static const struct openmosix_excerpt none;

	inodes = kmem_cache_create("openmosix_home_inode", sizeof(struct home_inode), 0,
				   SLAB_RECLAIM_ACCOUNT | SLAB_ACCOUNT, init_once);
	if (!inodes)
		return ERR_PTR(-ENOMEM);
	mount = kern_mount(&home_fs_type);
	return IS_ERR(mount) ? ERR_CAST(mount) : openmosix_home_file(0, &none);
}

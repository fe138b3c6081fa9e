// SPDX-License-Identifier: GPL-2.0-only
/*
 * Change detection for the files that a migrated process maps.
 *
 * A guest fetches file pages from the home node once and caches them. The home node therefore
 * watches each mapped file with fsnotify and records the events. The resulting actions are in
 * openmosix/deputy/mapped_files.rs.
 *
 * Each migrated process has one watch, with one mark per mapped inode. A mark pins neither the
 * inode nor the file system.
 */
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/fsnotify.h>
#include <linux/fsnotify_backend.h>
#include <linux/mm.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/stay.h>
#include <linux/openmosix/vma.h>
#include <linux/openmosix/watch.h>
#include <linux/pagemap.h>
#include <linux/rbtree.h>
#include <linux/refcount.h>
#include <linux/slab.h>
#include <linux/workqueue.h>

/* Sent by openmosix_watch_invalidate(). User space cannot select this event on an inode. */
#define WATCH_STALE	FS_MNT_DETACH

/*
 * Stores through a mapping generate no event, so opening the file for writing and closing it serve
 * as substitutes.
 */
#define WATCH_EVENTS	(FS_MODIFY | FS_OPEN | FS_CLOSE_WRITE | WATCH_STALE)
/* Minimum number of marks at which the marks of unmapped files are pruned. */
#define WATCH_PRUNE_MIN	64U

static struct fsnotify_group *watch_group __ro_after_init;

/**
 * struct openmosix_watch - the files that a migrated process maps
 * @refs: one for the owner, and one for each mark until the mark is freed
 * @mutex: protects @files, and the fields of each file that @lock does not protect
 * @files: &struct watched_file entries, sorted by inode
 * @nr: number of entries in @files
 * @prune_at: value of @nr at which unmapped files are pruned
 * @lock: protects the fields below, and the fields of each file that events modify
 * @sleeper: task to wake on an event
 * @takes: number of calls of openmosix_watch_take() that have found events
 * @pending: an event has occurred since openmosix_watch_take()
 * @open: a file was open for writing when last checked
 */
struct openmosix_watch {
	refcount_t refs;
	struct mutex mutex;
	struct rb_root files;
	unsigned int nr;
	unsigned int prune_at;
	spinlock_t lock;
	struct task_struct *sleeper;
	u32 takes;
	bool pending;
	bool open;
};

/**
 * struct watched_file - one inode of one watch
 * @mark: the fsnotify mark
 * @node: entry in the watch's @files
 * @watch: the watch
 * @inode: for comparison only; valid while the mark is attached
 * @changed: the file was modified since openmosix_watch_take() [lock]
 * @min_size: minimum file size since openmosix_watch_take() [lock]
 * @taken_changed: snapshot of @changed by openmosix_watch_take()
 * @taken_min_size: snapshot of @min_size by openmosix_watch_take()
 * @ever_changed: @taken_changed has been set
 * @mapped: found among the mappings during pruning
 */
struct watched_file {
	struct fsnotify_mark mark;
	struct rb_node node;
	struct openmosix_watch *watch;
	const struct inode *inode;
	bool changed;
	loff_t min_size;
	bool taken_changed;
	loff_t taken_min_size;
	bool ever_changed;
	bool mapped;
};

static void put_watch(struct openmosix_watch *watch)
{
	if (refcount_dec_and_test(&watch->refs))
		kfree(watch);
}

/* ---- file events ---- */

static void notify_owner_locked(struct openmosix_watch *watch)
{
	bool first = !watch->pending;

	watch->pending = true;
	if (first && watch->sleeper)
		wake_up_process(watch->sleeper);
}

static void notify_owner(struct openmosix_watch *watch)
{
	guard(spinlock)(&watch->lock);
	notify_owner_locked(watch);
}

/* May be called under any file system lock, and must not block. */
static int watch_event(struct fsnotify_mark *mark, u32 mask, struct inode *inode,
		       struct inode *dir, const struct qstr *name, u32 cookie)
{
	struct watched_file *file = container_of(mark, struct watched_file, mark);
	bool changed = mask & (FS_MODIFY | FS_CLOSE_WRITE | WATCH_STALE);
	struct openmosix_watch *watch = file->watch;
	bool open = inode_is_open_for_write(inode);

	if (!changed && !open)
		return 0;
	guard(spinlock)(&watch->lock);
	if (changed) {
		file->changed = true;
		file->min_size = min(file->min_size, i_size_read(inode));
	}
	watch->open |= open;
	notify_owner_locked(watch);
	return 0;
}

/**
 * openmosix_watch_invalidate - make guests drop their pages of a file
 * @inode: a file that another node is about to change
 */
void openmosix_watch_invalidate(struct inode *inode)
{
	fsnotify_inode(inode, WATCH_STALE);
}

/* The mark was detached, either by the file system or by drop_file(). */
static void watch_freeing_mark(struct fsnotify_mark *mark, struct fsnotify_group *group)
{
	notify_owner(container_of(mark, struct watched_file, mark)->watch);
}

static void free_file(struct fsnotify_mark *mark)
{
	struct watched_file *file = container_of(mark, struct watched_file, mark);

	put_watch(file->watch);
	kfree(file);
}

static const struct fsnotify_ops watch_ops = {
	.handle_inode_event = watch_event,
	.freeing_mark = watch_freeing_mark,
	.free_mark = free_file,
};

/* ---- the set of watched files ---- */

static int file_cmp(const void *inode, const struct rb_node *node)
{
	const struct watched_file *file = rb_entry(node, struct watched_file, node);

	return inode < (const void *)file->inode ? -1 : inode > (const void *)file->inode;
}

static bool file_less(struct rb_node *node, const struct rb_node *other)
{
	return file_cmp(rb_entry(node, struct watched_file, node)->inode, other) < 0;
}

static bool is_watched(const struct watched_file *file)
{
	return READ_ONCE(file->mark.flags) & FSNOTIFY_MARK_FLAG_ATTACHED;
}

static struct watched_file *find_file(struct openmosix_watch *watch, const struct inode *inode)
{
	struct rb_node *node = rb_find(inode, &watch->files, file_cmp);

	return node ? rb_entry(node, struct watched_file, node) : NULL;
}

static void drop_file(struct openmosix_watch *watch, struct watched_file *file)
{
	rb_erase(&file->node, &watch->files);
	watch->nr--;
	fsnotify_destroy_mark(&file->mark, watch_group);
	fsnotify_put_mark(&file->mark);
}

/* Drop all files, or only those that were not found among the mappings. */
static void drop_files(struct openmosix_watch *watch, bool all)
{
	struct rb_node *node = rb_first(&watch->files), *next;
	struct watched_file *file;

	for (; node; node = next) {
		next = rb_next(node);
		file = rb_entry(node, struct watched_file, node);
		if (all || !file->mapped)
			drop_file(watch, file);
		else
			file->mapped = false;
	}
}

/*
 * Get the mapped inode and the inode that the process opened. The two differ on a stacked file
 * system, and either may receive the events.
 */
static void inodes_of(const struct file *file, struct inode *inodes[2])
{
	inodes[0] = file_inode(file);
	inodes[1] = d_inode(file_user_path(file)->dentry);
}

/* Home-resident and delegated mappings need no watch. */
static bool maps_file(struct vm_area_struct *vma)
{
	return vma->vm_file && !vma_is_anonymous(vma) && !openmosix_is_shmem(vma) &&
	       !(vma->vm_flags & VM_OPENMOSIX_KEPT) && !openmosix_is_delegated_file(vma);
}

static void prune_unmapped(struct openmosix_watch *watch, struct mm_struct *mm)
{
	struct watched_file *file;
	struct vm_area_struct *vma;
	struct inode *inodes[2];

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		if (!maps_file(vma))
			continue;
		inodes_of(vma->vm_file, inodes);
		for (int i = 0; i < ARRAY_SIZE(inodes); i++) {
			file = find_file(watch, inodes[i]);
			if (file)
				file->mapped = true;
		}
	}
	mmap_read_unlock(mm);
	drop_files(watch, false);
	watch->prune_at = max(2 * watch->nr, WATCH_PRUNE_MIN);
}

static int watch_inode(struct openmosix_watch *watch, struct inode *inode)
{
	struct watched_file *file = find_file(watch, inode);
	int ret;

	if (file) {
		if (is_watched(file))
			return 0;
		/* The entry belongs to a freed inode at the same address. */
		drop_file(watch, file);
	}
	file = kzalloc_obj(*file);
	if (!file)
		return -ENOMEM;
	refcount_inc(&watch->refs);
	file->watch = watch;
	file->inode = inode;
	file->min_size = LLONG_MAX;
	fsnotify_init_mark(&file->mark, watch_group);
	file->mark.mask = WATCH_EVENTS;
	file->mark.flags = FSNOTIFY_MARK_FLAG_NO_IREF;
	ret = fsnotify_add_inode_mark(&file->mark, inode, 0);
	if (ret) {
		fsnotify_put_mark(&file->mark);
		return ret;
	}
	rb_add(&file->node, &watch->files, file_less);
	watch->nr++;
	/* An opener increments i_writecount before it checks for marks. */
	smp_mb();
	if (inode_is_open_for_write(inode)) {
		guard(spinlock)(&watch->lock);
		watch->open = true;
	}
	return 0;
}

/* Return the next file that is mapped in the range, with a reference. */
static struct file *next_file(struct mm_struct *mm, unsigned long *start, unsigned long end)
{
	struct file *file = NULL;
	struct vm_area_struct *vma;

	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, *start);
	for_each_vma_range(vmi, vma, end) {
		if (maps_file(vma)) {
			*start = vma->vm_end;
			file = get_file(vma->vm_file);
			break;
		}
	}
	mmap_read_unlock(mm);
	return file;
}

/**
 * openmosix_watch_range - add the files mapped in a range to a watch
 * @watch: the watch
 * @mm: home address space
 * @start: start of the range
 * @end: end of the range, exclusive
 *
 * Return: 0 or -errno.
 */
int openmosix_watch_range(struct openmosix_watch *watch, struct mm_struct *mm,
			  unsigned long start, unsigned long end)
{
	struct inode *inodes[2];
	struct file *file;
	int ret = 0;

	guard(mutex)(&watch->mutex);
	if (watch->nr >= watch->prune_at)
		prune_unmapped(watch, mm);
	while (!ret && (file = next_file(mm, &start, end))) {
		inodes_of(file, inodes);
		ret = watch_inode(watch, inodes[0]);
		if (!ret)
			ret = watch_inode(watch, inodes[1]);
		fput(file);
	}
	return ret;
}

/**
 * openmosix_watch_new - allocate an empty watch
 */
struct openmosix_watch *openmosix_watch_new(void)
{
	struct openmosix_watch *watch = kzalloc_obj(*watch);

	if (!watch)
		return NULL;
	refcount_set(&watch->refs, 1);
	mutex_init(&watch->mutex);
	spin_lock_init(&watch->lock);
	watch->files = RB_ROOT;
	watch->prune_at = WATCH_PRUNE_MIN;
	return watch;
}

/**
 * openmosix_watch_end - destroy a watch that has no other users; may sleep
 */
void openmosix_watch_end(struct openmosix_watch *watch)
{
	drop_files(watch, true);
	put_watch(watch);
}

/* ---- interface for the owner ---- */

/**
 * openmosix_watch_sleep - enable or disable wakeups of the current task on events
 */
void openmosix_watch_sleep(struct openmosix_watch *watch, bool asleep)
{
	guard(spinlock)(&watch->lock);
	watch->sleeper = asleep ? current : NULL;
}

/**
 * openmosix_watch_has_events - check for events since openmosix_watch_take()
 */
bool openmosix_watch_has_events(const struct openmosix_watch *watch)
{
	return READ_ONCE(watch->pending);
}

/**
 * openmosix_watch_is_open - check whether a watched file may be open for writing
 */
bool openmosix_watch_is_open(const struct openmosix_watch *watch)
{
	return READ_ONCE(watch->open);
}

/**
 * openmosix_watch_take - snapshot and clear the pending events for openmosix_watch_next()
 * @watch: the watch
 *
 * Return: false if there is no event and no file is open for writing.
 */
bool openmosix_watch_take(struct openmosix_watch *watch)
{
	struct watched_file *file;
	struct rb_node *node;

	if (!READ_ONCE(watch->pending) && !READ_ONCE(watch->open))
		return false;
	guard(mutex)(&watch->mutex);
	guard(spinlock)(&watch->lock);
	for (node = rb_first(&watch->files); node; node = rb_next(node)) {
		file = rb_entry(node, struct watched_file, node);
		file->taken_changed = file->changed;
		file->taken_min_size = file->min_size;
		file->ever_changed |= file->changed;
		file->changed = false;
		file->min_size = LLONG_MAX;
	}
	WRITE_ONCE(watch->takes, watch->takes + watch->pending);
	/* Pairs with openmosix_watch_takes(). */
	smp_store_release(&watch->pending, false);
	watch->open = false;
	return true;
}

/**
 * openmosix_watch_takes - count the calls of openmosix_watch_take() that have found events
 */
u32 openmosix_watch_takes(const struct openmosix_watch *watch)
{
	/* A caller that has found no event must see the call that has taken it. */
	smp_rmb();
	return READ_ONCE(watch->takes);
}

/* Fill in @out for @vma. Return true if the file ever changed or the mapping has a stay reason. */
static bool check_vma(struct openmosix_watch *watch, struct vm_area_struct *vma,
		      struct openmosix_area *out)
{
	pgoff_t first = vma->vm_pgoff, pages;
	loff_t min_size = LLONG_MAX;
	struct watched_file *file;
	struct inode *inodes[2];

	inodes_of(vma->vm_file, inodes);
	*out = (struct openmosix_area){ .start = vma->vm_start, .end = vma->vm_end };
	for (int i = 0; i < ARRAY_SIZE(inodes); i++) {
		file = find_file(watch, inodes[i]);
		if (!file || !is_watched(file)) {
			/* Changes to this file would go undetected. */
			out->stay = OPENMOSIX_STAY_MONKEY;
			continue;
		}
		out->ever_changed |= file->ever_changed;
		if (file->taken_changed) {
			out->changed = true;
			min_size = min(min_size, file->taken_min_size);
		}
	}
	pages = min(DIV_ROUND_UP_ULL(min_size, PAGE_SIZE), first + vma_pages(vma));
	out->kept = pages > first ? (pages - first) << PAGE_SHIFT : 0;
	if (inode_is_open_for_write(inodes[0])) {
		scoped_guard(spinlock, &watch->lock)
			watch->open = true;
		out->stay |= openmosix_vma_stay(vma) | openmosix_shares(vma);
	}
	if (out->stay) {
		/* Until the process has returned, assume that the file changes all the time. */
		out->changed = out->ever_changed = true;
		scoped_guard(spinlock, &watch->lock)
			watch->pending = true;
	}
	return out->ever_changed;
}

/**
 * openmosix_watch_next - find the next mapping that may be stale or requires a return home
 * @watch: the watch
 * @mm: home address space
 * @from: address at which the search starts
 * @out: filled in
 *
 * Return: false if there is none.
 */
bool openmosix_watch_next(struct openmosix_watch *watch, struct mm_struct *mm,
			  unsigned long from, struct openmosix_area *out)
{
	struct vm_area_struct *vma;

	guard(mutex)(&watch->mutex);
	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, from);
	for_each_vma(vmi, vma) {
		if (maps_file(vma) && check_vma(watch, vma, out))
			break;
	}
	mmap_read_unlock(mm);
	return vma;
}

/**
 * openmosix_watch_start - create the fsnotify group that all watches share
 *
 * Context: process context, once, before the first watch.
 * Return: 0 or -errno. An error disables openMosix.
 */
int openmosix_watch_start(void)
{
	watch_group = fsnotify_alloc_group(&watch_ops, FSNOTIFY_GROUP_DUPS);
	return PTR_ERR_OR_ZERO(watch_group);
}

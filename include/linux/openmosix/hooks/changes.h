/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * VFS hooks that report changes of files to the recorders of saved jobs.
 *
 * A task of a saved job waits in these hooks until its recorders have preserved what the change
 * would destroy. For other tasks, the hooks only note a change of a file that a recorder watches.
 * They never fail, and precede every lock that a recorder could need, including freeze protection.
 *
 * Context: process context, may sleep. The slow paths are in kernel/openmosix/changes.c.
 *
 * Include <linux/fs.h> instead of this file.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_CHANGES_H
#define _LINUX_OPENMOSIX_HOOKS_CHANGES_H

#ifdef CONFIG_OPENMOSIX

void __openmosix_before_create(const struct path *dir, const struct qstr *name);
void __openmosix_before_open(const struct path *dir, const struct qstr *name, int flags);
void __openmosix_before_remove(const struct path *dir, const struct qstr *name);
void __openmosix_before_rename(const struct path *old_dir, const struct qstr *old_name,
			       const struct path *new_dir, const struct qstr *new_name,
			       unsigned int flags);
void __openmosix_before_setattr(const struct path *path);
void __openmosix_before_truncate(const struct path *path, loff_t length);
void __openmosix_before_open_truncate(const struct path *path);
void __openmosix_before_write(struct file *file, const loff_t *pos, size_t count);
void __openmosix_before_async_write(struct kiocb *iocb, size_t count);
void __openmosix_before_remap(struct file *file, loff_t pos, loff_t len);
void __openmosix_before_fallocate(struct file *file, int mode, loff_t pos, loff_t len);
void __openmosix_before_mmap(struct file *file, unsigned long flags);
void __openmosix_note_read(struct file *file);
void __openmosix_note_found(const struct path *path);
void __openmosix_note_missing(const struct filename *name);
void __openmosix_after_write(struct file *file, const loff_t *end, ssize_t written);
bool __openmosix_repeats_write(struct file *file, const char __user *buf, size_t count,
			       loff_t *pos);
bool __openmosix_repeats_writev(struct file *file, const struct iov_iter *iter, loff_t *pos,
				rwf_t flags);

#define OPENMOSIX_IF(condition, hook, ...) do {					\
	if (static_branch_unlikely(&openmosix_active) && (condition))		\
		__openmosix_##hook(__VA_ARGS__);				\
} while (0)

#define OPENMOSIX_REPEATS(hook, ...) \
	(static_branch_unlikely(&openmosix_active) && openmosix_is_recorded() && \
	 __openmosix_repeats_##hook(__VA_ARGS__))

#define openmosix_is_recorded()		unlikely(READ_ONCE(current->openmosix_recorders))

#else /* !CONFIG_OPENMOSIX */

#define OPENMOSIX_IF(condition, hook, ...)	do { } while (0)
#define OPENMOSIX_REPEATS(hook, ...)		false

#endif /* CONFIG_OPENMOSIX */

#define OPENMOSIX_IF_RECORDED(...)	OPENMOSIX_IF(openmosix_is_recorded(), __VA_ARGS__)

/* Changes of the entry @name of the directory @dir. */
#define openmosix_before_create(dir, name)	OPENMOSIX_IF_RECORDED(before_create, dir, name)
#define openmosix_before_remove(dir, name)	OPENMOSIX_IF_RECORDED(before_remove, dir, name)
#define openmosix_before_open(dir, name, flags)	OPENMOSIX_IF_RECORDED(before_open, dir, name, flags)
#define openmosix_before_rename(old_dir, old_name, new_dir, new_name, flags) \
	OPENMOSIX_IF_RECORDED(before_rename, old_dir, old_name, new_dir, new_name, flags)

/* A change of the mode, the owner, the times, the extended attributes or the number of links. */
#define openmosix_before_setattr(path)		OPENMOSIX_IF_RECORDED(before_setattr, path)

/* Changes of the contents. */
#define openmosix_before_truncate(path, length)	OPENMOSIX_IF(true, before_truncate, path, length)
#define openmosix_before_open_truncate(path)	OPENMOSIX_IF(true, before_open_truncate, path)
#define openmosix_before_mmap(file, flags)	OPENMOSIX_IF(file, before_mmap, file, flags)
#define openmosix_before_access(read_write, file, pos, count) do {				\
	OPENMOSIX_IF((read_write) != READ, before_write, file, pos, count);		\
	OPENMOSIX_IF((read_write) == READ && openmosix_is_recorded(), note_read, file);	\
} while (0)
#define openmosix_before_async_write(iocb, count) \
	OPENMOSIX_IF_RECORDED(before_async_write, iocb, count)
#define openmosix_before_remap(file, pos, len, write) \
	OPENMOSIX_IF(write, before_remap, file, pos, len)
#define openmosix_before_fallocate(file, mode, pos, len) \
	OPENMOSIX_IF(true, before_fallocate, file, mode, pos, len)

/* Opening a file only for reading counts as a read, because a guest may read its cached copy. */
#define openmosix_note_open(file) \
	OPENMOSIX_IF(openmosix_is_recorded() && !((file)->f_mode & FMODE_WRITE), note_read, file)

/* So does a lookup of @name that finds no file, or that finds an empty one at @path. */
#define openmosix_note_lookup(name, error, path) do {					\
	OPENMOSIX_IF(openmosix_is_recorded() && !(error), note_found, path);		\
	openmosix_note_error(name, error);						\
} while (0)
#define openmosix_note_error(name, error) \
	OPENMOSIX_IF(openmosix_is_recorded() && (error) == -ENOENT, note_missing, name)

/* Notes the range that a write or a splice has filled. @end is the position after it, or NULL. */
#define openmosix_after_write(file, end, written) \
	OPENMOSIX_IF((written) > 0, after_write, file, end, written)

/*
 * Whether a restarted job repeats a write that a shared log already has. The caller skips it. For an
 * append, *@pos becomes the end of the earlier write.
 */
#define openmosix_repeats_write(file, buf, count, pos) \
	OPENMOSIX_REPEATS(write, file, buf, count, pos)
#define openmosix_repeats_writev(file, iter, pos, flags) \
	OPENMOSIX_REPEATS(writev, file, iter, pos, flags)

#endif /* _LINUX_OPENMOSIX_HOOKS_CHANGES_H */

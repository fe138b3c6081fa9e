// SPDX-License-Identifier: GPL-2.0-only
/*
 * The home node's side of local pipes: which pipes qualify, and the copies of their content. The
 * policy is in openmosix/deputy/local/pipes.rs.
 */
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/highmem.h>
#include <linux/magic.h>
#include <linux/openmosix/pipes.h>
#include <linux/openmosix/shared.h>
#include <linux/pipe_fs_i.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <linux/slab.h>

/* The search for the other end of a pipe examines so many siblings in each direction. */
#define EXAMINED_SIBLINGS	8

static const struct pipe_buf_operations returned_pipe_buf_ops = {
	.release	= generic_pipe_buf_release,
	.try_steal	= generic_pipe_buf_try_steal,
	.get		= generic_pipe_buf_get,
};

static struct pipe_inode_info *anonymous_pipe(struct file *file)
{
	return file && file_inode(file)->i_sb->s_magic == PIPEFS_MAGIC ?
	       get_pipe_info(file, true) : NULL;
}

/* Can only read() and write() on this descriptor notice a change of the content? */
static bool is_plain_end(struct file *file)
{
#ifdef CONFIG_EPOLL
	if (READ_ONCE(file->f_ep))
		return false;
#endif
#ifdef CONFIG_FSNOTIFY
	if (READ_ONCE(file_inode(file)->i_fsnotify_mask))
		return false;
#endif
	return file_count(file) == 1 && !(file->f_flags & (O_NONBLOCK | O_DIRECT | FASYNC)) &&
	       (file->f_mode & (FMODE_READ | FMODE_WRITE)) != (FMODE_READ | FMODE_WRITE);
}

/**
 * openmosix_describe_pipe - describe a descriptor that may become an end of a local pipe
 * @fd: a descriptor of the current task
 * @out: filled in
 *
 * Return: false if there is no such descriptor.
 */
bool openmosix_describe_pipe(u32 fd, struct openmosix_pipe *out)
{
	CLASS(fd, f)(fd);
	struct file *file = fd_file(f);
	struct pipe_inode_info *pipe = anonymous_pipe(file);

	/* A task that is about to open the pipe through /proc already has the dentry. */
	if (!pipe || !is_plain_end(file) || d_count(file->f_path.dentry) != 2 ||
	    READ_ONCE(pipe->readers) != 1 || READ_ONCE(pipe->writers) != 1)
		return false;
	*out = (struct openmosix_pipe){
		.key = (unsigned long)file_inode(file),
		.capacity = min_t(u64, U32_MAX, (u64)READ_ONCE(pipe->max_usage) << PAGE_SHIFT),
		.writes = file->f_mode & FMODE_WRITE,
	};
	return true;
}

/**
 * openmosix_peek_pipe - copy the content of a pipe without consuming it
 * @fd: either end, in the current task
 * @buf: the destination
 * @len: its size
 *
 * Return: the number of bytes, or a negative error if the content is not plain data or too long.
 */
int openmosix_peek_pipe(u32 fd, void *buf, size_t len)
{
	CLASS(fd, f)(fd);
	struct pipe_inode_info *pipe = anonymous_pipe(fd_file(f));
	int done = 0;

	if (!pipe)
		return -EBADF;
	pipe_lock(pipe);
	for (unsigned int slot = pipe->tail; !pipe_empty(pipe->head, slot); slot++) {
		struct pipe_buffer *part = pipe_buf(pipe, slot);

		/* Spliced pages of a file may still be read from the disk. */
		if (part->flags & PIPE_BUF_FLAG_PACKET || part->ops->confirm ||
		    part->len > len - done || part->offset + part->len > PAGE_SIZE) {
			done = -EINVAL;
			break;
		}
		memcpy_from_page(buf + done, part->page, part->offset, part->len);
		done += part->len;
	}
	pipe_unlock(pipe);
	return done;
}

/* Replaces the buffers of the locked @pipe with @pages, which have @len bytes. */
static void replace_buffers(struct pipe_inode_info *pipe, struct page **pages, size_t len)
{
	for (; !pipe_is_empty(pipe); pipe->tail++)
		pipe_buf_release(pipe, pipe_buf(pipe, pipe->tail));
	for (size_t done = 0; done < len; done += PAGE_SIZE, pipe->head++)
		*pipe_buf(pipe, pipe->head) = (struct pipe_buffer){
			.page = xchg(pages++, NULL),
			.len = min(len - done, PAGE_SIZE),
			.ops = &returned_pipe_buf_ops,
			.flags = PIPE_BUF_FLAG_CAN_MERGE,
		};
}

/**
 * openmosix_refill_pipe - replace the content of a pipe that has been lent
 * @fd: either end, in the current task
 * @key: identifies the pipe
 * @data: the new content
 * @len: its length
 *
 * No task can be waiting for the pipe, so none is woken.
 *
 * Return: 0, -ENOMEM with nothing changed, or -EPROTO if the content does not belong to this pipe.
 */
int openmosix_refill_pipe(u32 fd, u64 key, const void *data, size_t len)
{
	CLASS(fd, f)(fd);
	struct pipe_inode_info *pipe = anonymous_pipe(fd_file(f));
	size_t count = DIV_ROUND_UP(len, PAGE_SIZE), filled;
	struct page **pages __free(kfree) = kcalloc(count, sizeof(*pages), GFP_KERNEL);
	int error = -ENOMEM;

	if (!pipe || (unsigned long)file_inode(fd_file(f)) != key)
		return -EPROTO;
	for (filled = 0; pages && filled < count; filled++) {
		size_t done = filled * PAGE_SIZE;

		pages[filled] = alloc_page(GFP_HIGHUSER | __GFP_ACCOUNT);
		if (!pages[filled])
			break;
		memcpy_to_page(pages[filled], 0, data + done, min(len - done, PAGE_SIZE));
	}
	if (filled == count) {
		pipe_lock(pipe);
		error = count <= pipe->max_usage ? 0 : -EPROTO;
		if (!error)
			replace_buffers(pipe, pages, len);
		pipe_unlock(pipe);
	}
	while (filled--)
		if (pages[filled])
			put_page(pages[filled]);
	return error;
}

/**
 * openmosix_has_queued_signals - check whether any signal is pending for @task, even a blocked one
 */
bool openmosix_has_queued_signals(struct task_struct *task)
{
	return data_race(!sigisemptyset(&task->pending.signal) ||
			 !sigisemptyset(&task->signal->shared_pending.signal)) ||
	       READ_ONCE(task->flags) & PF_EXITING;
}

/* Does @task have the other end of @end as its standard input or output? */
static bool has_other_end(struct task_struct *task, struct file *end)
{
	struct file *file;
	bool found;

	task_lock(task);
	/* The file may be reused meanwhile, but only the address of its inode is read. */
	file = task->files ? files_lookup_fd_raw(task->files, !(end->f_mode & FMODE_WRITE)) : NULL;
	found = file && file != end && READ_ONCE(file->f_inode) == file_inode(end);
	task_unlock(task);
	return found;
}

/**
 * openmosix_pipe_neighbour - find the adjacent stage of the pipeline that a shell has started
 * @fd: a descriptor of the current task
 *
 * Return: the sibling at the other end of the pipe, with a reference, or NULL.
 */
struct task_struct *openmosix_pipe_neighbour(u32 fd)
{
	CLASS(fd, f)(fd);
	struct list_head *at, *children;
	struct task_struct *found = NULL;
	bool writes;

	if (!anonymous_pipe(fd_file(f)))
		return NULL;
	writes = fd_file(f)->f_mode & FMODE_WRITE;
	guard(rcu)();
	read_lock(&tasklist_lock);
	children = &current->group_leader->real_parent->children;
	at = &current->group_leader->sibling;
	/* A shell forks the stages from left to right. */
	for (int i = 0; i < EXAMINED_SIBLINGS && !found; i++) {
		at = writes ? at->next : at->prev;
		if (at == children)
			break;
		if (has_other_end(list_entry(at, struct task_struct, sibling), fd_file(f)))
			found = get_task_struct(list_entry(at, struct task_struct, sibling));
	}
	read_unlock(&tasklist_lock);
	return found;
}

/**
 * openmosix_await_pipe - wait until the content of a pipe is at home
 * @inode: a pipe that the current task is about to get a descriptor for, and has a reference to
 *
 * Return: 0, -EINTR or -ERESTARTNOINTR.
 */
int openmosix_await_pipe(struct inode *inode)
{
	while (openmosix_recall_pipe((unsigned long)inode)) {
		if (fatal_signal_pending(current))
			return -EINTR;
		/* The caller may be the deputy of one end, whose guest has to return the content. */
		if (signal_pending(current) && openmosix_can_restart())
			return -ERESTARTNOINTR;
		schedule_timeout_killable(HZ / 100);
	}
	return 0;
}

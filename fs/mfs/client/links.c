// SPDX-License-Identifier: GPL-2.0-only
/*
 * The per-process targets of /mfs/magic, /mfs/lastexec and /mfs/selected.
 *
 * Each thread has a copy, which fork() inherits. Zero stands for the home node.
 */
#include <linux/fs.h>
#include <linux/openmosix/private_file.h>
#include <linux/openmosix/proc.h>
#include <linux/sched/signal.h>

#include "../../internal.h"
#include "mfs.h"

static void set_link(struct task_struct *task, int link, u16 node)
{
	struct task_struct *thread;

	guard(rcu)();
	for_each_thread(task, thread)
		WRITE_ONCE(thread->openmosix_links[link], node);
}

static u16 follow(int link)
{
	return READ_ONCE(current->openmosix_links[link]) ?: mfs_self();
}

u16 mfs_follow_magic(void)
{
	if (!(*mfs_path_state() & MFS_PATH_CREATING))
		return follow(MFS_LINK_MAGIC);
	*mfs_path_state() |= MFS_PATH_MAGIC;
	return mfs_here();
}

u16 mfs_follow_lastexec(void)
{
	return follow(MFS_LINK_LASTEXEC);
}

u16 mfs_follow_selected(void)
{
	return follow(MFS_LINK_SELECTED);
}

static struct file *open_with_magic(int dfd, struct filename *name, const struct open_flags *op)
{
	u16 *state = mfs_path_state();
	struct file *file;

	if (!(op->open_flag & O_CREAT))
		return do_file_open(dfd, name, op);
	*state |= MFS_PATH_CREATING;
	file = do_file_open(dfd, name, op);
	/* A process does not migrate during a system call. */
	if (*state & MFS_PATH_MAGIC && !IS_ERR(file))
		set_link(current, MFS_LINK_MAGIC, mfs_here());
	*state &= ~(MFS_PATH_CREATING | MFS_PATH_MAGIC);
	return file;
}

struct file *openmosix_file_open(int dfd, struct filename *name, const struct open_flags *op)
{
	struct file *file = open_with_magic(dfd, name, op);

	if (static_branch_unlikely(&openmosix_active) && !IS_ERR(file) && file->f_mode & FMODE_WRITE)
		openmosix_note_output(file);
	return file;
}

void mfs_note_exec(void)
{
	set_link(current, MFS_LINK_LASTEXEC, mfs_here());
}

u16 mfs_selected(const struct task_struct *task)
{
	return READ_ONCE(task->openmosix_links[MFS_LINK_SELECTED]);
}

void mfs_select(struct task_struct *task, u16 node)
{
	set_link(task, MFS_LINK_SELECTED, node);
}

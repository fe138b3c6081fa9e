// SPDX-License-Identifier: GPL-2.0-only
/*
 * The per-process targets of /mfs/magic, /mfs/lastexec and /mfs/selected.
 *
 * Each thread has a copy, which fork() inherits. Zero stands for the home node.
 */
#include <linux/openmosix.h>
#include <linux/sched/signal.h>

#include "../../internal.h"
#include "mfs.h"

/* Indices into task_struct.openmosix_links. */
enum { LINK_MAGIC, LINK_LASTEXEC, LINK_SELECTED, LINK_OPEN_STATE };

/* Values at LINK_OPEN_STATE. */
enum { NOT_CREATING, CREATING, CREATING_MAGIC };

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
	if (current->openmosix_links[LINK_OPEN_STATE] == NOT_CREATING)
		return follow(LINK_MAGIC);
	current->openmosix_links[LINK_OPEN_STATE] = CREATING_MAGIC;
	return mfs_here();
}

u16 mfs_follow_lastexec(void)
{
	return follow(LINK_LASTEXEC);
}

u16 mfs_follow_selected(void)
{
	return follow(LINK_SELECTED);
}

struct file *openmosix_file_open(int dfd, struct filename *name, const struct open_flags *op)
{
	u16 *state = &current->openmosix_links[LINK_OPEN_STATE];
	struct file *file;

	if (!(op->open_flag & O_CREAT))
		return do_file_open(dfd, name, op);
	*state = CREATING;
	file = do_file_open(dfd, name, op);
	/* A process does not migrate during a system call. */
	if (*state == CREATING_MAGIC && !IS_ERR(file))
		set_link(current, LINK_MAGIC, mfs_here());
	*state = NOT_CREATING;
	return file;
}

void mfs_note_exec(void)
{
	set_link(current, LINK_LASTEXEC, mfs_here());
}

u16 mfs_selected(const struct task_struct *task)
{
	return READ_ONCE(task->openmosix_links[LINK_SELECTED]);
}

void mfs_select(struct task_struct *task, u16 node)
{
	set_link(task, LINK_SELECTED, node);
}

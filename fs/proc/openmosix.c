// SPDX-License-Identifier: GPL-2.0-only
/*
 * The openMosix files in /proc/PID, which show and control the placement of a process, and helpers
 * for the standard /proc files that describe an address space.
 *
 * The file contents are generated in openmosix/procfs/pid.rs.
 */
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <linux/openmosix/checkpoint.h>
#include <linux/openmosix/hooks/proc.h>
#include <linux/openmosix/proc.h>
#include <linux/openmosix/recorder.h>
#include <linux/openmosix/usage.h>
#include <linux/poll.h>
#include <linux/ptrace.h>
#include <linux/sched/signal.h>
#include <linux/seq_file.h>
#include <linux/slab.h>
#include <linux/string.h>

#include "internal.h"

/**
 * openmosix_get_statm - get the /proc/PID/statm values of an address space
 * @mm: address space; the caller holds an mm_users reference
 * @out: filled in
 */
void openmosix_get_statm(struct mm_struct *mm, struct openmosix_statm *out)
{
	out->size = task_statm(mm, &out->shared, &out->text, &out->data, &out->resident);
}

static bool exposes_pages(const struct file_operations *ops)
{
	if (IS_ENABLED(CONFIG_NUMA) && ops == &proc_pid_numa_maps_operations)
		return true;
	return IS_ENABLED(CONFIG_PROC_PAGE_MONITOR) &&
	       (ops == &proc_pagemap_operations || ops == &proc_clear_refs_operations ||
		ops == &proc_pid_smaps_operations || ops == &proc_pid_smaps_rollup_operations);
}

/*
 * These files access memory under mmap_lock, so their copies of the guest's pages
 * cannot be fetched again after another deputy has returned them.
 */
static bool accesses_memory(const struct file *file)
{
	static const char *const names[] = { "cmdline", "environ", "mem" };
	const struct dentry *dentry = file->f_path.dentry;

	return dentry->d_sb->s_magic == PROC_SUPER_MAGIC && proc_pid(file_inode(file)) &&
	       match_string(names, ARRAY_SIZE(names), dentry->d_name.name) >= 0;
}

/**
 * openmosix_shows_pages - check whether a /proc file exposes the current process's pages
 * @fd: file descriptor of the current task
 *
 * Matches smaps, smaps_rollup, numa_maps, pagemap and clear_refs. In a multithreaded process,
 * cmdline, environ and mem match as well.
 */
bool openmosix_shows_pages(unsigned int fd)
{
	CLASS(fd, f)(fd);
	struct task_struct *task;
	bool own;

	if (fd_empty(f))
		return false;
	if (!exposes_pages(fd_file(f)->f_op) &&
	    (thread_group_empty(current) || !accesses_memory(fd_file(f))))
		return false;
	task = get_proc_task(file_inode(fd_file(f)));
	if (!task)
		return false;
	own = same_thread_group(task, current);
	put_task_struct(task);
	return own;
}

/* Return the leader with a reference, or another live thread if the leader has exited. */
static struct task_struct *get_live_thread(const struct inode *inode)
{
	struct task_struct *task = get_proc_task(inode);
	struct task_struct *live = task ? openmosix_live_thread(task) : NULL;

	if (!live)
		return task;
	put_task_struct(task);
	return live;
}

static int show(struct seq_file *m, u32 what)
{
	struct task_struct *task = get_live_thread(m->private);
	int ret;

	if (!task)
		return -ESRCH;
	ret = openmosix_show(task, what, m);
	put_task_struct(task);
	return ret;
}

/*
 * Check the opener's credentials against the task's current owner. The task may have executed a
 * privileged program since the open, and a privileged writer may have been handed the file, for
 * example as its stderr.
 */
static bool may_control(const struct file *file, struct task_struct *task)
{
	kuid_t uid;
	kgid_t gid;

	task_dump_owner(task, S_IFREG, &uid, &gid);
	return uid_eq(file->f_cred->fsuid, uid) ||
	       file_ns_capable(file, &init_user_ns, CAP_SYS_ADMIN);
}

/* Maximum length of a write: a mask of all nodes. */
#define MAX_WRITE_LEN	(20 << 10)

static ssize_t write(struct file *file, const char __user *from, size_t len, u32 what)
{
	struct task_struct *task;
	char *text;
	int ret;

	if (len > MAX_WRITE_LEN)
		return -EINVAL;
	text = memdup_user_nul(from, len);
	if (IS_ERR(text))
		return PTR_ERR(text);
	task = get_live_thread(file_inode(file));
	ret = -ESRCH;
	if (task) {
		ret = may_control(file, task) ? openmosix_write(task, what, text, len) : -EPERM;
		put_task_struct(task);
	}
	kfree(text);
	return ret ?: len;
}

#define OPENMOSIX_FILE(name, what, ...)						\
static int name##_show(struct seq_file *m, void *v)				\
{										\
	return show(m, what);							\
}										\
static int name##_open(struct inode *inode, struct file *file)			\
{										\
	return single_open(file, name##_show, inode);				\
}										\
const struct file_operations openmosix_##name##_fops = {			\
	.open = name##_open,							\
	.read = seq_read,							\
	.llseek = seq_lseek,							\
	.release = single_release,						\
	__VA_ARGS__								\
}

#define OPENMOSIX_WRITABLE(name, what)						\
static ssize_t name##_write(struct file *file, const char __user *from,		\
			    size_t len, loff_t *pos)				\
{										\
	return write(file, from, len, what);					\
}										\
OPENMOSIX_FILE(name, what, .write = name##_write)

#ifdef CONFIG_OPENMOSIX_MFS
static ssize_t selected_read(struct file *file, char __user *to, size_t len, loff_t *pos)
{
	struct task_struct *task __free(put_task) = get_live_thread(file_inode(file));
	char text[8];

	if (!task)
		return -ESRCH;
	return simple_read_from_buffer(to, len, pos, text,
				       scnprintf(text, sizeof(text), "%u\n", mfs_selected(task)));
}

static ssize_t selected_write(struct file *file, const char __user *from, size_t len, loff_t *pos)
{
	struct task_struct *task __free(put_task) = get_live_thread(file_inode(file));
	char text[32] = {};
	u16 node;

	if (!task)
		return -ESRCH;
	if (!may_control(file, task))
		return -EPERM;
	if (len < sizeof(text) && copy_from_user(text, from, len))
		return -EFAULT;
	if (kstrtou16(strim(text), 10, &node))
		return -EINVAL;
	mfs_select(task, node);
	return len;
}

/* The target of /mfs/selected. */
const struct file_operations openmosix_selected_fops = {
	.read = selected_read,
	.write = selected_write,
	.llseek = generic_file_llseek,
};
#endif

/* Like /proc/PID/mem, the file is bound to the address space that the opener may access. */
static int image_open(struct inode *inode, struct file *file)
{
	struct task_struct *task __free(put_task) = get_live_thread(inode);
	struct mm_struct *mm = task ? mm_access(task, PTRACE_MODE_ATTACH_FSCREDS) : ERR_PTR(-ESRCH);
	void *image;

	if (IS_ERR(mm))
		return PTR_ERR(mm);
	image = openmosix_image_open(task, mm);
	mmput(mm);
	if (IS_ERR(image))
		return PTR_ERR(image);
	file->private_data = image;
	return stream_open(inode, file);
}

static ssize_t image_read(struct kiocb *iocb, struct iov_iter *to)
{
	struct file *file = iocb->ki_filp;

	return openmosix_image_read(file->private_data, to, !(file->f_flags & O_NONBLOCK));
}

static ssize_t image_write(struct kiocb *iocb, struct iov_iter *from)
{
	struct file *file = iocb->ki_filp;

	return openmosix_image_write(file->private_data, from, !(file->f_flags & O_NONBLOCK));
}

static int image_release(struct inode *inode, struct file *file)
{
	openmosix_image_release(file->private_data);
	return 0;
}

const struct file_operations openmosix_image_fops = {
	.open = image_open,
	.read_iter = image_read,
	.write_iter = image_write,
	.release = image_release,
};

/* The file gives no access to its process, which only stands in for the recorded job. */
static int changes_open(struct inode *inode, struct file *file)
{
	struct task_struct *task __free(put_task) = get_live_thread(inode);
	void *recorder = task ? openmosix_changes_open(task) : ERR_PTR(-ESRCH);

	if (IS_ERR(recorder))
		return PTR_ERR(recorder);
	file->private_data = recorder;
	return stream_open(inode, file);
}

/* A command acts with the writer's rights, so a privileged program must not write one unawares. */
static ssize_t changes_write(struct kiocb *iocb, struct iov_iter *from)
{
	const struct cred *opener = iocb->ki_filp->f_cred;
	bool is_root = uid_eq(opener->euid, GLOBAL_ROOT_UID) &&
		       file_ns_capable(iocb->ki_filp, &init_user_ns, CAP_SYS_PTRACE);

	if (!is_root && (!uid_eq(opener->euid, current_euid()) ||
			 task_exec_state_get_dumpable(current) != TASK_DUMPABLE_OWNER))
		return -EPERM;
	return image_write(iocb, from);
}

static __poll_t changes_poll(struct file *file, struct poll_table_struct *table)
{
	return openmosix_image_poll(file->private_data, file, table) ? EPOLLIN | EPOLLRDNORM : 0;
}

const struct file_operations openmosix_changes_fops = {
	.open = changes_open,
	.read_iter = image_read,
	.write_iter = changes_write,
	.poll = changes_poll,
	.release = image_release,
};

OPENMOSIX_FILE(where, OPENMOSIX_FILE_WHERE);
OPENMOSIX_FILE(cantmove, OPENMOSIX_FILE_CANTMOVE);
OPENMOSIX_FILE(nmigs, OPENMOSIX_FILE_NMIGS);
OPENMOSIX_FILE(migration, OPENMOSIX_FILE_MIGRATION);
OPENMOSIX_FILE(why, OPENMOSIX_FILE_WHY);
OPENMOSIX_WRITABLE(goto, OPENMOSIX_FILE_GOTO);
OPENMOSIX_WRITABLE(lock, OPENMOSIX_FILE_LOCK);
OPENMOSIX_WRITABLE(migfilter, OPENMOSIX_FILE_MIGFILTER);
OPENMOSIX_WRITABLE(mignodes, OPENMOSIX_FILE_MIGNODES);
OPENMOSIX_WRITABLE(migpolicy, OPENMOSIX_FILE_MIGPOLICY);
OPENMOSIX_WRITABLE(resources, OPENMOSIX_FILE_RESOURCES);

/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The hooks through which the kernel calls openMosix. The memory management hooks are in
 * <linux/openmosix_mm.h>.
 *
 * Every hook is one unconditional statement at its call site. The inline fast path tests a static
 * key that is off until the node is configured, and then whether the task or address space belongs
 * to a migrated process. The slow path is in openmosix/hooks.rs, or in C if it needs only core
 * kernel state. Without CONFIG_OPENMOSIX every hook is empty.
 *
 * Documentation/openmosix/internals/hooks.rst describes the context of each hook.
 */
#ifndef _LINUX_OPENMOSIX_H
#define _LINUX_OPENMOSIX_H

#include <linux/fs.h>
#include <linux/jump_label.h>
#include <linux/openmosix_recorder.h>
#include <linux/sched.h>

struct file_lock_core;
struct file_operations;
struct kernel_siginfo;
struct mount;
struct path;
struct pid;
struct pt_regs;
struct vfsmount;

#ifdef CONFIG_OPENMOSIX_MFS
struct open_flags;

/* do_file_open() for open() and creat(): the target of /mfs/magic depends on O_CREAT. */
struct file *openmosix_file_open(int dfd, struct filename *name, const struct open_flags *op);
void mfs_note_exec(void);
u16 mfs_selected(const struct task_struct *task);
void mfs_select(struct task_struct *task, u16 node);

/* Decides whether a system call is repeated after ESTALE. @is_first: it has not been yet. */
bool openmosix_retry_call(bool is_first);
bool openmosix_retry_walk(bool is_stale, unsigned int retries);

/* An if whose statement repeats a path walk. It runs again if the file vanishes in oMFS again. */
#define openmosix_retry_if(is_stale)							\
	for (unsigned int __retries = 0;						\
	     (__retries || (is_stale)) && openmosix_retry_walk(is_stale, __retries);	\
	     __retries++)

struct openmosix_lock_guard {
	struct inode *inode;
	const struct file_lock_core *request;
	const int *error;
};

void openmosix_before_lock(struct inode *inode, const struct file_lock_core *request);
void openmosix_note_lock(const struct openmosix_lock_guard *guard);

/*
 * Precedes a lock request. Syncs a mapping that clients share before an unlock. Records a lock if
 * @error is zero when the caller returns, even before the node is configured.
 *
 * @request is evaluated now: posix_lock_inode() later points it at a lock that other tasks may free.
 */
#define openmosix_guard_lock(inode, request, error)					\
	struct openmosix_lock_guard __lock_guard __cleanup(openmosix_note_lock) =	\
		{ inode, &(request)->c, &(error) };					\
	openmosix_before_lock(inode, &(request)->c)

/* Is this a mount of the node's own files below /mfs, which a copy of the tree has to leave out? */
bool openmosix_is_own_node(struct mount *mount);

/* Is @source such a mount that was left out, so that @copy belongs to a later one? */
bool openmosix_has_skipped(struct mount *source, struct mount *copy);

extern const struct file_operations openmosix_selected_fops;
#define OPENMOSIX_PROC_MFS	REG("selected", S_IRUGO|S_IWUSR, openmosix_selected_fops),
#else
#define openmosix_file_open	do_file_open
#define openmosix_retry_call(is_first)	(is_first)
#define openmosix_retry_if(is_stale)	if (is_stale)
#define OPENMOSIX_PROC_MFS
#define openmosix_guard_lock(inode, request, error)	do { } while (0)
static __always_inline void mfs_note_exec(void) { }
static __always_inline bool openmosix_is_own_node(struct mount *mount)
{
	return false;
}
static __always_inline bool openmosix_has_skipped(struct mount *source, struct mount *copy)
{
	return false;
}
#endif

#ifdef CONFIG_OPENMOSIX

DECLARE_STATIC_KEY_FALSE(openmosix_active);

/* The guest's system calls go through openmosix_syscall(). */
#define SYSCALL_WORK_OPENMOSIX	BIT(SYSCALL_WORK_BIT_OPENMOSIX)

bool __openmosix_syscall(struct pt_regs *regs);
void __openmosix_resume(struct pt_regs *regs);
void __openmosix_fork(struct task_struct *child);
void __openmosix_forked(struct task_struct *child);
void __openmosix_exec(bool secure);
void __openmosix_exit(struct task_struct *task);
bool __openmosix_force_sig(struct kernel_siginfo *info, struct task_struct *task, bool fatal);
void __openmosix_stopped(void);
bool __openmosix_leave_signals(void);
bool __openmosix_divert_signal(int sig, const struct kernel_siginfo *info,
			       struct task_struct *task);
int __openmosix_recall_file(struct inode *inode, bool write);
void __openmosix_close_fd(unsigned int fd);
int __openmosix_share_file(struct pid *pid, struct file *file);
void __openmosix_note_marks(u32 mask);
void __openmosix_unpin_files(const struct path *mount, bool is_lazy);
void __openmosix_unpin_namespace(struct vfsmount *root);
void __openmosix_before_ioctl(struct file *file, unsigned int cmd);
void __openmosix_after_ioctl(struct file *file, unsigned int cmd);

/**
 * openmosix_syscall - intercept a guest's system call, to run it locally or on the home node
 * @regs: the caller's registers
 * @work: the caller's syscall work bits
 *
 * Context: process context, may sleep, no locks held, first thing at entry.
 * Return: true when the call is done and @regs holds its result.
 */
static __always_inline bool openmosix_syscall(struct pt_regs *regs, unsigned long work)
{
	return (work & SYSCALL_WORK_OPENMOSIX) && __openmosix_syscall(regs);
}

/**
 * openmosix_resume - the only point at which a process departs, arrives or returns home
 * @regs: user registers of the current task; NULL before entry to a virtual machine, where no
 *	migration takes place
 *
 * Context: process context, may sleep, no locks held, at the return to user mode. A deputy runs
 * entirely inside this call.
 */
static __always_inline void openmosix_resume(struct pt_regs *regs)
{
	if (!static_branch_unlikely(&openmosix_active))
		return;
	WRITE_ONCE(current->openmosix_closed_fd, false);
	if (current->openmosix) {
		bool away = current->openmosix_away;

		WRITE_ONCE(current->openmosix_away, true);
		__openmosix_resume(regs);
		WRITE_ONCE(current->openmosix_away, away);
	}
}

/**
 * openmosix_fork - reset the openMosix state of a new task
 * @child: the new task, not yet visible
 *
 * Context: process context, copy_process().
 */
static __always_inline void openmosix_fork(struct task_struct *child)
{
	child->openmosix = NULL;
	child->openmosix_kick = 0;
	child->openmosix_away = false;
	child->openmosix_asleep = false;
	child->openmosix_closed_fd = false;
	child->openmosix_cpus = 0;
	child->openmosix_recorders = NULL;
	memset(child->openmosix_data, 0, sizeof(child->openmosix_data));
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_fork(child);
}

/**
 * openmosix_forked - let a child inherit its parent's settings, or register a new thread
 * @child: the new task, visible and not running yet
 *
 * Context: process context, may sleep, no locks held, end of copy_process().
 */
static __always_inline void openmosix_forked(struct task_struct *child)
{
	if (!static_branch_unlikely(&openmosix_active))
		return;
	if (READ_ONCE(current->openmosix_recorders))
		openmosix_inherit_recorders(child);
	if (current->openmosix)
		__openmosix_forked(child);
}

/**
 * openmosix_exec - notify openMosix that the current task has executed a new program
 * @secure: the exec gained privileges
 *
 * Context: process context, may sleep, no locks held, execve() has succeeded.
 */
static __always_inline void openmosix_exec(bool secure)
{
	if (static_branch_unlikely(&openmosix_active)) {
		mfs_note_exec();
		__openmosix_exec(secure);
	}
}

/**
 * openmosix_exit - notify the peer of an exiting task and release the task's state
 * @task: current
 * @code: the exit code
 *
 * Context: process context, may sleep, no locks held, mm and files still attached, PF_EXITING set.
 * The slow path must test for state under alloc_lock, because another task may be attaching state
 * concurrently.
 * Return: @code, or the signal that reports a failed writeback.
 */
static __always_inline long openmosix_exit(struct task_struct *task, long code)
{
	if (!static_branch_unlikely(&openmosix_active))
		return code;
	task->exit_code = code;
	__openmosix_exit(task);
	openmosix_leave_recorders();
	return task->exit_code;
}

/**
 * openmosix_force_sig - forward a guest's unhandled synchronous signal to the home node
 * @info: the signal
 * @task: the task that caused the signal
 * @fatal: bypass the handler, because the signal frame cannot be built
 *
 * Context: any; takes no sleeping lock.
 * Return: true when the signal was taken over and must not be queued here.
 */
static __always_inline bool openmosix_force_sig(struct kernel_siginfo *info,
						struct task_struct *task, bool fatal)
{
	return static_branch_unlikely(&openmosix_active) && task->openmosix &&
	       __openmosix_force_sig(info, task, fatal);
}

/**
 * openmosix_stopped - notify openMosix that the current task resumes after a stop
 *
 * Context: process context, no locks held.
 */
static __always_inline void openmosix_stopped(void)
{
	if (static_branch_unlikely(&openmosix_active) && current->openmosix)
		__openmosix_stopped();
}

/**
 * openmosix_leave_signals - check whether openMosix needs the current task before a signal or trap
 *
 * A tracer or a core dump needs the registers, which the guest holds. The deputy may have been
 * stopped inside get_signal() when the tracer, the signal or a request to return home arrived.
 * Any stopped task also leaves get_signal() to be saved in a checkpoint.
 *
 * Context: get_signal(), siglock held.
 * Return: true if get_signal() must return as if no signal were pending. get_signal() runs again
 * after the return home or the checkpoint.
 */
static __always_inline bool openmosix_leave_signals(void)
{
	return static_branch_unlikely(&openmosix_active) && current->openmosix &&
	       __openmosix_leave_signals();
}

/**
 * openmosix_divert_signal - pass a signal that requests a checkpoint to the process that takes it
 * @sig: the signal, which the sender is permitted to send
 * @info: its siginfo, or one of the SEND_SIG_* values
 * @task: the receiver
 *
 * Context: any; does not sleep.
 * Return: true if the signal was diverted and must not be queued for @task.
 */
static __always_inline bool openmosix_divert_signal(int sig, const struct kernel_siginfo *info,
						    struct task_struct *task)
{
	return static_branch_unlikely(&openmosix_active) &&
	       __openmosix_divert_signal(sig, info, task);
}

/**
 * openmosix_state - get the task state to report to user space
 * @task: any task
 * @index: the actual state, from task_state_index()
 *
 * A deputy outside a system call shows the state of its guest.
 *
 * Context: any; the result is a racy snapshot.
 * Return: the index to show.
 */
static __always_inline unsigned int openmosix_state(struct task_struct *task, unsigned int index)
{
	bool sleeps = index == fls(TASK_INTERRUPTIBLE) || index == fls(TASK_UNINTERRUPTIBLE);

	if (static_branch_unlikely(&openmosix_active) && sleeps &&
	    READ_ONCE(task->openmosix_away))
		return READ_ONCE(task->openmosix_asleep) ? fls(TASK_INTERRUPTIBLE) : TASK_RUNNING;
	return index;
}

/**
 * openmosix_computes - check whether a task is running remotely or is migrating
 * @task: any task
 *
 * If so, the program is not blocked in the kernel, regardless of the deputy's state.
 *
 * Context: any; the result is a racy snapshot.
 */
static __always_inline bool openmosix_computes(struct task_struct *task)
{
	return static_branch_unlikely(&openmosix_active) && READ_ONCE(task->openmosix_away) &&
	       openmosix_state(task, task_state_index(task)) == TASK_RUNNING;
}

/**
 * openmosix_cpu - get the CPU number to report to a task
 * @task: current
 *
 * A guest's program has counted the CPUs of its home node and may have sized per-CPU data
 * accordingly. Several local CPUs can map to the same number. That is safe with a single thread;
 * openmosix_confine() covers multithreaded guests.
 *
 * Context: any.
 */
static __always_inline unsigned int openmosix_cpu(const struct task_struct *task)
{
	unsigned int cpu = task_cpu(task);

	return unlikely(task->openmosix_cpus) ? cpu % task->openmosix_cpus : cpu;
}

extern const struct file_operations openmosix_image_fops;
extern const struct file_operations openmosix_changes_fops;
extern const struct file_operations openmosix_where_fops;
extern const struct file_operations openmosix_goto_fops;
extern const struct file_operations openmosix_cantmove_fops;
extern const struct file_operations openmosix_nmigs_fops;
extern const struct file_operations openmosix_migration_fops;
extern const struct file_operations openmosix_why_fops;
extern const struct file_operations openmosix_lock_fops;
extern const struct file_operations openmosix_migfilter_fops;
extern const struct file_operations openmosix_mignodes_fops;
extern const struct file_operations openmosix_migpolicy_fops;

#ifdef CONFIG_OPENMOSIX_MFS
int __openmosix_mount_flags(const struct vfsmount *mnt);
void __openmosix_refresh_size(struct file *file);
void __openmosix_note_overlap(const struct file_lock_core *wanted, const struct file_lock_core *held);
#endif

/**
 * openmosix_recall_file - wait until no guest has a copy of a file's shared pages
 * @inode: a file that the current task opens, truncates or attaches, and on which
 * it already holds a reference
 * @write: whether the task may modify the file
 *
 * Context: process context, may sleep, no lock held that writing the file needs.
 * Return: 0 or -ERESTARTNOINTR.
 */
static __always_inline int openmosix_recall_file(struct inode *inode, bool write)
{
	if (!static_branch_unlikely(&openmosix_active))
		return 0;
	return __openmosix_recall_file(inode, write);
}

/**
 * openmosix_share_file - prepare for a second user of another process's open file
 * @pid: that process
 * @file: the file, on which the current task already holds a reference
 *
 * Like openmosix_recall_file(), and also waits until the guest has returned the file position.
 *
 * Context: process context, may sleep, no locks held.
 * Return: 0 or -ERESTARTNOINTR.
 */
static __always_inline int openmosix_share_file(struct pid *pid, struct file *file)
{
	return static_branch_unlikely(&openmosix_active) ? __openmosix_share_file(pid, file) : 0;
}

/**
 * openmosix_note_marks - make guests forward the file accesses that fsnotify has to see
 * @mask: the events that are now watched on some object
 *
 * Context: any.
 */
static __always_inline void openmosix_note_marks(u32 mask)
{
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_note_marks(mask);
}

/**
 * openmosix_before_umount - release the files that are kept for the caches of other nodes
 * @mount: the mount that is about to be unmounted
 * @is_lazy: the mounts below it are unmounted too
 *
 * Context: process context, may sleep, no locks held.
 */
static __always_inline void openmosix_before_umount(const struct path *mount, bool is_lazy)
{
	if (static_branch_unlikely(&openmosix_active)) {
		openmosix_recall_mount(mount->mnt->mnt_sb, mount);
		__openmosix_unpin_files(mount, is_lazy);
	}
}

/**
 * openmosix_unpin_namespace - release the files that are pinned in a mount namespace that ends
 * @root: its first mount
 *
 * Context: process context, may sleep, no locks held.
 */
static __always_inline void openmosix_unpin_namespace(struct vfsmount *root)
{
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_unpin_namespace(root);
}

struct openmosix_ioctl {
	struct file *file;
	unsigned int cmd;
	const int *result;
};

static __always_inline void openmosix_end_ioctl(const struct openmosix_ioctl *call)
{
	if (static_branch_unlikely(&openmosix_active) && *call->result >= 0 &&
	    (S_ISDIR(file_inode(call->file)->i_mode) || openmosix_is_leased(file_inode(call->file))))
		__openmosix_after_ioctl(call->file, call->cmd);
}

/*
 * Recalls the cached data that the ioctl @cmd needs. When the caller returns with @result, ends the
 * leases on @file, which its file system may have changed. May sleep; no locks are held.
 */
#define openmosix_guard_ioctl(file, cmd, result)						\
	struct openmosix_ioctl __ioctl __cleanup(openmosix_end_ioctl) = { file, cmd, &(result) };	\
	if (static_branch_unlikely(&openmosix_active) && S_ISDIR(file_inode(file)->i_mode))	\
		__openmosix_before_ioctl(file, cmd)

/**
 * openmosix_refresh_size - make i_size of a regular file current before the VFS reads it
 * @file: a file of this node that another node may be writing, or a file below /mfs
 *
 * Context: process context, may sleep, no locks held.
 */
static __always_inline void openmosix_refresh_size(struct file *file)
{
#ifdef CONFIG_OPENMOSIX_MFS
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_refresh_size(file);
#endif
}

/**
 * openmosix_note_overlap - note that a request may conflict with the lock of another node
 * @wanted: the request
 * @held: a lock of another owner that overlaps it
 *
 * Context: under flc_lock.
 */
static __always_inline void openmosix_note_overlap(const struct file_lock_core *wanted,
						   const struct file_lock_core *held)
{
#ifdef CONFIG_OPENMOSIX_MFS
	if (static_branch_unlikely(&openmosix_active))
		__openmosix_note_overlap(wanted, held);
#endif
}

/**
 * openmosix_close_fd - mark threads that are blocked on a descriptor being closed
 * @file: the file that leaves the descriptor table
 * @fd: its descriptor
 *
 * Their calls keep the file, but could not be restarted by number after a migration.
 *
 * Context: process context; does not sleep.
 */
static __always_inline void openmosix_close_fd(struct file *file, unsigned int fd)
{
	if (static_branch_unlikely(&openmosix_active) && file && file_count(file) > 1)
		__openmosix_close_fd(fd);
}

/**
 * openmosix_mount_flags - get the restrictions on programs in an automounted file system
 * @mnt: a mount of any type
 *
 * Context: process context.
 * Return: MNT_* flags to add to those of the parent mount.
 */
static __always_inline int openmosix_mount_flags(const struct vfsmount *mnt)
{
#ifdef CONFIG_OPENMOSIX_MFS
	return __openmosix_mount_flags(mnt);
#else
	return 0;
#endif
}

/* Entries for the /proc/PID table in fs/proc/base.c. */
#define OPENMOSIX_PROC_PID						\
	OPENMOSIX_PROC_MFS						\
	REG("image",	 S_IRUSR|S_IWUSR, openmosix_image_fops),	\
	REG("changes",	 S_IRUSR|S_IWUSR, openmosix_changes_fops),	\
	REG("where",	 S_IRUGO,	  openmosix_where_fops),	\
	REG("goto",	 S_IRUGO|S_IWUSR, openmosix_goto_fops),		\
	REG("migrate",	 S_IRUGO|S_IWUSR, openmosix_goto_fops),		\
	REG("cantmove",	 S_IRUGO,	  openmosix_cantmove_fops),	\
	REG("nmigs",	 S_IRUGO,	  openmosix_nmigs_fops),	\
	REG("migration", S_IRUGO,	  openmosix_migration_fops),	\
	REG("why",	 S_IRUGO,	  openmosix_why_fops),		\
	REG("lock",	 S_IRUGO|S_IWUSR, openmosix_lock_fops),		\
	REG("migfilter", S_IRUGO|S_IWUSR, openmosix_migfilter_fops),	\
	REG("mignodes",	 S_IRUGO|S_IWUSR, openmosix_mignodes_fops),	\
	REG("migpolicy", S_IRUGO|S_IWUSR, openmosix_migpolicy_fops),

#else /* !CONFIG_OPENMOSIX */

#define SYSCALL_WORK_OPENMOSIX	0
#define OPENMOSIX_PROC_PID

static __always_inline bool openmosix_syscall(struct pt_regs *regs, unsigned long work)
{
	return false;
}
static __always_inline void openmosix_resume(struct pt_regs *regs) { }
static __always_inline void openmosix_fork(struct task_struct *child) { }
static __always_inline void openmosix_forked(struct task_struct *child) { }
static __always_inline void openmosix_exec(bool secure) { }
static __always_inline long openmosix_exit(struct task_struct *task, long code)
{
	return code;
}
static __always_inline bool openmosix_force_sig(struct kernel_siginfo *info,
						struct task_struct *task, bool fatal)
{
	return false;
}
static __always_inline void openmosix_stopped(void) { }
static __always_inline bool openmosix_divert_signal(int sig, const struct kernel_siginfo *info,
						    struct task_struct *task)
{
	return false;
}
static __always_inline bool openmosix_leave_signals(void)
{
	return false;
}
static __always_inline int openmosix_recall_file(struct inode *inode, bool write)
{
	return 0;
}
static __always_inline int openmosix_share_file(struct pid *pid, struct file *file)
{
	return 0;
}
static __always_inline void openmosix_note_marks(u32 mask) { }
static __always_inline void openmosix_before_umount(const struct path *mount, bool is_lazy) { }
static __always_inline void openmosix_unpin_namespace(struct vfsmount *root) { }
#define openmosix_guard_ioctl(file, cmd, result)	do { } while (0)
static __always_inline void openmosix_refresh_size(struct file *file) { }
static __always_inline void openmosix_note_overlap(const struct file_lock_core *wanted,
						   const struct file_lock_core *held) { }
static __always_inline void openmosix_close_fd(struct file *file, unsigned int fd) { }
static __always_inline int openmosix_mount_flags(const struct vfsmount *mnt)
{
	return 0;
}
static __always_inline unsigned int openmosix_state(struct task_struct *task, unsigned int index)
{
	return index;
}
static __always_inline bool openmosix_computes(struct task_struct *task)
{
	return false;
}
static __always_inline unsigned int openmosix_cpu(const struct task_struct *task)
{
	return task_cpu(task);
}

#endif /* CONFIG_OPENMOSIX */
#endif /* _LINUX_OPENMOSIX_H */

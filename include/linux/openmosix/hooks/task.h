/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The hooks in the life of a task: system call entry, fork, exec, exit, signals, and the state that
 * a task shows. <linux/sched.h> ends with this header, so the call sites need no include.
 *
 * The inline fast path tests a static key that is off until the node is configured, and then
 * whether the task belongs to a migrated process. The slow path is in openmosix/hooks.rs, or in C
 * if it needs only core kernel state. Without CONFIG_OPENMOSIX every hook is empty.
 *
 * Documentation/openmosix/internals/hooks.rst describes the context of each hook.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_TASK_H
#define _LINUX_OPENMOSIX_HOOKS_TASK_H

#include <linux/jump_label.h>
#include <linux/sched.h>
#include <linux/string.h>

struct kernel_siginfo;
struct pt_regs;

#ifdef CONFIG_OPENMOSIX_MFS
void mfs_note_exec(void);
#else
static __always_inline void mfs_note_exec(void) { }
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

/* openmosix/sys/recorder.rs */
void openmosix_inherit_recorders(struct task_struct *child);
void openmosix_leave_recorders(void);

/* arch/x86/kernel/openmosix_isa.c */
bool openmosix_traps_cpuid(void);
bool openmosix_emulate_cpuid(struct pt_regs *regs);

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
 *
 * A deputy outside a system call shows the state of its guest.
 *
 * Context: any; the result is a racy snapshot.
 * Return: the index to show, in place of task_state_index().
 */
static __always_inline unsigned int openmosix_state(struct task_struct *task)
{
	unsigned int index = task_state_index(task);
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
	       openmosix_state(task) == TASK_RUNNING;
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

#else /* !CONFIG_OPENMOSIX */

#define SYSCALL_WORK_OPENMOSIX	0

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
static __always_inline bool openmosix_leave_signals(void)
{
	return false;
}
static __always_inline bool openmosix_divert_signal(int sig, const struct kernel_siginfo *info,
						    struct task_struct *task)
{
	return false;
}
static __always_inline unsigned int openmosix_state(struct task_struct *task)
{
	return task_state_index(task);
}
static __always_inline bool openmosix_computes(struct task_struct *task)
{
	return false;
}
static __always_inline unsigned int openmosix_cpu(const struct task_struct *task)
{
	return task_cpu(task);
}
static __always_inline bool openmosix_traps_cpuid(void)
{
	return false;
}
static __always_inline bool openmosix_emulate_cpuid(struct pt_regs *regs)
{
	return false;
}

#endif /* CONFIG_OPENMOSIX */

#endif /* _LINUX_OPENMOSIX_HOOKS_TASK_H */

// SPDX-License-Identifier: GPL-2.0-only
/*
 * Task state that openMosix reads and sets: user addresses registered with the kernel, stay
 * reasons, and system call state. Signals are handled in signal.c. The policy is in openmosix/.
 */
#include <linux/cgroup.h>
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/futex.h>
#include <linux/io_uring_types.h>
#include <linux/mmu_notifier.h>
#include <linux/nbd.h>
#include <linux/net.h>
#include <linux/openmosix/cpu.h>
#include <linux/openmosix/seccomp.h>
#include <linux/openmosix/stay.h>
#include <linux/openmosix/syscall.h>
#include <linux/openmosix/task.h>
#include <linux/perf_event.h>
#include <linux/resume_user_mode.h>
#include <linux/rseq.h>
#include <linux/sched/deadline.h>
#include <linux/sched/rt.h>
#include <linux/sched/task_stack.h>
#include <linux/uaccess.h>

#include <asm/syscall.h>

/* ---- registered user addresses ---- */

/**
 * openmosix_registrations_get - read the registered user addresses of the current task
 */
void openmosix_registrations_get(struct openmosix_registrations *out)
{
	memset(out, 0, sizeof(*out));
#ifdef CONFIG_RSEQ
	out->rseq = (unsigned long)current->rseq.usrptr;
	out->rseq_len = current->rseq.len;
	out->rseq_sig = current->rseq.sig;
	out->rseq_cpu = current->rseq.ids.cpu_id;
	out->rseq_cid = current->rseq.ids.mm_cid;
	out->rseq_node = current->rseq.ids.node_id;
#endif
#ifdef CONFIG_FUTEX
	out->robust_list = (unsigned long)current->futex.robust_list;
#endif
	out->clear_child_tid = (unsigned long)current->clear_child_tid;
	out->altstack = current->sas_ss_sp;
	out->altstack_size = current->sas_ss_size;
	out->altstack_flags = current->sas_ss_flags;
}

/**
 * openmosix_registrations_clear - clear the registrations of a deputy, whose memory is remote
 *
 * The robust futex list is kept, because other tasks can query it.
 */
void openmosix_registrations_clear(void)
{
	rseq_reset(current);
	current->clear_child_tid = NULL;
	/* /proc/PID/syscall must show only the calls that the deputy runs for its guest. */
	task_pt_regs(current)->orig_ax = -1;
}

/**
 * openmosix_registrations_set - install registered user addresses in the current task
 */
void openmosix_registrations_set(const struct openmosix_registrations *in)
{
#ifdef CONFIG_RSEQ
	rseq_reset(current);
	if (in->rseq && access_ok((void __user *)in->rseq, in->rseq_len)) {
		current->rseq.usrptr = (void __user *)in->rseq;
		current->rseq.len = in->rseq_len;
		current->rseq.sig = in->rseq_sig;
		current->rseq.ids.cpu_id = in->rseq_cpu;
		current->rseq.ids.mm_cid = in->rseq_cid;
		current->rseq.ids.node_id = in->rseq_node;
		current->rseq.event.has_rseq = in->rseq_len > 32 ? 2 : 1;
		/* The task may have been stopped in a critical section: force a check. */
		current->rseq.event.user_irq = true;
		rseq_force_update();
	}
#endif
#ifdef CONFIG_FUTEX
	current->futex.robust_list = (void __user *)in->robust_list;
#endif
	current->clear_child_tid = (void __user *)in->clear_child_tid;
	current->sas_ss_sp = in->altstack;
	current->sas_ss_size = in->altstack_size;
	current->sas_ss_flags = in->altstack_flags;
}

/* ---- stay reasons ---- */

/* Stay reasons from state that can be freed concurrently: io_uring and perf contexts. */
static u32 rcu_state_stay(struct task_struct *task)
{
	u32 stay = 0;

	guard(rcu)();
#ifdef CONFIG_IO_URING
	struct io_uring_task *rings = READ_ONCE(task->io_uring);

	if (rings && !xa_empty(&rings->xa))
		stay |= OPENMOSIX_STAY_IO_URING;
#endif
#ifdef CONFIG_PERF_EVENTS
	struct perf_event_context *context = rcu_dereference(task->perf_event_ctxp);
	int breakpoints = 0;

	/* A debugger leaves disabled breakpoints behind. Enabled ones are OPENMOSIX_STAY_DEBUG. */
	for (int i = 0; i < ARRAY_SIZE(task->thread.ptrace_bps); i++)
		breakpoints += !!READ_ONCE(task->thread.ptrace_bps[i]);
	if (context && READ_ONCE(context->nr_events) > breakpoints)
		stay |= OPENMOSIX_STAY_PERF;
#endif
	return stay;
}

/*
 * An NBD client sleeps in NBD_DO_IT for the lifetime of the device. Interrupting the call
 * disconnects the device.
 */
static u32 call_stay(struct task_struct *task)
{
	unsigned long args[6];
	struct pt_regs *regs;
	u32 stay = 0;

	if (task == current || task_is_running(task) || !try_get_task_stack(task))
		return 0;
	regs = task_pt_regs(task);
	if (syscall_get_nr(task, regs) == __NR_ioctl) {
		syscall_get_arguments(task, regs, args);
		if (args[1] == NBD_DO_IT)
			stay = OPENMOSIX_STAY_NBD;
	}
	put_task_stack(task);
	return stay;
}

/* Check whether @task is in a system call that holds the file of @fd and may block. */
static bool call_uses_fd(struct task_struct *task, unsigned int fd)
{
	struct pt_regs *regs = task_pt_regs(task);
	unsigned long held = openmosix_call_traits(syscall_get_nr(task, regs)).blocks_on;
	unsigned long args[6];
	unsigned int arg;

	syscall_get_arguments(task, regs, args);
	for_each_set_bit(arg, &held, ARRAY_SIZE(args)) {
		if (fd == (u32)args[arg])
			return true;
	}
	return false;
}

/* Slow path of openmosix_close_fd(). openmosix_resume() clears the mark. */
void __openmosix_close_fd(unsigned int fd)
{
	struct task_struct *thread;

	guard(rcu)();
	for_other_threads(current, thread) {
		if (READ_ONCE(thread->files) != current->files || !try_get_task_stack(thread))
			continue;
		if (call_uses_fd(thread, fd)) {
			WRITE_ONCE(thread->openmosix_closed_fd, true);
			set_notify_resume(thread);
		}
		put_task_stack(thread);
	}
}

/** openmosix_lost_fd - test and clear the mark of __openmosix_close_fd() */
bool openmosix_lost_fd(void)
{
	return xchg(&current->openmosix_closed_fd, false);
}

/* Per-thread stay reasons, excluding those of individual mappings. */
static u32 thread_stay(struct task_struct *task)
{
	struct mm_struct *mm;
	u32 stay = 0;

	if (task->ptrace)
		stay |= OPENMOSIX_STAY_PTRACE;
	if (READ_ONCE(task->openmosix_closed_fd))
		stay |= OPENMOSIX_STAY_CLOSED_FD;
	if (rt_or_dl_task_policy(task))
		stay |= OPENMOSIX_STAY_RT_SCHED;
	if (openmosix_seccomp_stays(task))
		stay |= OPENMOSIX_STAY_SECCOMP;
	if (task_thread_info(task)->syscall_work & SYSCALL_WORK_SYSCALL_USER_DISPATCH)
		stay |= OPENMOSIX_STAY_DEBUG;
#ifdef CONFIG_RSEQ_SLICE_EXTENSION
	if (task->rseq.slice.state.enabled)
		stay |= OPENMOSIX_STAY_DEBUG;
#endif
	task_lock(task);
	mm = task->mm;
	if (mm && (mm_flags_test(MMF_MULTIPROCESS, mm) || task->vfork_done))
		stay |= OPENMOSIX_STAY_CLONE_VM;
	/* mlockall(MCL_FUTURE) is in effect. */
	if (mm && (mm->def_flags & VM_LOCKED))
		stay |= OPENMOSIX_STAY_MLOCK;
	if (mm && (mm_has_notifiers(mm) || atomic64_read(&mm->pinned_vm)))
		stay |= OPENMOSIX_STAY_PINNED;
	/* Uprobe breakpoints are unknown to the kernel of another node. */
	if (mm && mm_flags_test(MMF_HAS_UPROBES, mm))
		stay |= OPENMOSIX_STAY_DEBUG;
#ifdef CONFIG_USER_EVENTS
	/* The kernel writes the enable bits of user events into the process's memory. */
	if (READ_ONCE(task->user_event_mm))
		stay |= OPENMOSIX_STAY_PINNED;
#endif
	task_unlock(task);
	return stay | rcu_state_stay(task) | call_stay(task) | openmosix_cpu_stay(task);
}

/**
 * openmosix_task_stay - get the stay reasons of a process, excluding those of its mappings
 * @task: current, or any task if a racy snapshot is acceptable
 *
 * Return: OPENMOSIX_STAY_* bits.
 */
u32 openmosix_task_stay(struct task_struct *task)
{
	struct task_struct *thread;
	u32 stay;

	if (task->flags & PF_KTHREAD)
		return OPENMOSIX_STAY_SYSTEM;
	stay = thread_stay(task);
	if (is_global_init(task))
		stay |= OPENMOSIX_STAY_INIT;
	if (thread_group_empty(task))
		return stay;
	guard(rcu)();
	for_each_thread(task, thread) {
		if (thread->flags & PF_USER_WORKER)
			stay |= OPENMOSIX_STAY_IO_URING;
		else if (thread != task && !(thread->flags & PF_EXITING))
			stay |= thread_stay(thread);
	}
	return stay;
}

/** openmosix_set_asleep - show the current deputy as sleeping, or as running */
void openmosix_set_asleep(bool asleep)
{
	WRITE_ONCE(current->openmosix_asleep, asleep);
}

/**
 * openmosix_is_asleep - check whether the current deputy is shown as sleeping
 */
bool openmosix_is_asleep(void)
{
	return current->openmosix_asleep;
}

/* ---- system calls ---- */

/**
 * openmosix_after_call - run the work that is pending for the return to user mode
 *
 * A deputy never returns to user mode, so it calls this function after each system call.
 */
void openmosix_after_call(void)
{
	cond_resched();
	if (test_thread_flag(TIF_NOTIFY_RESUME))
		resume_user_mode_work(task_pt_regs(current));
}

/**
 * openmosix_intercept - route the current task's system calls through openmosix_syscall()
 */
void openmosix_intercept(void)
{
	set_syscall_work(OPENMOSIX);
}

/**
 * openmosix_raise_resume - make the current task call openmosix_resume() before user mode
 */
void openmosix_raise_resume(void)
{
	set_notify_resume(current);
}

/**
 * openmosix_raise_restart - make the signal code restart an interrupted system call
 */
void openmosix_raise_restart(void)
{
	set_notify_signal(current);
}

/**
 * openmosix_writes_in_parts - check whether a blocking write to a file may be split
 * @fd: file descriptor of the current task
 *
 * Writes to a regular file are atomic, and a packet-mode pipe preserves write boundaries.
 */
bool openmosix_writes_in_parts(unsigned int fd)
{
	CLASS(fd, f)(fd);
	umode_t mode;

	if (fd_empty(f) || (fd_file(f)->f_flags & (O_NONBLOCK | O_DIRECT)))
		return false;
	mode = file_inode(fd_file(f))->i_mode;
	return S_ISFIFO(mode) || S_ISSOCK(mode) || S_ISCHR(mode);
}

/**
 * openmosix_is_stream - check whether a file is a blocking stream socket
 * @fd: file descriptor of the current task
 *
 * Splitting a transfer does not change the content of a stream.
 */
bool openmosix_is_stream(unsigned int fd)
{
	CLASS(fd, f)(fd);
	struct socket *sock = fd_empty(f) ? NULL : sock_from_file(fd_file(f));

	return sock && sock->type == SOCK_STREAM && !(fd_file(f)->f_flags & O_NONBLOCK);
}

/**
 * openmosix_is_device - check whether a file is a blocking character device, such as a tty
 * @fd: file descriptor of the current task
 */
bool openmosix_is_device(unsigned int fd)
{
	CLASS(fd, f)(fd);

	return !fd_empty(f) && S_ISCHR(file_inode(fd_file(f))->i_mode) &&
	       !(fd_file(f)->f_flags & O_NONBLOCK);
}

/**
 * openmosix_fdtable_size - get the size of the current task's file descriptor table
 */
unsigned int openmosix_fdtable_size(void)
{
	guard(rcu)();
	return files_fdtable(current->files)->max_fds;
}

/**
 * openmosix_restarts_here - check whether the current task has a restart block on this node
 */
bool openmosix_restarts_here(void)
{
	return current->restart_block.fn && current->restart_block.fn != do_no_restart_syscall;
}

/**
 * openmosix_end_restart - clear the restart block of the current task
 */
void openmosix_end_restart(void)
{
	current->restart_block.fn = do_no_restart_syscall;
}

static void __user **restart_pointer(u32 nr)
{
	struct restart_block *block = &current->restart_block;
	struct openmosix_call_traits call = openmosix_call_traits(nr);

	if (call.is_sleep)
		return (void __user **)&block->nanosleep.rmtp;
	if (call.is_poll)
		return (void __user **)&block->poll.ufds;
	return NULL;
}

/**
 * openmosix_restart_pointer - get the address that an interrupted call writes to on restart
 * @nr: system call number
 *
 * Return: a user address, 0 if there is none.
 */
unsigned long openmosix_restart_pointer(u32 nr)
{
	void __user **pointer = restart_pointer(nr);

	return pointer ? (unsigned long)*pointer : 0;
}

/**
 * openmosix_set_restart_pointer - make an interrupted call write to @addr on restart
 */
void openmosix_set_restart_pointer(u32 nr, unsigned long addr)
{
	void __user **pointer = restart_pointer(nr);

	if (pointer)
		*pointer = (void __user *)addr;
}

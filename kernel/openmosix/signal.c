// SPDX-License-Identifier: GPL-2.0-only
/*
 * Signals of migrated tasks. Signals are queued on the home node, and handlers run on the guest's
 * node. The policy is in openmosix/.
 */
#include <linux/openmosix/kick.h>
#include <linux/openmosix/signal.h>
#include <linux/resume_user_mode.h>
#include <linux/sched/signal.h>

static u64 sigset_bits(const sigset_t *set)
{
	return set->sig[0];
}

static sigset_t bits_sigset(u64 bits)
{
	sigset_t set = { .sig = { bits } };

	return set;
}

/* Check whether a pending signal in @mask would take its default action. Requires siglock. */
static int default_pending(u64 mask)
{
	sigset_t waiting;
	int sig;

	sigorsets(&waiting, &current->pending.signal, &current->signal->shared_pending.signal);
	sigandnsets(&waiting, &waiting, &current->blocked);
	for (sig = 1; sig <= _NSIG; sig++) {
		if (sigismember(&waiting, sig) && (mask & sigmask(sig)) &&
		    current->sighand->action[sig - 1].sa.sa_handler == SIG_DFL)
			return sig;
	}
	return 0;
}

static bool dumps_core(void)
{
	return default_pending(SIG_KERNEL_COREDUMP_MASK);
}

/**
 * openmosix_will_terminate - check whether a pending signal would terminate the current task
 *
 * Unlike fatal_signal_pending(), this sees a signal that dumps core, or that follows another one.
 */
bool openmosix_will_terminate(void)
{
	/* A tracer may suppress any other signal. */
	if (current->ptrace)
		return fatal_signal_pending(current);
	guard(spinlock_irq)(&current->sighand->siglock);
	return default_pending(~(SIG_KERNEL_IGNORE_MASK | SIG_KERNEL_STOP_MASK));
}

/**
 * openmosix_dumps_core - check whether a pending signal would make the current task dump core
 */
bool openmosix_dumps_core(void)
{
	if (!task_sigpending(current))
		return false;
	guard(spinlock_irq)(&current->sighand->siglock);
	return dumps_core();
}

/*
 * Wake a stopped task. The stop is rearmed as in __ptrace_unlink(): the task stops again when it
 * next checks for signals, and the parent is not notified a second time.
 */
static void unstop(struct task_struct *task, bool deputy_only)
{
	unsigned long flags;

	if (!lock_task_sighand(task, &flags))
		return;
	if (READ_ONCE(task->openmosix) && (READ_ONCE(task->openmosix_away) || !deputy_only) &&
	    openmosix_is_stopped(task) && !task->ptrace) {
		WRITE_ONCE(task->openmosix_kick, OPENMOSIX_UNSTOPPED);
		task->jobctl |= JOBCTL_STOP_PENDING;
		set_notify_resume(task);
		signal_wake_up(task, true);
	}
	unlock_task_sighand(task, &flags);
}

/**
 * openmosix_unstop - wake a stopped deputy so that it handles a migration request
 * @task: any task; ignored unless it is a stopped deputy
 *
 * Context: any, but siglock must not be held.
 */
void openmosix_unstop(struct task_struct *task)
{
	unstop(task, true);
}

/**
 * openmosix_unstop_threads - wake the stopped threads of a process so that they can be saved
 * @task: any thread of the process
 *
 * A thread that runs at home calls openmosix_end_unstop() in its resume hook.
 */
void openmosix_unstop_threads(struct task_struct *task)
{
	struct task_struct *thread;

	guard(rcu)();
	for_each_thread(task, thread)
		unstop(thread, false);
}

/**
 * openmosix_end_unstop - test and clear whether the current task was woken from a stop
 */
bool openmosix_end_unstop(void)
{
	return cmpxchg(&current->openmosix_kick, OPENMOSIX_UNSTOPPED, 0) == OPENMOSIX_UNSTOPPED;
}

/**
 * openmosix_is_stopped - check whether job control has stopped a task
 */
bool openmosix_is_stopped(struct task_struct *task)
{
	return READ_ONCE(task->jobctl) & JOBCTL_STOPPED;
}

/* Slow path of openmosix_leave_signals(). */
bool __openmosix_leave_signals(void)
{
	if (!(current->openmosix_away && (current->ptrace || dumps_core())) &&
	    READ_ONCE(current->openmosix_kick) != OPENMOSIX_UNSTOPPED)
		return false;
	/* Signals that arrived while the task was stopped did not set TIF_SIGPENDING. */
	recalc_sigpending();
	return true;
}

/**
 * openmosix_next_signal - dequeue the next signal whose handler the guest must run
 * @out: filled in
 *
 * The default actions stop and kill are taken here. Core dumps and ptrace stops are not, because
 * the registers must return to the home node first.
 *
 * Return: true if a signal was dequeued. False if no signal is left, in which case a temporary mask
 * is restored, or if the process must return home first, in which case nothing changes.
 */
bool openmosix_next_signal(struct openmosix_signal *out)
{
	struct ksignal ksig;
	bool found, unstopped;

	memset(out, 0, sizeof(*out));
	found = get_signal(&ksig);
	unstopped = openmosix_end_unstop();
	if (!found) {
		/* get_signal() may have returned early. The task refreezes at home if required. */
		if (cgroup_task_frozen(current))
			cgroup_leave_frozen(false);
		if (!current->ptrace && !openmosix_dumps_core() && !unstopped)
			restore_saved_sigmask();
		return false;
	}
	out->info = ksig.info;
	out->action = ksig.ka.sa;
	out->blocked = sigset_bits(&current->blocked);
	out->has_saved = test_restore_sigmask();
	if (out->has_saved)
		out->saved = sigset_bits(&current->saved_sigmask);
	signal_setup_done(0, &ksig, 0);
	return true;
}

/* Sanitize like sigaction(): SIGKILL and SIGSTOP can be neither handled nor blocked. */
static void store_action(int sig, const struct sigaction *in)
{
	struct sigaction *action = &current->sighand->action[sig - 1].sa;

	if (sig_kernel_only(sig))
		return;
	*action = *in;
	action->sa_flags &= UAPI_SA_FLAGS;
	sigdelsetmask(&action->sa_mask, sigmask(SIGKILL) | sigmask(SIGSTOP));
}

/* Count the siginfo entries for @sig in the current task's queue. Requires siglock. */
static unsigned int count_queued(int sig)
{
	struct sigqueue *queued;
	unsigned int nr = 0;

	list_for_each_entry(queued, &current->pending.list, list)
		nr += queued->info.si_signo == sig;
	return nr;
}

/*
 * Requeue a signal that was already queued on the home node. RLIMIT_SIGPENDING is lifted
 * temporarily so that the signal keeps its siginfo. Readers of the limit take alloc_lock or
 * siglock, and the caller holds both.
 */
static int requeue_signal(int sig, struct kernel_siginfo *info)
{
	struct rlimit *limit = current->signal->rlim + RLIMIT_SIGPENDING;
	bool was_pending = sigismember(&current->pending.signal, sig);
	unsigned int before = count_queued(sig);
	unsigned long soft = limit->rlim_cur;

	WRITE_ONCE(limit->rlim_cur, RLIM_INFINITY);
	send_signal_locked(sig, info, current, PIDTYPE_PID);
	WRITE_ONCE(limit->rlim_cur, soft);
	if (count_queued(sig) > before) {
		/* This signal is older than all queued signals. */
		list_move(current->pending.list.prev, &current->pending.list);
		return 0;
	}
	if (was_pending && sig < SIGRTMIN)
		return 0;
	if (!was_pending)
		sigdelset(&current->pending.signal, sig);
	return -ENOMEM;
}

/**
 * openmosix_deliver_signal - queue a signal to the current task
 * @in: the signal, as sent by the home node or returned by the guest
 *
 * The signal goes to the head of the queue, so callers must queue several signals in reverse order.
 * The regular signal code builds the frame on return to user mode.
 *
 * Return: 0, or -ENOMEM if the caller must retry.
 */
int openmosix_deliver_signal(const struct openmosix_signal *in)
{
	struct kernel_siginfo info = in->info;
	sigset_t blocked = bits_sigset(in->blocked);
	int sig = info.si_signo, ret;

	if (!valid_signal(sig) || sig < 1)
		return 0;
	sigdelset(&blocked, sig);
	set_current_blocked(&blocked);
	if (in->has_saved) {
		current->saved_sigmask = bits_sigset(in->saved);
		sigdelsetmask(&current->saved_sigmask, sigmask(SIGKILL) | sigmask(SIGSTOP));
		set_restore_sigmask();
	}
	task_lock(current->group_leader);
	spin_lock_irq(&current->sighand->siglock);
	store_action(sig, &in->action);
	ret = requeue_signal(sig, &info);
	recalc_sigpending();
	spin_unlock_irq(&current->sighand->siglock);
	task_unlock(current->group_leader);
	return ret;
}

/**
 * openmosix_blocked - get the signal mask of the current task
 *
 * A system call's temporary mask is ignored, because the restarted call installs that mask again.
 */
u64 openmosix_blocked(void)
{
	return sigset_bits(sigmask_to_save());
}

/**
 * openmosix_is_quiet - check that the current task has no pending signals and no timers
 *
 * Blocked signals count as pending. If the result is true, the task receives only signals that have
 * yet to be sent.
 */
bool openmosix_is_quiet(void)
{
	struct signal_struct *signal = current->signal;

	guard(spinlock_irq)(&current->sighand->siglock);
	return sigisemptyset(&current->pending.signal) &&
	       sigisemptyset(&signal->shared_pending.signal) &&
	       hlist_empty(&signal->posix_timers) && !hrtimer_active(&signal->real_timer) &&
	       !READ_ONCE(signal->posix_cputimers.timers_active);
}

/**
 * openmosix_set_blocked - set the signal mask of the current task
 *
 * Discards the temporary mask of a system call, if any.
 */
void openmosix_set_blocked(u64 blocked)
{
	sigset_t set = bits_sigset(blocked);

	clear_restore_sigmask();
	set_current_blocked(&set);
}

/**
 * openmosix_has_call_mask - check whether the interrupted call installed a temporary mask
 */
bool openmosix_has_call_mask(void)
{
	return test_restore_sigmask();
}

/**
 * openmosix_end_call_mask - restore the signal mask that a temporary mask replaced
 */
void openmosix_end_call_mask(void)
{
	restore_saved_sigmask();
}

/**
 * openmosix_get_action - get the current task's action for signal @sig (1 to 64)
 */
void openmosix_get_action(int sig, struct sigaction *out)
{
	spin_lock_irq(&current->sighand->siglock);
	*out = current->sighand->action[sig - 1].sa;
	spin_unlock_irq(&current->sighand->siglock);
}

/**
 * openmosix_set_action - set the current task's action for signal @sig (1 to 64)
 */
void openmosix_set_action(int sig, const struct sigaction *in)
{
	spin_lock_irq(&current->sighand->siglock);
	store_action(sig, in);
	spin_unlock_irq(&current->sighand->siglock);
}

/**
 * openmosix_handled - check whether a forced signal would run a handler in the current task
 * @sig: signal number
 *
 * SA_ONESHOT handlers are excluded: the home node must deliver the signal to reset the action.
 */
bool openmosix_handled(int sig)
{
	struct k_sigaction *action = &current->sighand->action[sig - 1];

	return action->sa.sa_handler != SIG_DFL && action->sa.sa_handler != SIG_IGN &&
	       !(action->sa.sa_flags & SA_ONESHOT) && !sigismember(&current->blocked, sig);
}

/** openmosix_kill - kill the process of @task, even if @task itself has exited */
void openmosix_kill(struct task_struct *task)
{
	do_send_sig_info(SIGKILL, SEND_SIG_PRIV, task, PIDTYPE_TGID);
}

/**
 * openmosix_consume_kill - let an exiting task use killable waits again
 *
 * SIGKILL is still pending if it raced with the task's own exit().
 */
void openmosix_consume_kill(void)
{
	guard(spinlock_irq)(&current->sighand->siglock);
	if (!(current->flags & PF_EXITING))
		return;
	sigdelset(&current->pending.signal, SIGKILL);
	clear_thread_flag(TIF_SIGPENDING);
}

/**
 * openmosix_die_without_core - end the current process with a signal, but dump no core
 * @sig: the signal, or 0 for a pending one that would dump core
 *
 * Like a fatal signal, this only makes the threads exit on their way to user mode.
 *
 * Return: false if there is no such signal.
 */
bool openmosix_die_without_core(u32 sig)
{
	struct signal_struct *signal = current->signal;

	guard(spinlock_irq)(&current->sighand->siglock);
	sig = sig ?: default_pending(SIG_KERNEL_COREDUMP_MASK);
	if (!sig || !valid_signal(sig))
		return false;
	if (!(signal->flags & SIGNAL_GROUP_EXIT) && !signal->group_exec_task) {
		signal->group_exit_code = sig;
		signal->flags = SIGNAL_GROUP_EXIT;
		zap_other_threads(current);
		sigaddset(&current->pending.signal, SIGKILL);
		set_thread_flag(TIF_SIGPENDING);
	}
	return true;
}

/**
 * openmosix_fail_exit - make wait() report that a signal ended the current process
 * @sig: the signal, unless another one already did
 *
 * Context: the last thread, in do_exit().
 */
void openmosix_fail_exit(u32 sig)
{
	guard(spinlock_irq)(&current->sighand->siglock);
	if (current->signal->group_exit_code & 0x7f)
		return;
	current->signal->group_exit_code = sig;
	/* SIGCHLD and pidfds report the per-task exit code; see openmosix_exit(). */
	current->exit_code = sig;
	current->group_leader->exit_code = sig;
}

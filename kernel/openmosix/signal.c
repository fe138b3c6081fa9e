// SPDX-License-Identifier: GPL-2.0-only
/*
 * Signals of a task that migrated: they queue at home, and have their handlers
 * on the guest's node. Decisions are made in openmosix/.
 */
#include <linux/openmosix.h>
#include <linux/openmosix_edge.h>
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

/* Would a signal that waits end the current task with a core dump? The siglock is held. */
static bool dumps_core(void)
{
	sigset_t waiting;
	int sig;

	sigorsets(&waiting, &current->pending.signal, &current->signal->shared_pending.signal);
	sigandnsets(&waiting, &waiting, &current->blocked);
	for (sig = 1; sig <= SIGRTMIN; sig++) {
		if (sigismember(&waiting, sig) && sig_kernel_coredump(sig) &&
		    current->sighand->action[sig - 1].sa.sa_handler == SIG_DFL)
			return true;
	}
	return false;
}

/**
 * openmosix_dumps_core - does a signal wait for the current task that would
 * end it with a core dump?
 */
bool openmosix_dumps_core(void)
{
	if (!task_sigpending(current))
		return false;
	guard(spinlock_irq)(&current->sighand->siglock);
	return dumps_core();
}

/**
 * openmosix_unstop - have a deputy that is stopped see to an order
 * @task: any; nothing happens if it is no deputy, or not stopped
 *
 * It is told to stop as by __ptrace_unlink(): it does so when it looks at
 * signals the next time, and nobody hears of it once more.
 *
 * Context: any but under siglock.
 */
void openmosix_unstop(struct task_struct *task)
{
	unsigned long flags;

	if (!lock_task_sighand(task, &flags))
		return;
	if (READ_ONCE(task->openmosix_away) && openmosix_is_stopped(task) && !task->ptrace) {
		WRITE_ONCE(task->openmosix_kick, OPENMOSIX_UNSTOPPED);
		task->jobctl |= JOBCTL_STOP_PENDING;
		signal_wake_up(task, true);
	}
	unlock_task_sighand(task, &flags);
}

/** openmosix_is_stopped - has job control stopped a task? */
bool openmosix_is_stopped(struct task_struct *task)
{
	return READ_ONCE(task->jobctl) & JOBCTL_STOPPED;
}

/* The slow half of openmosix_leave_signals(). */
bool __openmosix_leave_signals(void)
{
	if (!current->ptrace && !dumps_core() &&
	    READ_ONCE(current->openmosix_kick) != OPENMOSIX_UNSTOPPED)
		return false;
	/* Signals that came while the task was stopped have not told it so. */
	recalc_sigpending();
	return true;
}

/**
 * openmosix_next_signal - the next signal whose handler the guest must run
 * @out: filled in
 *
 * Default actions happen in here: stop, kill. A core dump and a trap for a
 * tracer do not: the registers have to be home before.
 *
 * Return: false when none is left; a temporary mask is put back then. False,
 * too, if the process has to be whole first; all is left as it is then.
 */
bool openmosix_next_signal(struct openmosix_signal *out)
{
	struct ksignal ksig;
	bool found, unstopped;

	memset(out, 0, sizeof(*out));
	found = get_signal(&ksig);
	unstopped = cmpxchg(&current->openmosix_kick, OPENMOSIX_UNSTOPPED, 0) == OPENMOSIX_UNSTOPPED;
	if (!found) {
		/* If it was left early: at home it is frozen again, if it has to be. */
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

/* As sigaction() takes it from user space: nobody handles SIGKILL or SIGSTOP, or blocks them. */
static void store_action(int sig, const struct sigaction *in)
{
	struct sigaction *action = &current->sighand->action[sig - 1].sa;

	if (sig_kernel_only(sig))
		return;
	*action = *in;
	action->sa_flags &= UAPI_SA_FLAGS;
	sigdelsetmask(&action->sa_mask, sigmask(SIGKILL) | sigmask(SIGSTOP));
}

/* How many signals of this number wait for the current task with their siginfo? The siglock is held. */
static unsigned int count_queued(int sig)
{
	struct sigqueue *queued;
	unsigned int nr = 0;

	list_for_each_entry(queued, &current->pending.list, list)
		nr += queued->info.si_signo == sig;
	return nr;
}

/*
 * Queues a signal that was queued before, at home: no limit keeps it from that
 * any more, and it keeps its siginfo. Whoever reads the limit takes the
 * alloc_lock or the siglock, which are both held.
 */
static int queue_again(int sig, struct kernel_siginfo *info)
{
	struct rlimit *limit = current->signal->rlim + RLIMIT_SIGPENDING;
	bool waits = sigismember(&current->pending.signal, sig);
	unsigned int before = count_queued(sig);
	unsigned long soft = limit->rlim_cur;

	WRITE_ONCE(limit->rlim_cur, RLIM_INFINITY);
	send_signal_locked(sig, info, current, PIDTYPE_PID);
	WRITE_ONCE(limit->rlim_cur, soft);
	if (count_queued(sig) > before) {
		/* Those that wait came after it. */
		list_move(current->pending.list.prev, &current->pending.list);
		return 0;
	}
	if (waits && sig < SIGRTMIN)
		return 0;
	if (!waits)
		sigdelset(&current->pending.signal, sig);
	return -ENOMEM;
}

/**
 * openmosix_deliver_signal - queue a signal to the current task
 * @in: as home sent it, or as the guest brings it back
 *
 * It comes before all others that are queued, so the last one has to be queued first.
 *
 * Its frame is made by the ordinary code when the task returns to user mode.
 *
 * Return: 0, or -ENOMEM if it has to be tried again.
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
	ret = queue_again(sig, &info);
	recalc_sigpending();
	spin_unlock_irq(&current->sighand->siglock);
	task_unlock(current->group_leader);
	return ret;
}

/**
 * openmosix_blocked - the signals that the current task blocks
 *
 * Not those of a mask that only holds for a call: whoever goes on with that
 * call puts its mask in place again.
 */
u64 openmosix_blocked(void)
{
	return sigset_bits(sigmask_to_save());
}

/**
 * openmosix_is_quiet - will the current task get no signal but one that somebody has yet to send?
 *
 * None waits, blocked or not, and no timer of its process is set.
 */
bool openmosix_is_quiet(void)
{
	struct signal_struct *signal = current->signal;

	guard(spinlock_irq)(&current->sighand->siglock);
	return sigisemptyset(&current->pending.signal) && sigisemptyset(&signal->shared_pending.signal) &&
	       hlist_empty(&signal->posix_timers) && !hrtimer_active(&signal->real_timer) &&
	       !READ_ONCE(signal->posix_cputimers.timers_active);
}

/**
 * openmosix_set_blocked - have the current task block exactly these signals
 *
 * If there was a mask for a call, that is over.
 */
void openmosix_set_blocked(u64 blocked)
{
	sigset_t set = bits_sigset(blocked);

	clear_restore_sigmask();
	set_current_blocked(&set);
}

/** openmosix_has_call_mask - is there a mask that only holds for the call that was interrupted? */
bool openmosix_has_call_mask(void)
{
	return test_restore_sigmask();
}

/** openmosix_end_call_mask - put back the mask that it has replaced */
void openmosix_end_call_mask(void)
{
	restore_saved_sigmask();
}

/** openmosix_get_action - what signal @sig, 1 to 64, does to the current task */
void openmosix_get_action(int sig, struct sigaction *out)
{
	spin_lock_irq(&current->sighand->siglock);
	*out = current->sighand->action[sig - 1].sa;
	spin_unlock_irq(&current->sighand->siglock);
}

/** openmosix_set_action - set what signal @sig, 1 to 64, does to the current task */
void openmosix_set_action(int sig, const struct sigaction *in)
{
	spin_lock_irq(&current->sighand->siglock);
	store_action(sig, in);
	spin_unlock_irq(&current->sighand->siglock);
}

/**
 * openmosix_handled - would a forced signal run a handler of the current task?
 * @sig: its number
 *
 * One that runs once is home's to run, which has to forget it.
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
	/* SIGCHLD and pidfds report the code of a task; see openmosix_exit(). */
	current->exit_code = sig;
	current->group_leader->exit_code = sig;
}

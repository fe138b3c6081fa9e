// SPDX-License-Identifier: GPL-2.0-only
/*
 * Kicks: interrupt a task so that it checks for migration requests and polls its connection.
 */
#include <linux/hashtable.h>
#include <linux/hrtimer.h>
#include <linux/openmosix/kick.h>
#include <linux/openmosix/signal.h>
#include <linux/openmosix/syscall.h>
#include <linux/resume_user_mode.h>
#include <linux/sched/clock.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <linux/sched/task_stack.h>
#include <linux/slab.h>
#include <linux/task_work.h>
#include <linux/timer.h>

#include <asm/syscall.h>

/*
 * Return the nanoseconds for which a sleeping task has been off the CPU since it was last scheduled
 * in. This approximates how long its system call has slept.
 */
static u64 time_asleep(struct task_struct *task)
{
	u64 since = local_clock() - READ_ONCE(task->sched_info.last_arrival);
	u64 ran = READ_ONCE(task->se.sum_exec_runtime) - READ_ONCE(task->se.prev_sum_exec_runtime);

	return READ_ONCE(task->on_cpu) || (s64)(since - ran) < 0 ? 0 : since - ran;
}

/* Check whether the current or most recent system call of @task can wait on a futex. */
static bool in_futex_call(struct task_struct *task)
{
	int nr;

	if (!try_get_task_stack(task))
		return false;
	nr = syscall_get_nr(task, task_pt_regs(task));
	put_task_stack(task);
	return openmosix_call_traits(nr).awaits_futex;
}

/*
 * Check whether @task is blocked on a futex. Such a task counts as quiesced without being woken:
 * the task modifies no memory, and a waker expects to find it queued.
 */
bool openmosix_awaits_futex(struct task_struct *task)
{
	return READ_ONCE(task->__state) & TASK_INTERRUPTIBLE && in_futex_call(task);
}

/*
 * Kick @task once. A sleeping system call is interrupted as if by a signal. A running call must not
 * be, because some calls, such as getdents() and getrandom(), would return short results.
 *
 * Return: true if the task may still go to sleep before it handles the kick.
 */
static bool kick_once(struct task_struct *task)
{
	unsigned int state;

	/* Do not interrupt an exit or truncate a core dump. */
	if (READ_ONCE(task->flags) & (PF_EXITING | PF_DUMPCORE))
		return false;
	set_notify_resume(task);
	/* Guests block only in futex calls here, and their page faults must not be interrupted. */
	if (test_task_syscall_work(task, OPENMOSIX) && !in_futex_call(task))
		return false;
	state = READ_ONCE(task->__state);
	if (state & TASK_INTERRUPTIBLE) {
		WRITE_ONCE(task->openmosix_kick, time_asleep(task) + 1);
		set_notify_signal(task);
		/* The task may have passed the resume hook before it went to sleep. */
		set_notify_resume(task);
		return false;
	}
	/* A stopped task is already on the return path to user mode. */
	return !(state & __TASK_STOPPED);
}

/* A kick that a timer repeats. */
struct late_kick {
	struct timer_list timer;
	struct task_struct *task;
	unsigned long delay;
	/* The task only needs to quiesce, so do not interrupt a futex wait. */
	bool quiesce_only;
	/* Entry in late_kicks. */
	struct hlist_node node;
};

/*
 * Tasks with an unhandled kick. Each task has at most one entry, because a kick can stay pending
 * for a long time and be repeated without limit.
 */
static DEFINE_HASHTABLE(late_kicks, 6);
static DEFINE_SPINLOCK(late_kicks_lock);
static unsigned long nr_late_kicks;

static void kick_again(struct timer_list *timer)
{
	struct late_kick *kick = timer_container_of(kick, timer, timer);

	scoped_guard(spinlock_irqsave, &late_kicks_lock) {
		/* A concurrent kick has rearmed the timer. */
		if (timer_pending(timer))
			return;
		if (test_tsk_thread_flag(kick->task, TIF_NOTIFY_RESUME) &&
		    !(kick->quiesce_only && openmosix_awaits_futex(kick->task)) &&
		    kick_once(kick->task)) {
			/* Thousands of threads may wait for their migration with a kick pending. */
			kick->delay = min(2 * kick->delay, HZ / 8 * (1 + nr_late_kicks / 64));
			mod_timer(timer, jiffies + kick->delay);
			return;
		}
		hash_del(&kick->node);
		nr_late_kicks--;
	}
	put_task_struct(kick->task);
	kfree(kick);
}

/* Repeat the kick until @task has handled it. Return false if out of memory. */
static bool repeat_kick(struct task_struct *task, bool quiesce_only)
{
	struct late_kick *kick;

	guard(spinlock_irqsave)(&late_kicks_lock);
	hash_for_each_possible(late_kicks, kick, node, (unsigned long)task) {
		if (kick->task == task) {
			kick->delay = 1;
			kick->quiesce_only &= quiesce_only;
			mod_timer(&kick->timer, jiffies + 1);
			return true;
		}
	}
	kick = kmalloc_obj(*kick, GFP_ATOMIC);
	if (!kick)
		return false;
	*kick = (struct late_kick){
		.task = get_task_struct(task),
		.delay = 1,
		.quiesce_only = quiesce_only,
	};
	timer_setup(&kick->timer, kick_again, 0);
	mod_timer(&kick->timer, jiffies + 1);
	hash_add(late_kicks, &kick->node, (unsigned long)task);
	nr_late_kicks++;
	return true;
}

/**
 * openmosix_kick - make a task check for migration requests and poll its connection
 * @task: any task
 *
 * A sleeping system call is interrupted as if by a signal. If the call is not yet sleeping, a timer
 * repeats the kick until the task has handled it. In a guest, only futex calls are interrupted; for
 * any other state, the next return to user mode is soon enough.
 *
 * Context: any, softirq included.
 */
void openmosix_kick(struct task_struct *task)
{
	if (kick_once(task) && !repeat_kick(task, false))
		set_notify_signal(task);
}

/**
 * openmosix_quiesce - make a task quiesce before it next runs in user mode
 * @task: any task; a futex wait is not interrupted
 */
void openmosix_quiesce(struct task_struct *task)
{
	set_notify_resume(task);
	if (!openmosix_awaits_futex(task) && kick_once(task) && !repeat_kick(task, true))
		set_notify_signal(task);
}

/**
 * openmosix_quiesce_threads - call openmosix_quiesce() on every thread of a process
 * @task: any thread of the process
 */
void openmosix_quiesce_threads(struct task_struct *task)
{
	struct task_struct *thread;

	guard(rcu)();
	for_each_thread(task, thread) {
		if (!(READ_ONCE(thread->flags) & (PF_EXITING | PF_USER_WORKER)))
			openmosix_quiesce(thread);
	}
}

/**
 * openmosix_quiesced_threads - count the threads of a process that are quiesced in a futex wait
 * @task: any thread of the process
 */
u32 openmosix_quiesced_threads(struct task_struct *task)
{
	struct task_struct *thread;
	u32 count = 0;

	guard(rcu)();
	for_each_thread(task, thread)
		count += test_tsk_thread_flag(thread, TIF_NOTIFY_RESUME) &&
			 openmosix_awaits_futex(thread);
	return count;
}

/**
 * openmosix_waiting_threads - count the threads of @task's process that wait on a futex
 */
u32 openmosix_waiting_threads(struct task_struct *task)
{
	struct task_struct *thread;
	u32 count = 0;

	guard(rcu)();
	for_each_thread(task, thread)
		count += openmosix_awaits_futex(thread);
	return count;
}

/**
 * openmosix_interrupt_futex_waits - interrupt the futex waits of all threads of a process
 * @task: any thread of the process
 */
void openmosix_interrupt_futex_waits(struct task_struct *task)
{
	struct task_struct *thread;

	guard(rcu)();
	for_each_thread(task, thread) {
		if (openmosix_awaits_futex(thread))
			openmosix_kick(thread);
	}
}

/**
 * openmosix_kick_threads - kick every thread of a process, including stopped deputies
 * @task: any thread of the process
 */
void openmosix_kick_threads(struct task_struct *task)
{
	struct task_struct *thread;

	guard(rcu)();
	for_each_thread(task, thread) {
		openmosix_kick(thread);
		openmosix_unstop(thread);
	}
}

/* A kick at a given time. */
struct timed_kick {
	struct hrtimer timer;
	struct task_struct *task;
};

static enum hrtimer_restart kick_now(struct hrtimer *timer)
{
	struct timed_kick *kick = container_of(timer, struct timed_kick, timer);

	openmosix_kick(kick->task);
	put_task_struct(kick->task);
	kfree(kick);
	return HRTIMER_NORESTART;
}

/**
 * openmosix_kick_later - kick the current task after a delay that lets it run in user mode
 * @time: time of the kick, in nanoseconds of the monotonic clock
 *
 * Return: false if allocation failed and the task was kicked immediately. The caller then retries
 * until memory is available.
 */
bool openmosix_kick_later(s64 time)
{
	struct timed_kick *kick = kmalloc_obj(*kick, GFP_ATOMIC);

	if (!kick) {
		openmosix_kick(current);
		return false;
	}
	kick->task = get_task_struct(current);
	hrtimer_setup(&kick->timer, kick_now, CLOCK_MONOTONIC, HRTIMER_MODE_ABS_SOFT);
	hrtimer_start(&kick->timer, time, HRTIMER_MODE_ABS_SOFT);
	return true;
}

/**
 * openmosix_forget_kick - clear a pending kick of the current task
 */
void openmosix_forget_kick(void)
{
	clear_notify_signal();
	if (task_work_pending(current))
		task_work_run();
}

/**
 * openmosix_take_kick - test and clear whether a kick interrupted the current task's sleep
 *
 * %OPENMOSIX_UNSTOPPED is left in place for openmosix_next_signal().
 *
 * Return: 0 if no kick did, otherwise the nanoseconds slept plus one.
 */
u64 openmosix_take_kick(void)
{
	if (READ_ONCE(current->openmosix_kick) == OPENMOSIX_UNSTOPPED)
		return 0;
	return xchg(&current->openmosix_kick, 0);
}

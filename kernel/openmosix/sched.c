// SPDX-License-Identifier: GPL-2.0-only
/*
 * Operations that need the scheduler's internal locks: accounting and limiting CPU time used on
 * another node, and finding the runnable tasks.
 */
#include <linux/cgroup.h>
#include <linux/cpuidle.h>
#include <linux/openmosix/room.h>
#include <linux/openmosix/usage.h>
#include <linux/posix-timers.h>
#include <linux/psi.h>
#include <linux/sched/clock.h>
#include <linux/sched/cputime.h>
#include <linux/sched/hotplug.h>
#include <linux/sched/isolation.h>
#include <linux/sched/rt.h>
#include <linux/seqlock_api.h>
#include <linux/slab.h>
#include <linux/vtime.h>
#include <uapi/linux/sched/types.h>

#include "../sched/sched.h"

/*
 * Only the local tick updates user time, so disabling interrupts is sufficient. Any CPU that holds
 * the runqueue lock may update the runtime. prev_sum_exec_runtime advances too, because the charged
 * time is not part of the deputy's current time slice.
 */
static void add_user_time(u64 utime_ns, bool charges_cgroup)
{
	guard(irqsave)();
	scoped_guard (task_rq_lock, current) {
		current->se.sum_exec_runtime += utime_ns;
		current->se.prev_sum_exec_runtime += utime_ns;
		/* The review of a boost needs the difference between both times. */
		current->utime += utime_ns;
		if (charges_cgroup)
			cgroup_account_cputime(current, utime_ns);
	}
	account_group_user_time(current, utime_ns);
	if (charges_cgroup)
		cgroup_account_cputime_field(current,
					     task_nice(current) > 0 ? CPUTIME_NICE : CPUTIME_USER,
					     utime_ns);
	account_group_exec_runtime(current, utime_ns);
	run_posix_cpu_timers();
}

/**
 * openmosix_account - charge the guest's CPU time to the current deputy
 * @utime_ns: nanoseconds of user time
 */
void openmosix_account(u64 utime_ns)
{
	add_user_time(utime_ns, true);
}

/**
 * openmosix_cpu_quota - get the smallest CPU quota among the control groups of the current task
 *
 * Return: nanoseconds per period, or 0 if no group has a limit.
 */
u64 openmosix_cpu_quota(void)
{
	u64 quota = RUNTIME_INF;

#ifdef CONFIG_CFS_BANDWIDTH
	guard(rcu)();
	for (struct task_group *tg = task_group(current); tg; tg = tg->parent)
		quota = min(quota, READ_ONCE(tg->cfs_bandwidth.quota));
#endif
	return quota == RUNTIME_INF ? 0 : quota;
}

/**
 * openmosix_take_runtime - take runtime from all limited control groups of the current task
 * @ns: the nanoseconds wanted
 *
 * Return: the nanoseconds taken, which are fewer if a group has used up the quota of its period.
 */
u64 openmosix_take_runtime(u64 ns)
{
#ifdef CONFIG_CFS_BANDWIDTH
	struct task_group *first, *tg;

	guard(rcu)();
	first = task_group(current);
	for (tg = first; tg && ns; tg = tg->parent) {
		struct cfs_bandwidth *pool = &tg->cfs_bandwidth;

		if (READ_ONCE(pool->quota) == RUNTIME_INF)
			continue;
		guard(raw_spinlock_irqsave)(&pool->lock);
		/* The timer that refills the pool stops while the group is idle. */
		start_cfs_bandwidth(pool);
		ns = min(ns, pool->runtime);
	}
	for (tg = first; tg && ns; tg = tg->parent) {
		struct cfs_bandwidth *pool = &tg->cfs_bandwidth;

		if (READ_ONCE(pool->quota) == RUNTIME_INF)
			continue;
		guard(raw_spinlock_irqsave)(&pool->lock);
		pool->runtime -= min(ns, pool->runtime);
		pool->idle = 0;
	}
#endif
	return ns;
}

/**
 * openmosix_runtime_refill - get the time until the control groups of the current task have runtime
 *
 * Return: nanoseconds until the next period of the groups that have used up their quota, or 0.
 */
u64 openmosix_runtime_refill(void)
{
	s64 ns = 0;

#ifdef CONFIG_CFS_BANDWIDTH
	guard(rcu)();
	for (struct task_group *tg = task_group(current); tg; tg = tg->parent) {
		struct cfs_bandwidth *pool = &tg->cfs_bandwidth;

		if (READ_ONCE(pool->quota) != RUNTIME_INF && !READ_ONCE(pool->runtime))
			ns = max(ns, ktime_to_ns(hrtimer_get_remaining(&pool->period_timer)));
	}
#endif
	return ns;
}

/**
 * openmosix_inherit_cpu_time - let the CPU clocks of a restarted thread continue
 * @ns: the CPU time that the current thread had at its checkpoint
 */
void openmosix_inherit_cpu_time(u64 ns)
{
	add_user_time(ns, false);
}

/**
 * openmosix_used - sample the CPU time of the current task
 * @out: filled in
 */
void openmosix_used(struct openmosix_used *out)
{
	out->runtime = task_sched_runtime(current);
	out->stime = current->stime;
}

/**
 * openmosix_discount_time - discount the CPU time that the current task has used since a sample
 * @since: sample from openmosix_used()
 *
 * Migration is work done for the node. It must not bring the program closer to its CPU limit or
 * make the program's CPU clock jump. Cgroups are still charged.
 */
void openmosix_discount_time(const struct openmosix_used *since)
{
	u64 runtime = task_sched_runtime(current) - since->runtime;
	unsigned long flags;
	u64 stime;

	scoped_guard (task_rq_lock, current) {
		current->se.sum_exec_runtime -= runtime;
		current->se.prev_sum_exec_runtime -= runtime;
	}
	local_irq_save(flags);
	stime = current->stime - since->stime;
	current->stime -= stime;
	account_group_system_time(current, -stime);
	account_group_exec_runtime(current, -runtime);
	local_irq_restore(flags);
}

/* Check whether a task on a run queue's list is a runnable user task. */
static bool is_runnable_user(struct task_struct *task)
{
	return task_is_running(task) && !(task->flags & PF_KTHREAD);
}

/*
 * Check whether a runnable task is likely to wait soon for the program that the current task starts:
 * its parent, or another stage of its pipeline. A sibling that computes has openMosix state by the
 * next period, and so has every deputy.
 */
static bool waits_for_current(struct task_struct *task)
{
	struct task_struct *parent = rcu_dereference(current->real_parent);

	if (task == parent)
		return !READ_ONCE(task->openmosix_away);
	return rcu_access_pointer(task->real_parent) == parent && !READ_ONCE(task->openmosix) &&
	       strncmp(task->comm, current->comm, TASK_COMM_LEN);
}

/**
 * openmosix_running - count the runnable user tasks
 * @only_rivals: omit those that will not compete with the program of the current task
 *
 * The time does not depend on the number of sleeping tasks. Kernel threads of the fair class are
 * excluded: the tick that wakes the sampler also wakes many of them.
 */
u32 openmosix_running(bool only_rivals)
{
	struct task_struct *task;
	u32 running = 0;
	int cpu;

	guard(rcu)();
	for_each_online_cpu(cpu) {
		struct rq *rq = cpu_rq(cpu);

		if (!READ_ONCE(rq->nr_running))
			continue;
		guard(rq_lock_irqsave)(rq);
		running += rq->nr_running - min(rq->nr_running, rq->cfs.h_nr_queued);
		list_for_each_entry(task, &rq->cfs_tasks, se.group_node)
			running += is_runnable_user(task) &&
				   !(only_rivals && waits_for_current(task));
	}
	return running;
}

/**
 * openmosix_cpu_load - get the recent number of runnable tasks on a CPU, in hundredths
 * @cpu: any number
 */
u32 openmosix_cpu_load(u32 cpu)
{
	if (cpu >= nr_cpu_ids || !cpu_online(cpu))
		return 0;
	return READ_ONCE(cpu_rq(cpu)->cfs.avg.runnable_avg) * 100 >> SCHED_CAPACITY_SHIFT;
}

/**
 * openmosix_find_twin - find a runnable task with the command name of the current one
 *
 * Return: the task with the most CPU time, with a reference, or NULL.
 */
struct task_struct *openmosix_find_twin(void)
{
	struct task_struct *task, *twin = NULL;
	u64 most = 0;
	int cpu;

	guard(rcu)();
	for_each_online_cpu(cpu) {
		struct rq *rq = cpu_rq(cpu);

		if (!READ_ONCE(rq->nr_running))
			continue;
		guard(rq_lock_irqsave)(rq);
		list_for_each_entry(task, &rq->cfs_tasks, se.group_node) {
			if (task == current || !is_runnable_user(task) ||
			    task->se.sum_exec_runtime <= most ||
			    strncmp(task->comm, current->comm, TASK_COMM_LEN))
				continue;
			twin = task;
			most = task->se.sum_exec_runtime;
		}
	}
	/* A task that was on a run queue keeps a reference for a grace period. */
	return twin ? get_task_struct(twin) : NULL;
}

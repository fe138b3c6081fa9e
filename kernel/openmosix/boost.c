// SPDX-License-Identifier: GPL-2.0-only
/*
 * Priority boosts of tasks for which another node waits.
 *
 * A boosted task has the weight of nice -20, but its nice value is unchanged, because other tasks
 * read and compare that value. The weight counts only within the task's control group.
 *
 * A deputy's boost changes when the deputy runs, but not how much. The deputy earns credit at the
 * rate at which the scheduler would let it run with its own weight, pays with all the CPU time that
 * it uses, and is boosted only while it has no debt. A new deputy has no credit.
 */
#include <linux/cgroup.h>
#include <linux/cpuidle.h>
#include <linux/openmosix/boost.h>
#include <linux/psi.h>
#include <linux/sched/clock.h>
#include <linux/sched/cputime.h>
#include <linux/sched/hotplug.h>
#include <linux/sched/isolation.h>
#include <linux/sched/rt.h>
#include <linux/seqlock_api.h>
#include <linux/slab.h>
#include <linux/timer.h>
#include <linux/vtime.h>
#include <uapi/linux/sched/types.h>

#include "../sched/sched.h"

/* The highest credit and the highest debt. This bounds how long a deputy can delay other tasks. */
#define MAX_CREDIT_NS	(100 * NSEC_PER_MSEC)

/* The number of CPUs whose load determines a fair share. */
#define SAMPLED_CPUS	8

/* The longest time for which a boosted deputy runs without a review. */
#define REVIEW_DELAY_NS	(2 * (s64)TICK_NSEC)

/**
 * struct openmosix_call_boost - the boost of a deputy
 * @timer: reviews the boost on each tick while the deputy is runnable or in debt
 * @task: the deputy
 * @settled_ns: the time of the last review
 * @used_ns: the CPU time that the deputy had used on this node by then
 * @credit_ns: the balance
 * @is_serving: the deputy is not waiting for its guest
 * @is_active: the weight of @task is under the control of this boost
 *
 * The runqueue lock of @task protects the three times.
 */
struct openmosix_call_boost {
	struct timer_list timer;
	struct task_struct *task;
	u64 settled_ns;
	u64 used_ns;
	s64 credit_ns;
	bool is_serving;
	bool is_active;
};

static bool has_max_weight(const struct task_struct *task)
{
	return READ_ONCE(task->se.load.weight) == scale_load(sched_prio_to_weight[0]);
}

/* Context: under the runqueue lock of @task. */
static void set_boost(struct task_struct *task, bool boost)
{
	const struct load_weight max_weight = {
		.weight = scale_load(sched_prio_to_weight[0]),
		.inv_weight = sched_prio_to_wmult[0],
	};

	/* For these tasks, the policy alone determines when they run. */
	if (task_has_dl_policy(task) || task_has_rt_policy(task) || task_has_idle_policy(task))
		boost = false;
	if (has_max_weight(task) == (boost || task_nice(task) == MIN_NICE))
		return;
	scoped_guard (sched_change, task, DEQUEUE_SAVE) {
		if (boost && task->sched_class->reweight_task)
			task->sched_class->reweight_task(task_rq(task), task, &max_weight);
		else
			set_load_weight(task, true);
	}
}

/**
 * openmosix_priority_boost - start or end the boost of the current task for a migration
 * @boost: true to start the boost, false to end it
 *
 * Changing the nice value ends the boost.
 */
void openmosix_priority_boost(bool boost)
{
	guard(task_rq_lock)(current);
	set_boost(current, boost);
}

/**
 * openmosix_unboost_child - keep a new task from inheriting a boost
 * @child: a copy of the current task that the scheduler does not know yet
 */
void openmosix_unboost_child(struct task_struct *child)
{
	if (has_max_weight(child))
		set_load_weight(child, false);
}

/* A deputy never enters user mode, so all of its new user time is its guest's. */
static u64 used_here(const struct task_struct *task)
{
	return task->se.sum_exec_runtime - task->utime;
}

/* Return the weight of the other runnable tasks of the deputy's control group on @cpu. */
static unsigned long competition(struct task_struct *task, int cpu)
{
#ifdef CONFIG_FAIR_GROUP_SCHED
	unsigned long weight = READ_ONCE(tg_cfs_rq(task_group(task), cpu)->load.weight);
#else
	unsigned long weight = READ_ONCE(cpu_rq(cpu)->cfs.load.weight);
#endif

	return cpu == task_cpu(task) && task->se.on_rq ? weight - task->se.load.weight : weight;
}

/*
 * Return the part of @elapsed_ns to which the deputy's own weight entitles it. The load balancer
 * moves other tasks away from a boosted one, so the neighbouring CPUs count too.
 */
static u64 fair_share(struct task_struct *task, u64 elapsed_ns)
{
	unsigned long own = scale_load(sched_prio_to_weight[task->static_prio - MAX_RT_PRIO]);
	unsigned long sum = 0, others;
	int cpu, nr = 0;

	for_each_cpu_wrap(cpu, task->cpus_ptr, task_cpu(task)) {
		if (!cpu_active(cpu))
			continue;
		sum += competition(task, cpu);
		if (++nr == SAMPLED_CPUS)
			break;
	}
	others = max(competition(task, task_cpu(task)), sum / max(nr, 1));
	return mul_u64_u64_div_u64(elapsed_ns, own, own + others);
}

/* Update the credit and the weight. Return whether another review is needed on the next tick. */
static bool review(struct openmosix_call_boost *boost)
{
	struct task_struct *task = boost->task;
	u64 now_ns = ktime_get_ns(), used_ns;
	bool is_runnable, has_credit;
	s64 credit_ns;

	guard(task_rq_lock)(task);
	/* A BPF scheduler has its own idea of a share. */
	if (task->sched_class != &fair_sched_class) {
		set_boost(task, false);
		return false;
	}
	used_ns = used_here(task);
	credit_ns = boost->credit_ns - (used_ns - boost->used_ns);
	if (now_ns > boost->settled_ns) {
		credit_ns += fair_share(task, now_ns - boost->settled_ns);
		boost->settled_ns = now_ns;
	}
	boost->credit_ns = clamp(credit_ns, -MAX_CREDIT_NS, MAX_CREDIT_NS);
	boost->used_ns = used_ns;

	has_credit = credit_ns >= 0;
	is_runnable = task_on_rq_queued(task) && !task->se.sched_delayed;
	/* A call that blocks must not wake up boosted, because nothing would restart the timer. */
	set_boost(task, has_credit && (is_runnable || !READ_ONCE(boost->is_serving)));
	return is_runnable || !has_credit;
}

static void review_on_tick(struct timer_list *timer)
{
	struct openmosix_call_boost *boost = timer_container_of(boost, timer, timer);

	if (review(boost))
		mod_timer(timer, jiffies + 1);
}

static void start_timer(struct openmosix_call_boost *boost)
{
	if (!timer_pending(&boost->timer))
		mod_timer(&boost->timer, jiffies + 1);
}

/**
 * openmosix_call_boost_new - create the boost of the current task, which becomes a deputy
 *
 * Return: the boost, which is not active yet, or NULL.
 */
struct openmosix_call_boost *openmosix_call_boost_new(void)
{
	struct openmosix_call_boost *boost = kzalloc_obj(*boost);

	if (!boost)
		return NULL;
	timer_setup(&boost->timer, review_on_tick, 0);
	boost->task = get_task_struct(current);
	boost->settled_ns = ktime_get_ns();
	boost->used_ns = used_here(current);
	/* Otherwise a series of short processes could escape their nice value until each review. */
	if (task_nice(current) > 0)
		boost->credit_ns = -REVIEW_DELAY_NS;
	return boost;
}

/**
 * openmosix_call_boost_wait - prepare a deputy to wait for its guest
 * @boost: the boost of the current task
 *
 * The weight decides whether a waking task preempts another, so the boost precedes the wait.
 */
void openmosix_call_boost_wait(struct openmosix_call_boost *boost)
{
	boost->is_active = true;
	WRITE_ONCE(boost->is_serving, false);
	if (!has_max_weight(boost->task) && review(boost))
		start_timer(boost);
}

/**
 * openmosix_call_boost_serve - record that a deputy's wait for its guest has ended
 * @boost: the boost of the current task, after openmosix_call_boost_wait()
 */
void openmosix_call_boost_serve(struct openmosix_call_boost *boost)
{
	WRITE_ONCE(boost->is_serving, true);
	start_timer(boost);
}

/**
 * openmosix_call_boost_end - restore a deputy's weight until its next wait
 * @boost: the boost of the current task
 */
void openmosix_call_boost_end(struct openmosix_call_boost *boost)
{
	if (!boost->is_active)
		return;
	boost->is_active = false;
	timer_delete_sync(&boost->timer);
	guard(task_rq_lock)(boost->task);
	set_boost(boost->task, false);
}

/**
 * openmosix_call_boost_free - free a boost
 * @boost: the boost of any task
 *
 * Context: process context.
 */
void openmosix_call_boost_free(struct openmosix_call_boost *boost)
{
	timer_shutdown_sync(&boost->timer);
	put_task_struct(boost->task);
	kfree(boost);
}

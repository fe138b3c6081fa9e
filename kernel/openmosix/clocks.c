// SPDX-License-Identifier: GPL-2.0-only
/*
 * The clocks of a guest, which continue those of its home node through a time namespace.
 *
 * Time namespaces have no CLOCK_REALTIME offset, but the vDSO applies the offset in its data page
 * to any clock. System calls that read CLOCK_REALTIME are forwarded to the home node.
 */
#include <linux/mm.h>
#include <linux/nsproxy.h>
#include <linux/openmosix/clocks.h>
#include <linux/sched/task.h>
#include <linux/syscalls.h>
#include <linux/time_namespace.h>
#include <vdso/openmosix.h>

/*
 * The clocks that are always read at home. The coarse time of day follows the home node's tick, so
 * that a file that was just written never has a timestamp in the future. The TAI offset may be set
 * on one node and not on another. The namespace applies the offset of CLOCK_MONOTONIC to the raw
 * clock, which is wrong because both nodes adjust CLOCK_MONOTONIC.
 */
#define HOME_CLOCKS	(BIT(CLOCK_REALTIME_COARSE) | BIT(CLOCK_TAI) | BIT(CLOCK_MONOTONIC_RAW))

/* The clocks that must not go back, and so are read at home while that node sleeps. */
#define STEADY_CLOCKS	(BIT(CLOCK_MONOTONIC) | BIT(CLOCK_MONOTONIC_COARSE) | BIT(CLOCK_BOOTTIME))

/* The wake-up of the home node after which the offsets were set, in another unused slot. */
#define EPOCH(vc)	((vc)->offset[CLOCK_THREAD_CPUTIME_ID].sec)

/* Serializes changes to namespaces, which a guest shares with its children. */
static DEFINE_MUTEX(clocks_lock);

static struct vdso_clock *vdso_clocks(struct time_namespace *ns)
{
	return ((struct vdso_time_data *)page_address(ns->vvar_page))->clock_data;
}

static void set_home_clocks(struct time_namespace *ns, unsigned long clocks)
{
	for (int i = 0; i < CS_BASES; i++)
		smp_store_release(&OPENMOSIX_HOME_CLOCKS(&vdso_clocks(ns)[i]), clocks);
}

static void set_offset(struct time_namespace *ns, clockid_t clock, s64 ahead)
{
	struct timespec64 time = ns_to_timespec64(ahead);

	for (int i = 0; i < CS_BASES; i++)
		vdso_clocks(ns)[i].offset[clock] = (struct timens_offset){ time.tv_sec, time.tv_nsec };
}

static void set_offsets(struct time_namespace *ns, const struct openmosix_offsets *ahead)
{
	ns->offsets.monotonic = ns_to_timespec64(ahead->monotonic);
	ns->offsets.boottime = ns_to_timespec64(ahead->boottime);
	set_offset(ns, CLOCK_MONOTONIC, ahead->monotonic);
	set_offset(ns, CLOCK_MONOTONIC_COARSE, ahead->monotonic);
	set_offset(ns, CLOCK_BOOTTIME, ahead->boottime);
	set_offset(ns, CLOCK_REALTIME, ahead->realtime);
}

static bool is_valid_time(ktime_t now, s64 ahead)
{
	s64 time;

	return !check_add_overflow(now, ahead, &time) && time >= 0 && time <= KTIME_MAX / 2;
}

/* Check for offsets that /proc/PID/timens_offsets would also accept. */
static bool are_valid(const struct openmosix_offsets *ahead)
{
	return is_valid_time(ktime_get(), ahead->monotonic) &&
	       is_valid_time(ktime_get_boottime(), ahead->boottime);
}

/**
 * openmosix_set_clocks - give the current guest the clocks of its home node
 * @ahead: the offsets
 *
 * Must be called before openmosix_become_guest(), which enters the new time namespace.
 *
 * Return: 0, -ERANGE for invalid offsets, or -errno.
 */
int openmosix_set_clocks(const struct openmosix_offsets *ahead)
{
	int ret = are_valid(ahead) ? ksys_unshare(CLONE_NEWTIME) : -ERANGE;

	if (ret)
		return ret;
	set_offsets(current->nsproxy->time_ns_for_children, ahead);
	set_home_clocks(current->nsproxy->time_ns_for_children, HOME_CLOCKS);
	return 0;
}

/**
 * openmosix_realtime_ahead - get home's CLOCK_REALTIME minus this node's, for the current guest
 */
s64 openmosix_realtime_ahead(void)
{
	struct time_namespace *ns = current->nsproxy->time_ns;
	struct timens_offset *offset;

	if (ns == &init_time_ns)
		return 0;
	offset = &vdso_clocks(ns)->offset[CLOCK_REALTIME];
	return offset->sec * NSEC_PER_SEC + offset->nsec;
}

/**
 * openmosix_clock_epoch - identify the offsets of the current guest's steady clocks
 *
 * Return: a number that changes with them, or -1 while the clocks are stopped.
 */
s64 openmosix_clock_epoch(void)
{
	struct time_namespace *ns = current->nsproxy->time_ns;

	if (ns == &init_time_ns)
		return 0;
	if (openmosix_is_home_clock(vdso_clocks(ns), CLOCK_MONOTONIC))
		return -1;
	/* Pairs with set_home_clocks(). */
	smp_rmb();
	return READ_ONCE(EPOCH(vdso_clocks(ns)));
}

/* Get the namespace of a guest, or NULL if the task has exited. */
static struct time_namespace *get_guest_ns(struct task_struct *task)
{
	guard(task_lock)(task);
	if (!task->nsproxy || task->nsproxy->time_ns == &init_time_ns)
		return NULL;
	return get_time_ns(task->nsproxy->time_ns);
}

DEFINE_FREE(put_guest_ns, struct time_namespace *, if (_T) put_time_ns(_T))

/**
 * openmosix_stop_clocks - make a guest read its steady clocks at home
 * @task: a thread of the guest
 */
void openmosix_stop_clocks(struct task_struct *task)
{
	struct time_namespace *ns __free(put_guest_ns) = get_guest_ns(task);

	guard(mutex)(&clocks_lock);
	if (ns)
		set_home_clocks(ns, HOME_CLOCKS | STEADY_CLOCKS);
}

/**
 * openmosix_clocks_stopped - check whether a guest reads its steady clocks at home
 * @task: a thread of the guest
 */
bool openmosix_clocks_stopped(struct task_struct *task)
{
	struct time_namespace *ns __free(put_guest_ns) = get_guest_ns(task);

	return ns && openmosix_is_home_clock(vdso_clocks(ns), CLOCK_MONOTONIC);
}

/**
 * openmosix_restart_clocks - give a guest the clocks of a home node that has slept, or set its time
 * @task: a thread of the guest
 * @ahead: the new offsets
 * @epoch: identifies the wake-up, or is 0. The steady clocks of a namespace are set once for each.
 *
 * Return: 0, -ERANGE for invalid offsets, or -ESRCH.
 */
int openmosix_restart_clocks(struct task_struct *task, const struct openmosix_offsets *ahead,
			     u32 epoch)
{
	struct time_namespace *ns __free(put_guest_ns) = get_guest_ns(task);
	unsigned long home_clocks;

	if (!ns || !are_valid(ahead))
		return ns ? -ERANGE : -ESRCH;
	guard(mutex)(&clocks_lock);
	home_clocks = OPENMOSIX_HOME_CLOCKS(vdso_clocks(ns));
	/* An offset has two words, so the vDSO must not read it during the change. */
	set_home_clocks(ns, ULONG_MAX);
	synchronize_rcu_expedited();
	if (epoch && EPOCH(vdso_clocks(ns)) != epoch) {
		set_offsets(ns, ahead);
		EPOCH(vdso_clocks(ns)) = epoch;
	}
	set_offset(ns, CLOCK_REALTIME, ahead->realtime);
	set_home_clocks(ns, epoch ? HOME_CLOCKS : home_clocks);
	return 0;
}

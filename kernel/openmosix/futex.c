// SPDX-License-Identifier: GPL-2.0-only
/*
 * futex() across a migration: timeouts on another node's clock, restarts, and robust futexes.
 */
#include <linux/futex.h>
#include <linux/openmosix/access.h>
#include <linux/openmosix/clocks.h>
#include <linux/openmosix/cpu.h>
#include <linux/openmosix/kick.h>
#include <linux/openmosix/task.h>
#include <linux/time_namespace.h>

#include "../futex/futex.h"

static long futex_until(const u64 *args, ktime_t end)
{
	end = max(end, 0);
	return do_futex(u64_to_user_ptr(args[0]), args[1], args[2], &end, u64_to_user_ptr(args[4]),
			args[3], args[5]);
}

/*
 * Wait with a timeout on CLOCK_MONOTONIC, which stops while the home node sleeps. A relative
 * timeout begins again after such a sleep.
 */
static long futex_monotonic(const u64 *args, ktime_t time, bool is_relative)
{
	s64 epoch;
	ktime_t end;
	long ret;

	do {
		epoch = openmosix_clock_epoch();
		if (epoch < 0)
			end = ktime_get() + NSEC_PER_SEC;
		else if (is_relative)
			end = ktime_add_safe(ktime_get(), time);
		else
			end = timens_ktime_to_host(CLOCK_MONOTONIC, time);
		ret = futex_until(args, end);
	} while (ret == -ETIMEDOUT && (epoch < 0 || epoch != openmosix_clock_epoch()));
	return ret;
}

/**
 * openmosix_futex - run futex() in the current guest
 * @args: its six arguments
 * @waited: nanoseconds of a relative timeout that have already passed
 *
 * Return: the raw result, restart codes included.
 */
long openmosix_futex(const u64 *args, u64 waited)
{
	int op = args[1], cmd = op & FUTEX_CMD_MASK;
	struct timespec64 time;
	ktime_t end;

	if (!args[3] || (cmd != FUTEX_WAIT && cmd != FUTEX_WAIT_BITSET && cmd != FUTEX_LOCK_PI &&
			 cmd != FUTEX_LOCK_PI2 && cmd != FUTEX_WAIT_REQUEUE_PI))
		return openmosix_call_native(__NR_futex, args);
	if (get_timespec64(&time, u64_to_user_ptr(args[3])))
		return -EFAULT;
	if (!timespec64_valid(&time))
		return -EINVAL;

	end = timespec64_to_ktime(time);
	if (cmd == FUTEX_WAIT)
		return futex_monotonic(args, end - min_t(u64, end, waited), true);
	if (cmd != FUTEX_LOCK_PI && !(op & FUTEX_CLOCK_REALTIME))
		return futex_monotonic(args, end, false);
	if (check_sub_overflow(end, openmosix_realtime_ahead(), &end))
		end = KTIME_MAX;
	return futex_until(args, end);
}

/**
 * openmosix_restarts_futex - check whether restart_syscall() would resume a timed futex wait
 * @uaddr: the first argument register, which a restart preserves
 *
 * futex_wait_restart() is static, so this function tests the restart block instead. poll() and the
 * sleep calls, which share the union, leave other values in these two fields.
 */
bool openmosix_restarts_futex(u64 uaddr)
{
	struct restart_block *block = &current->restart_block;

	return openmosix_restarts_here() && block->futex.uaddr == u64_to_user_ptr(uaddr) &&
	       (block->futex.flags & FLAGS_HAS_TIMEOUT);
}

/**
 * openmosix_futex_waited - get the total time that an interrupted FUTEX_WAIT has waited
 * @timeout: user address of its relative timeout
 *
 * Only valid if openmosix_restarts_futex() returns true.
 *
 * Return: nanoseconds.
 */
u64 openmosix_futex_waited(u64 timeout)
{
	ktime_t end = current->restart_block.futex.time;
	struct timespec64 time;

	if (end == KTIME_MAX || get_timespec64(&time, u64_to_user_ptr(timeout)) ||
	    !timespec64_valid(&time))
		return 0;
	return max(timespec64_to_ktime(time) - max(end - ktime_get(), 0), 0);
}

/**
 * openmosix_robust_list - get the user address of the current thread's robust list, or 0
 */
u64 openmosix_robust_list(void)
{
	return (unsigned long)current->futex.robust_list;
}

/**
 * openmosix_pending_futex - get the robust futex that the current thread is locking or unlocking
 *
 * Return: the user address of the futex word, or 0.
 */
u64 openmosix_pending_futex(void)
{
	struct robust_list_head head;

	if (!current->futex.robust_list ||
	    copy_from_user(&head, current->futex.robust_list, sizeof(head)) || !head.list_op_pending)
		return 0;
	return ((unsigned long)head.list_op_pending & ~FUTEX_ROBUST_MOD_MASK) + head.futex_offset;
}

/**
 * openmosix_futex_owner_id - get the ID by which a futex names the current deputy as its owner
 */
u32 openmosix_futex_owner_id(void)
{
	return task_pid_vnr(current);
}

/**
 * openmosix_wake_futex - wake one waiter of a shared futex
 * @addr: its user address
 */
void openmosix_wake_futex(u64 addr)
{
	do_futex(u64_to_user_ptr(addr), FUTEX_WAKE, 1, NULL, NULL, 0, 0);
}

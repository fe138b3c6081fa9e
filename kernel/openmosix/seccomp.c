// SPDX-License-Identifier: GPL-2.0-only
/*
 * Evaluation of a task's seccomp filters outside the system call entry, and the chains of filters
 * that a checkpoint saves and restores. A chain is its newest filter, or NULL if it is empty.
 *
 * kernel/seccomp.c includes this file, because struct seccomp_filter is private to it.
 */
#ifdef CONFIG_OPENMOSIX

#include <linux/openmosix/checkpoint.h>
#include <linux/openmosix/seccomp.h>
#include <linux/openmosix/task.h>

static bool openmosix_is_filtered(struct task_struct *task)
{
	return test_task_syscall_work(task, SECCOMP);
}

/**
 * openmosix_seccomp_run - evaluate the filters of the current task for a 64-bit system call
 * @nr: system call number
 * @args: its six arguments
 * @ip: user address after the SYSCALL instruction
 * @log: write the audit record of an action that needs nothing else
 *
 * restart_syscall() is allowed if it continues a call, because a migration causes restarts that the
 * filter's author did not have to expect.
 *
 * Return: a SECCOMP_RET_* action with its data. The action is not carried out.
 */
u32 openmosix_seccomp_run(u32 nr, const u64 *args, u64 ip, bool log)
{
	struct seccomp_data data = {
		.nr = nr,
		.arch = SECCOMP_ARCH_NATIVE,
		.instruction_pointer = ip,
	};
	struct seccomp_filter *match = NULL;
	u32 ret, action;

	if (!openmosix_is_filtered(current))
		return SECCOMP_RET_ALLOW;
	/* Pairs with the barrier in seccomp_assign_mode(). */
	smp_rmb();
	if (current->seccomp.mode != SECCOMP_MODE_FILTER)
		return SECCOMP_RET_KILL_THREAD;
	if (nr == __NR_restart_syscall && openmosix_restarts_here())
		return SECCOMP_RET_ALLOW;
	memcpy(data.args, args, sizeof(data.args));
	ret = seccomp_run_filters(&data, &match);
	action = ret & SECCOMP_RET_ACTION_FULL;
	if (log && (action == SECCOMP_RET_ERRNO || action == SECCOMP_RET_LOG))
		seccomp_log(data.nr, 0, action, match->log);
	return ret;
}

/**
 * openmosix_seccomp_permits - check whether the filters of the current task let a call run
 *
 * The arguments are those of openmosix_seccomp_run(). Nothing is logged.
 */
bool openmosix_seccomp_permits(u32 nr, const u64 *args, u64 ip)
{
	u32 action = openmosix_seccomp_run(nr, args, ip, false) & SECCOMP_RET_ACTION_FULL;

	return action == SECCOMP_RET_ALLOW || action == SECCOMP_RET_LOG;
}

/**
 * openmosix_seccomp_allowed - get the calls that the current task may make with any arguments
 * @set: bitmap of system call numbers, filled in
 * @words: length of @set
 */
void openmosix_seccomp_allowed(u64 *set, unsigned int words)
{
	const struct seccomp_filter *filter = READ_ONCE(current->seccomp.filter);
	size_t size = words * sizeof(*set);

	memset(set, openmosix_is_filtered(current) ? 0 : 0xff, size);
	if (filter)
		memcpy(set, filter->cache.allow_native, min(size, sizeof(filter->cache.allow_native)));
}

/**
 * openmosix_seccomp_stays - check whether the seccomp state of a task prevents migration
 * @task: current, or any task if a racy snapshot is acceptable
 *
 * Strict mode also disables the time-stamp counter. A migration would cancel a call that waits for
 * a supervisor, which might then carry out the repeated call twice.
 */
bool openmosix_seccomp_stays(struct task_struct *task)
{
	const struct seccomp_filter *filter;
	unsigned long flags;
	bool stays;

	/* An exiting task releases its filters under siglock. */
	if (!openmosix_is_filtered(task) || !lock_task_sighand(task, &flags))
		return false;
	stays = task->seccomp.mode != SECCOMP_MODE_FILTER;
	for (filter = task->seccomp.filter; filter && !stays; filter = filter->prev)
		stays = READ_ONCE(filter->notif);
	unlock_task_sighand(task, &flags);
	return stays;
}

/**
 * openmosix_has_seccomp - check whether any thread of the current process runs under seccomp
 */
bool openmosix_has_seccomp(void)
{
	struct task_struct *thread;

	guard(rcu)();
	for_each_thread(current, thread) {
		if (openmosix_is_filtered(thread))
			return true;
	}
	return false;
}

/**
 * openmosix_filters_get - get a reference to the chain of a task
 */
struct seccomp_filter *openmosix_filters_get(struct task_struct *task)
{
	struct seccomp_filter *chain;
	unsigned long flags;

	if (!lock_task_sighand(task, &flags))
		return NULL;
	chain = task->seccomp.filter;
	if (chain)
		__get_seccomp_filter(chain);
	unlock_task_sighand(task, &flags);
	return chain;
}

/**
 * openmosix_filters_put - drop the result of openmosix_filters_get()
 */
void openmosix_filters_put(struct seccomp_filter *chain)
{
	__put_seccomp_filter(chain);
}

/**
 * openmosix_filter_describe - describe the newest filter of a chain that is not empty
 *
 * Return: the rest of the chain. It and the program live as long as @chain.
 */
struct seccomp_filter *openmosix_filter_describe(struct seccomp_filter *chain,
						 struct openmosix_filter *out)
{
	/* An architecture with SECCOMP_ARCH_NATIVE always keeps the original. */
	const struct sock_fprog_kern *program = chain->prog->orig_prog;

	*out = (struct openmosix_filter){
		.id = openmosix_object_id(chain),
		.program = (const u8 *)program->filter,
		.size = bpf_classic_proglen(program),
		.flags = chain->log ? SECCOMP_FILTER_FLAG_LOG : 0,
	};
	return chain->prev;
}

/**
 * openmosix_filters_permit - check whether a chain lets a 64-bit system call run
 * @args: its six arguments, or NULL to require that the chain allows any
 */
bool openmosix_filters_permit(struct seccomp_filter *chain, u32 nr, const u64 *args)
{
	struct seccomp_data data = { .nr = nr, .arch = SECCOMP_ARCH_NATIVE };

	if (!args)
		return !chain || seccomp_cache_check_allow(chain, &data);
	memcpy(data.args, args, sizeof(data.args));
	for (; chain; chain = chain->prev) {
		u32 action = bpf_prog_run_pin_on_cpu(chain->prog, &data) & SECCOMP_RET_ACTION_FULL;

		if (action != SECCOMP_RET_ALLOW && action != SECCOMP_RET_LOG)
			return false;
	}
	return true;
}

/**
 * openmosix_filters_include_own - check whether a chain restricts at least like the current task
 *
 * Return: true if the chain continues that of the task, which is not in strict mode.
 */
bool openmosix_filters_include_own(struct seccomp_filter *chain)
{
	return current->seccomp.mode != SECCOMP_MODE_STRICT &&
	       is_ancestor(READ_ONCE(current->seccomp.filter), chain);
}

/**
 * openmosix_filters_enter - give the current task a chain that continues its own
 *
 * The caller checks that the task may restrict itself. The task gets no mitigation of speculation:
 * that is a stay reason, so a saved thread had none.
 *
 * Return: 0, -EPERM if the chain lacks a filter of the task or adds one with a supervisor, or
 * -ESRCH if no task has the chain any more.
 */
int openmosix_filters_enter(struct seccomp_filter *chain)
{
	struct seccomp_filter *own;
	int added = 0;

	guard(spinlock_irq)(&current->sighand->siglock);
	own = current->seccomp.filter;
	if (!openmosix_filters_include_own(chain))
		return -EPERM;
	for (const struct seccomp_filter *filter = chain; filter != own; filter = filter->prev) {
		if (READ_ONCE(filter->notif))
			return -EPERM;
		added++;
	}
	if (!added)
		return 0;
	if (!refcount_inc_not_zero(&chain->users))
		return -ESRCH;
	__get_seccomp_filter(chain);
	/* Publish the chain as seccomp_sync_threads() does. It keeps the old one alive. */
	smp_store_release(&current->seccomp.filter, chain);
	__seccomp_filter_release(own);
	atomic_add(added, &current->seccomp.filter_count);
	seccomp_assign_mode(current, SECCOMP_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW);
	return 0;
}

#endif /* CONFIG_OPENMOSIX */

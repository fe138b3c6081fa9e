// SPDX-License-Identifier: GPL-2.0-only
/*
 * Task state that a checkpoint needs in addition to the image of a migration. The policy is in
 * openmosix/checkpoint/.
 *
 * The functions that set state act on the current task and accept any input: they allow nothing
 * that the task could not achieve with system calls, other than a larger CPU time.
 */
#include <linux/cred.h>
#include <linux/hrtimer.h>
#include <linux/once.h>
#include <linux/openmosix/checkpoint.h>
#include <linux/openmosix/cpu.h>
#include <linux/openmosix/kick.h>
#include <linux/openmosix/usage.h>
#include <linux/ptrace.h>
#include <linux/sched/cputime.h>
#include <linux/security.h>
#include <linux/siphash.h>
#include <linux/time_namespace.h>

/* ---- restart blocks ---- */

typedef long (*restart_fn)(struct restart_block *block);

/*
 * Get the function with which the kernel continues a sleep or a poll. Both functions are static,
 * so start such a call in a task that is already interrupted, and look at its restart block.
 */
static restart_fn find_restart_fn(enum openmosix_restart_kind kind)
{
	static const u64 endless_poll[6] = { 0, 0, -1 };
	static restart_fn known[OPENMOSIX_RESTART_OTHER];
	struct restart_block own = current->restart_block;
	long ret;

	if (READ_ONCE(known[kind]))
		return READ_ONCE(known[kind]);

	set_notify_signal(current);
	current->restart_block.nanosleep.type = TT_NONE;
	if (kind == OPENMOSIX_RESTART_SLEEP)
		ret = hrtimer_nanosleep(KTIME_MAX, HRTIMER_MODE_REL, CLOCK_MONOTONIC);
	else
		ret = openmosix_call_native(__NR_poll, endless_poll);
	if (ret == -ERESTART_RESTARTBLOCK)
		WRITE_ONCE(known[kind], current->restart_block.fn);
	current->restart_block = own;
	openmosix_forget_kick();
	return READ_ONCE(known[kind]);
}

/* Relative sleeps on CLOCK_REALTIME use CLOCK_MONOTONIC. */
static bool read_sleep_clock(u32 clock, ktime_t *now)
{
	switch (clock) {
	case CLOCK_MONOTONIC:
		*now = ktime_get();
		return true;
	case CLOCK_BOOTTIME:
		*now = ktime_get_boottime();
		return true;
	case CLOCK_TAI:
		*now = ktime_get_clocktai();
		return true;
	default:
		return false;
	}
}

static void get_restart(const struct restart_block *block, struct openmosix_restart *out)
{
	ktime_t now;

	if (!block->fn || block->fn == do_no_restart_syscall)
		return;

	out->kind = OPENMOSIX_RESTART_OTHER;
	if (block->fn == find_restart_fn(OPENMOSIX_RESTART_SLEEP)) {
		if (block->nanosleep.type == TT_COMPAT ||
		    !read_sleep_clock(block->nanosleep.clockid, &now))
			return;
		out->kind = OPENMOSIX_RESTART_SLEEP;
		out->number = block->nanosleep.clockid;
		if (block->nanosleep.type == TT_NATIVE)
			out->addr = (unsigned long)block->nanosleep.rmtp;
		out->left_ns = max(block->nanosleep.expires - now, 0);
	} else if (block->fn == find_restart_fn(OPENMOSIX_RESTART_POLL)) {
		out->kind = OPENMOSIX_RESTART_POLL;
		out->number = block->poll.nfds;
		out->addr = (unsigned long)block->poll.ufds;
		out->left_ns = -1;
		if (block->poll.has_timeout)
			out->left_ns = max(timespec64_to_ktime(block->poll.end_time) - ktime_get(), 0);
	}
}

static int set_restart(const struct openmosix_restart *in)
{
	struct restart_block *block = &current->restart_block;
	restart_fn fn;
	ktime_t now;

	block->fn = do_no_restart_syscall;
	if (in->kind == OPENMOSIX_RESTART_NONE)
		return 0;
	if (in->kind != OPENMOSIX_RESTART_SLEEP && in->kind != OPENMOSIX_RESTART_POLL)
		return -EINVAL;
	fn = find_restart_fn(in->kind);
	if (!fn)
		return -EOPNOTSUPP;

	if (in->kind == OPENMOSIX_RESTART_SLEEP) {
		if (in->left_ns < 0 || !read_sleep_clock(in->number, &now))
			return -EINVAL;
		block->nanosleep.clockid = in->number;
		block->nanosleep.type = in->addr ? TT_NATIVE : TT_NONE;
		block->nanosleep.rmtp = u64_to_user_ptr(in->addr);
		block->nanosleep.expires = ktime_add_safe(now, in->left_ns);
	} else {
		block->poll.ufds = u64_to_user_ptr(in->addr);
		block->poll.nfds = in->number;
		block->poll.has_timeout = in->left_ns >= 0;
		block->poll.end_time = ktime_to_timespec64(ktime_add_safe(ktime_get(),
									  max(in->left_ns, 0)));
	}
	set_restart_fn(block, fn);
	return 0;
}

/* ---- threads ---- */

/**
 * openmosix_home_state_get - read the state of a thread that a migration leaves at home
 * @thread: the current task, or a stopped thread of its process
 * @out: filled in
 */
void openmosix_home_state_get(struct task_struct *thread, struct openmosix_home_state *out)
{
	*out = (struct openmosix_home_state){
		.cpu_ns = task_sched_runtime(thread),
		.timer_slack_ns = READ_ONCE(thread->timer_slack_ns),
		.parent_death_signal = READ_ONCE(thread->pdeath_signal),
	};
	get_restart(&thread->restart_block, &out->restart);
}

/**
 * openmosix_home_state_set - install the result of openmosix_home_state_get() in the current task
 *
 * Return: 0, or -errno if a value is invalid.
 */
int openmosix_home_state_set(const struct openmosix_home_state *in)
{
	if (!valid_signal(in->parent_death_signal))
		return -EINVAL;
	current->pdeath_signal = in->parent_death_signal;
	if (in->timer_slack_ns && !rt_or_dl_task_policy(current))
		current->timer_slack_ns = in->timer_slack_ns;
	openmosix_inherit_cpu_time(in->cpu_ns);
	return set_restart(&in->restart);
}

/**
 * openmosix_huge_is_disabled - check whether the current process has disabled huge pages
 */
bool openmosix_huge_is_disabled(void)
{
	return mm_flags_test(MMF_DISABLE_THP_COMPLETELY, current->mm);
}

/**
 * openmosix_time_offsets - get the offsets of the current task's time namespace, in nanoseconds
 */
void openmosix_time_offsets(s64 *monotonic, s64 *boottime)
{
	const struct timens_offsets *offsets = &current->nsproxy->time_ns->offsets;

	*monotonic = timespec64_to_ns(&offsets->monotonic);
	*boottime = timespec64_to_ns(&offsets->boottime);
}

/* ---- sandboxes ---- */

/**
 * openmosix_object_id - get a number that identifies a kernel object, but hides its address
 */
u64 openmosix_object_id(const void *object)
{
	static siphash_key_t key;

	get_random_sleepable_once(&key, sizeof(key));
	return siphash_1u64((unsigned long)object, &key);
}

/**
 * openmosix_act_as - override the credentials of the current task
 *
 * Return: the previous ones, with which a second call reverts the first.
 */
const struct cred *openmosix_act_as(const struct cred *cred)
{
	return override_creds(cred);
}

/**
 * openmosix_find_inspectable - find a task that the credentials @tool may inspect
 * @id: its id in the current task's pid namespace
 *
 * Return: a reference, or NULL.
 */
struct task_struct *openmosix_find_inspectable(u32 id, const struct cred *tool)
{
	struct task_struct *task __free(put_task) = find_get_task_by_vpid(id);
	bool may_inspect = false;

	scoped_with_creds(tool)
		may_inspect = task && ptrace_may_access(task, PTRACE_MODE_READ_REALCREDS);
	return may_inspect ? no_free_ptr(task) : NULL;
}

/**
 * openmosix_has_no_new_privs - check whether PR_SET_NO_NEW_PRIVS is in effect for a task
 */
bool openmosix_has_no_new_privs(struct task_struct *task)
{
	return task_no_new_privs(task);
}

/**
 * openmosix_set_no_new_privs - do the work of PR_SET_NO_NEW_PRIVS
 */
void openmosix_set_no_new_privs(void)
{
	task_set_no_new_privs(current);
}

/**
 * openmosix_may_restrict - check whether @tool may put the current task into a sandbox
 *
 * A sandbox could mislead a set-user-ID program. This is the rule of seccomp and Landlock, but with
 * the capability of the tool: a loaded process has already dropped its own.
 */
bool openmosix_may_restrict(const struct cred *tool)
{
	return task_no_new_privs(current) ||
	       !security_capable(tool, current_user_ns(), CAP_SYS_ADMIN, CAP_OPT_NOAUDIT);
}

/* ---- pending signals ---- */

static_assert(sizeof(struct kernel_siginfo) == 48);

/**
 * openmosix_queued_signals - copy the pending signals of a thread or of its process
 * @thread: any task
 * @shared: copy the signals of the process
 * @infos: room for @capacity instances of struct kernel_siginfo
 * @capacity: may be 0
 *
 * Return: the number of signals, which exceeds @capacity if @infos is too small.
 */
u32 openmosix_queued_signals(struct task_struct *thread, bool shared, void *infos, u32 capacity)
{
	struct kernel_siginfo info;
	struct sigpending *pending;
	struct sigqueue *queued;
	unsigned long flags;
	sigset_t without_info;
	u32 nr = 0;

	if (!lock_task_sighand(thread, &flags))
		return 0;
	pending = shared ? &thread->signal->shared_pending : &thread->pending;
	without_info = pending->signal;
	list_for_each_entry(queued, &pending->list, list) {
		sigdelset(&without_info, queued->info.si_signo);
		if (nr < capacity)
			memcpy(infos + nr * sizeof(info), &queued->info, sizeof(info));
		nr++;
	}
	unlock_task_sighand(thread, &flags);

	/* collect_signal() reports these signals in the same way. */
	for (int sig = 1; sig <= _NSIG; sig++) {
		if (!sigismember(&without_info, sig))
			continue;
		clear_siginfo(&info);
		info.si_signo = sig;
		info.si_code = SI_USER;
		if (nr < capacity)
			memcpy(infos + nr * sizeof(info), &info, sizeof(info));
		nr++;
	}
	return nr;
}

/**
 * openmosix_queue_signal - queue a signal for the current thread or for its process
 * @raw: a struct kernel_siginfo, which need not be aligned
 * @shared: queue the signal for the process
 *
 * Like rt_sigqueueinfo(), this function lets a task send itself any siginfo.
 *
 * Return: 0 or -errno.
 */
int openmosix_queue_signal(const void *raw, bool shared)
{
	struct kernel_siginfo info;

	memcpy(&info, raw, sizeof(info));
	if (info.si_signo < 1 || !valid_signal(info.si_signo))
		return -EINVAL;
	return do_send_sig_info(info.si_signo, &info, current, shared ? PIDTYPE_TGID : PIDTYPE_PID);
}

/* ---- subscriptions ---- */

/* Slow path of openmosix_divert_signal(). Only kill() and its equivalents request checkpoints. */
bool __openmosix_divert_signal(int sig, const struct kernel_siginfo *info, struct task_struct *task)
{
	if (!sig || info == SEND_SIG_PRIV || (info != SEND_SIG_NOINFO && info->si_code != SI_USER))
		return false;
	/* The parent death signal has no siginfo either, and is sent with interrupts disabled. */
	if (!in_task() || irqs_disabled() || (current->flags & (PF_EXITING | PF_KTHREAD)))
		return false;
	return openmosix_divert_kill(sig, task);
}

/**
 * openmosix_has_same_owner - check whether @other runs as root or with all user ids of @task
 */
bool openmosix_has_same_owner(struct task_struct *task, struct task_struct *other)
{
	const struct cred *cred;
	kuid_t uid;

	guard(rcu)();
	uid = __task_cred(other)->euid;
	cred = __task_cred(task);
	return uid_eq(uid, GLOBAL_ROOT_UID) ||
	       (uid_eq(uid, cred->uid) && uid_eq(uid, cred->euid) && uid_eq(uid, cred->suid));
}

/**
 * openmosix_descends_from - check whether the process of @ancestor is an ancestor of @task
 */
bool openmosix_descends_from(struct task_struct *task, struct task_struct *ancestor)
{
	guard(rcu)();
	while (pid_alive(task) && task->pid) {
		task = rcu_dereference(task->real_parent);
		if (same_thread_group(task, ancestor))
			return true;
	}
	return false;
}

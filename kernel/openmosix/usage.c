// SPDX-License-Identifier: GPL-2.0-only
/*
 * Process scanning, and resource usage of local processes and guests. The policy is in openmosix/.
 */
#include <linux/cred.h>
#include <linux/fdtable.h>
#include <linux/major.h>
#include <linux/mm.h>
#include <linux/once.h>
#include <linux/openmosix/private_file.h>
#include <linux/openmosix/usage.h>
#include <linux/pipe_fs_i.h>
#include <linux/posix-timers.h>
#include <linux/sched/clock.h>
#include <linux/sched/cputime.h>
#include <linux/sched/mm.h>
#include <linux/sched/signal.h>
#include <linux/siphash.h>

/* Fewer reads do not affect a decision. Only so many descriptors are examined for their source. */
#define FEW_READS		64
#define EXAMINED_DESCRIPTORS	64

#define NULL_DEVICE		MKDEV(MEM_MAJOR, 3)

/* ---- local processes ---- */

/* Check for a real, effective or saved uid of root, or any capability in init_user_ns. */
static bool is_privileged(struct task_struct *task)
{
	const struct cred *cred;

	guard(rcu)();
	cred = __task_cred(task);
	return uid_eq(cred->euid, GLOBAL_ROOT_UID) || uid_eq(cred->uid, GLOBAL_ROOT_UID) ||
	       uid_eq(cred->suid, GLOBAL_ROOT_UID) ||
	       (cred->user_ns == &init_user_ns && !cap_isclear(cred->cap_permitted));
}

/* Bytes of memory that a process needs on any node. File pages are excluded. */
static u64 needed_bytes(struct mm_struct *mm)
{
	return (u64)(get_mm_counter(mm, MM_ANONPAGES) + get_mm_counter(mm, MM_SHMEMPAGES) +
		     get_mm_counter(mm, MM_SWAPENTS)) << PAGE_SHIFT;
}

static void add_io(const struct task_io_accounting *io, struct openmosix_usage *out)
{
#ifdef CONFIG_TASK_XACCT
	out->calls[READ] += io->syscr;
	out->calls[WRITE] += io->syscw;
	out->bytes[READ] += io->rchar;
	out->bytes[WRITE] += io->wchar;
#endif
}

/* Add the usage of the other threads of the process, and the I/O of those that have exited. */
static void add_other_threads(struct task_struct *task, struct openmosix_usage *out)
{
	struct signal_struct *signal = task->signal;
	struct task_struct *thread;

	guard(rcu)();
	for_each_thread(task, thread) {
		if (thread == task)
			continue;
		out->cpu_ns += READ_ONCE(thread->se.sum_exec_runtime);
		out->user_ns += READ_ONCE(thread->utime);
		out->running += task_is_running(thread);
		add_io(&thread->ioac, out);
	}
	add_io(&signal->ioac, out);
}

/**
 * openmosix_running_threads - count the runnable threads of a process
 */
u32 openmosix_running_threads(struct task_struct *task)
{
	struct task_struct *thread;
	u32 count = 0;

	guard(rcu)();
	for_each_thread(task, thread)
		count += task_is_running(thread);
	return count;
}

/**
 * openmosix_memory_users - count the threads of a process that still use its address space
 * @task: any thread of the process
 *
 * An exiting thread writes to user memory until it releases the mm. io_uring workers are excluded:
 * they are not threads of the program, and can outlive their ring by seconds.
 */
u32 openmosix_memory_users(struct task_struct *task)
{
	struct task_struct *thread;
	u32 count = 0;

	guard(rcu)();
	for_each_thread(task, thread)
		count += READ_ONCE(thread->mm) && !(READ_ONCE(thread->flags) & PF_USER_WORKER);
	return count;
}

/*
 * Return 1 if a guest would forward reads of @file, 0 if not, and -1 to end the search. Most
 * programs inherit a standard input that they never read, so terminals, sockets among the standard
 * descriptors, and pipes from which nothing has been read do not count.
 */
static int is_read_at_home(const void *unused, struct file *file, unsigned int fd)
{
	struct inode *inode = file_inode(file);
	struct pipe_inode_info *pipe = get_pipe_info(file, false);

	if (fd >= EXAMINED_DESCRIPTORS)
		return -1;
	if (!(file->f_mode & FMODE_READ))
		return 0;
	if (pipe)
		return data_race(pipe->tail) != 0;
	if (S_ISREG(inode->i_mode))
		return file->f_mode & FMODE_WRITE && !openmosix_may_be_private(file);
	if (S_ISCHR(inode->i_mode))
		return imajor(inode) == MEM_MAJOR && inode->i_rdev != NULL_DEVICE;
	return S_ISBLK(inode->i_mode) || (S_ISSOCK(inode->i_mode) && fd > 2);
}

/* Return the time for which a task has waited for a CPU, including its current wait. */
static u64 queued_ns(struct task_struct *task)
{
	u64 ended = READ_ONCE(task->sched_info.run_delay);
	u64 since = READ_ONCE(task->sched_info.last_queued);

	if (!since || !task_is_running(task) || READ_ONCE(task->on_cpu))
		return ended;
	return ended + max_t(s64, cpu_clock(task_cpu(task)) - since, 0);
}

/* The caller holds the task's lock. A child that has not called exec is a program of its own. */
static u64 program_id(struct task_struct *task)
{
	static siphash_aligned_key_t key;
	struct file *exe;

	if (!task->mm || task->flags & PF_KTHREAD || test_task_syscall_work(task, OPENMOSIX))
		return 0;
	get_random_once(&key, sizeof(key));
	guard(rcu)();
	/* The file may be reused meanwhile, but only the address of its inode is read. */
	exe = rcu_dereference(task->mm->exe_file);
	if (!exe)
		return 0;
	return siphash_4u64((unsigned long)READ_ONCE(exe->f_inode), __kuid_val(task_uid(task)),
			    task->flags & PF_FORKNOEXEC,
			    siphash(task->comm, strnlen(task->comm, TASK_COMM_LEN), &key), &key) ?: 1;
}

/**
 * openmosix_sample - sample the resource usage of a process
 * @task: any thread of the process
 * @out: filled in; no reference is taken on @out->task
 *
 * Context: process context; does not sleep. The values are a racy snapshot.
 */
void openmosix_sample(struct task_struct *task, struct openmosix_usage *out)
{
	struct task_struct *leader;

	guard(rcu)();
	/* The leader has the start time and the oMFS traffic of the process, even after its exit. */
	leader = pid_alive(task) ? READ_ONCE(task->group_leader) : task;
	*out = (struct openmosix_usage) {
		.task = task,
		.cpu_ns = READ_ONCE(task->se.sum_exec_runtime),
		.user_ns = READ_ONCE(task->utime),
		.queued_ns = U64_MAX,
		.data_bytes = READ_ONCE(leader->openmosix_data[OPENMOSIX_DATA_BYTES]),
		.data_node = READ_ONCE(leader->openmosix_data[OPENMOSIX_DATA_NODE]),
		.reaped = READ_ONCE(task->signal->cmin_flt),
		.age_ns = ktime_get_ns() - leader->start_time,
		.running = task_is_running(task),
		.privileged = is_privileged(task),
		.bound = READ_ONCE(task->user_cpus_ptr) &&
			 READ_ONCE(task->nr_cpus_allowed) < num_online_cpus(),
	};
	/* The time of threads that have exited. */
	out->cpu_ns += READ_ONCE(task->signal->sum_sched_runtime);
	out->user_ns += READ_ONCE(task->signal->utime);
	add_io(&task->ioac, out);
	if (!thread_group_empty(task))
		add_other_threads(task, out);
	else if (!READ_ONCE(task->signal->sum_sched_runtime))
		out->queued_ns = queued_ns(task);
	task_lock(task);
	if (out->calls[READ] >= FEW_READS)
		out->reads_at_home = iterate_fd(task->files, 0, is_read_at_home, NULL) > 0;
	if (task->mm) {
		out->resident = needed_bytes(task->mm);
		out->peak = (u64)get_mm_hiwater_rss(task->mm) << PAGE_SHIFT;
		if (thread_group_empty(task)) {
			out->writes_files = mm_flags_test(MMF_OPENMOSIX_WRITES, task->mm);
			out->updates_files = mm_flags_test(MMF_OPENMOSIX_UPDATES, task->mm);
		}
	}
	out->program = program_id(task);
	task_unlock(task);
}

/* Check whether a process has used @cpu_ns, and is runnable or has run for 1 % of its life. */
static bool is_active(struct task_struct *task, u64 cpu_ns, u64 now)
{
	struct task_struct *thread;
	u64 sum = READ_ONCE(task->signal->sum_sched_runtime);
	bool is_runnable = false;

	/* The caller holds the RCU read lock. */
	for_each_thread(task, thread) {
		sum += READ_ONCE(thread->se.sum_exec_runtime);
		is_runnable |= task_is_running(thread);
	}
	return sum >= cpu_ns && (is_runnable || sum >= (now - task->start_time) / 100);
}

/* Select processes that exceed a CPU or memory threshold, or that have openMosix state. */
static bool is_candidate(struct task_struct *task, u64 cpu_ns, u64 resident, u64 now)
{
	struct mm_struct *mm;
	bool large;

	if (task->flags & (PF_KTHREAD | PF_EXITING) || test_task_syscall_work(task, OPENMOSIX))
		return false;
	if (READ_ONCE(task->openmosix))
		return true;
	if (is_active(task, cpu_ns, now))
		return true;
	if (!resident)
		return false;
	task_lock(task);
	mm = task->mm;
	large = mm && needed_bytes(mm) >= resident;
	task_unlock(task);
	return large;
}

/* Return the leader, or a live thread if the leader has exited. The caller's RCU lock keeps it. */
static struct task_struct *representative(struct task_struct *leader)
{
	struct task_struct *thread;

	if (!(READ_ONCE(leader->flags) & PF_EXITING))
		return leader;
	thread = openmosix_live_thread(leader);
	if (!thread)
		return leader;
	put_task_struct(thread);
	return thread;
}

/**
 * openmosix_walk - find the local processes that are candidates for migration
 * @out: array of samples; each holds a reference on its task
 * @capacity: capacity of @out
 * @cpu_ns: select active processes that have used at least this much CPU time
 * @resident: if not 0, also select processes with at least this many bytes of memory
 *
 * Processes that have openMosix state are selected regardless of usage. Guests are skipped, because
 * their home nodes sample them.
 *
 * Return: the number of candidates, which exceeds @capacity if @out is too small.
 */
unsigned long openmosix_walk(struct openmosix_usage *out, unsigned long capacity, u64 cpu_ns,
			     u64 resident)
{
	struct task_struct *leader;
	u64 now = ktime_get_ns();
	unsigned long nr = 0;

	guard(rcu)();
	for_each_process(leader) {
		struct task_struct *task = representative(leader);

		if (!is_candidate(task, cpu_ns, resident, now))
			continue;
		if (nr < capacity) {
			get_task_struct(task);
			openmosix_sample(task, &out[nr]);
		}
		nr++;
	}
	return nr;
}

/**
 * openmosix_process_cpu_ns - get the current process's CPU time, as clock_gettime() reports it
 */
u64 openmosix_process_cpu_ns(void)
{
	struct task_cputime sum;

	thread_group_cputime(current, &sum);
	return sum.sum_exec_runtime;
}

/**
 * openmosix_live_thread - get the live thread that represents a process
 * @task: any thread of the process, even one that has exited
 *
 * This is normally the leader. The leader can exit before the other threads, or be replaced by a
 * thread that calls execve().
 *
 * Return: the thread, with a reference, or NULL if the process is exiting.
 */
struct task_struct *openmosix_live_thread(struct task_struct *task)
{
	struct task_struct *thread;

	guard(rcu)();
	if (READ_ONCE(task->signal->flags) & SIGNAL_GROUP_EXIT)
		return NULL;
	thread = READ_ONCE(task->signal->group_exec_task);
	if (thread && !(READ_ONCE(thread->flags) & PF_EXITING))
		return get_task_struct(thread);
	for_each_thread(task, thread) {
		if (!(READ_ONCE(thread->flags) & (PF_EXITING | PF_USER_WORKER)))
			return get_task_struct(thread);
	}
	return NULL;
}

/* Exiting threads and kernel-side user workers need no openMosix state. */
static bool is_unknown(const struct task_struct *thread)
{
	return !READ_ONCE(thread->openmosix) &&
	       !(READ_ONCE(thread->flags) & (PF_EXITING | PF_USER_WORKER));
}

/**
 * openmosix_unknown_thread - find a thread of a process that has no openMosix state yet
 * @task: any thread of the process, even one that has exited; the search starts here
 *
 * Return: the thread, with a reference, or NULL if every live thread has state.
 */
struct task_struct *openmosix_unknown_thread(struct task_struct *task)
{
	struct task_struct *thread;

	guard(rcu)();
	/* The list pointers are valid only while the task is still on the thread list. */
	for (thread = pid_alive(task) ? task : NULL; thread; thread = __next_thread(thread)) {
		if (is_unknown(thread))
			return get_task_struct(thread);
	}
	for_each_thread(task, thread) {
		if (is_unknown(thread))
			return get_task_struct(thread);
	}
	return NULL;
}

#ifdef CONFIG_OPENMOSIX_FAULT_INJECTION
/**
 * openmosix_next_process - find the next process of a session
 * @session: the session's id
 * @pid: consider only processes with a greater pid
 *
 * Return: the process with the lowest such pid, with a reference, or NULL.
 */
struct task_struct *openmosix_next_process(pid_t session, pid_t pid)
{
	struct pid *next;

	guard(rcu)();
	while ((next = find_ge_pid(pid + 1, &init_pid_ns))) {
		struct task_struct *task = pid_task(next, PIDTYPE_TGID);

		if (task && task_session_nr_ns(task, &init_pid_ns) == session)
			return get_task_struct(task);
		pid = pid_nr(next);
	}
	return NULL;
}
#endif

/* ---- guest usage ---- */

/* Return the CPU time until the first of @timers expires, given the time used so far. */
static u64 time_to_expiry(const struct posix_cputimers *timers, u64 utime, u64 stime, u64 runtime)
{
	const u64 used[CPUCLOCK_MAX] = {
		[CPUCLOCK_PROF] = utime + stime,
		[CPUCLOCK_VIRT] = utime,
		[CPUCLOCK_SCHED] = runtime,
	};
	u64 left = U64_MAX;

	for (int clock = 0; clock < CPUCLOCK_MAX; clock++) {
		u64 next = READ_ONCE(timers->bases[clock].nextevt);

		if (next != U64_MAX)
			left = min(left, next > used[clock] ? next - used[clock] : 0);
	}
	return left;
}

/**
 * openmosix_cpu_time_left - get the time until the current process's next CPU timer or limit
 *
 * Return: nanoseconds of CPU time; U64_MAX if there is none.
 */
u64 openmosix_cpu_time_left(void)
{
	struct signal_struct *process = current->signal;
	struct task_cputime_atomic *sum = &process->cputimer.cputime_atomic;
	u64 utime, stime, left;

	task_cputime(current, &utime, &stime);
	left = time_to_expiry(&current->posix_cputimers, utime, stime,
			      current->se.sum_exec_runtime);
	if (!READ_ONCE(process->posix_cputimers.timers_active))
		return left;
	return min(left, time_to_expiry(&process->posix_cputimers, atomic64_read(&sum->utime),
					atomic64_read(&sum->stime),
					atomic64_read(&sum->sum_exec_runtime)));
}

/**
 * openmosix_update_max_rss - record the peak RSS that the current process reached as a guest
 * @bytes: peak reported by the guest's node
 *
 * getrusage() and wait4() report this value. The remote figure is not trusted, and is capped at the
 * peak size of the address space.
 */
void openmosix_update_max_rss(u64 bytes)
{
	struct mm_struct *mm = current->mm;
	unsigned long pages;

	if (!mm)
		return;
	pages = min(bytes >> PAGE_SHIFT, get_mm_hiwater_vm(mm));
	if (pages > READ_ONCE(mm->hiwater_rss))
		WRITE_ONCE(mm->hiwater_rss, pages);
}

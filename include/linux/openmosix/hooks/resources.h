/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The hooks by which a process sees the CPUs and the memory of the nodes that it may run on, and
 * not only those of its home node. The slow paths are in openmosix/hooks.rs.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_RESOURCES_H
#define _LINUX_OPENMOSIX_HOOKS_RESOURCES_H

#include <linux/rseq_types.h>
#include <linux/sched/signal.h>

struct sysinfo;

#ifdef CONFIG_OPENMOSIX

bool __openmosix_may_commit(u64 pages);
u32 openmosix_job_cpus(void);
u64 openmosix_job_memory(void);
int openmosix_job_affinity(struct task_struct *task, u32 len, u64 mask, bool is_set);

/* kernel/openmosix/cpus.c */
int __openmosix_affinity(pid_t pid, unsigned int len, void __user *mask, bool is_set);
ssize_t __openmosix_emit_cpus(char *buf, const struct cpumask *cpus);

/* mm/openmosix/room.c */
void __openmosix_sysinfo(struct sysinfo *info);

/* Check whether the current task has openMosix state. */
static __always_inline bool openmosix_has_state(void)
{
	return static_branch_unlikely(&openmosix_active) && current->openmosix;
}

/**
 * openmosix_may_commit - check whether a mapping that exceeds this node fits on another one
 * @pages: the size of the mapping
 *
 * Context: process context; mmap_lock may be held.
 */
static __always_inline bool openmosix_may_commit(long pages)
{
	return openmosix_has_state() && __openmosix_may_commit(pages);
}

/**
 * openmosix_affinity - run sched_getaffinity() or sched_setaffinity() on the CPUs of a job
 * @pid: the first argument of the call
 * @len: the second argument
 * @mask: the third argument
 * @is_set: the call is sched_setaffinity()
 * @result: set to the result of the call
 *
 * Context: process context, may sleep, no locks held.
 * Return: false if the call refers to the CPUs of this node.
 */
static __always_inline bool openmosix_affinity(pid_t pid, unsigned int len, void __user *mask,
					       bool is_set, int *result)
{
	if (!openmosix_has_state())
		return false;
	*result = __openmosix_affinity(pid, len, mask, is_set);
	return *result != -ENOSYS;
}

/* Evaluates @emit, which lists @cpus in @buf, unless the current task's job has more CPUs. */
#define openmosix_emit_cpus(buf, cpus, emit) \
	((openmosix_has_state() ? __openmosix_emit_cpus(buf, cpus) : 0) ?: (emit))

/**
 * openmosix_sysinfo - report the memory of the current task's job, if that exceeds this node's
 * @info: filled in by si_meminfo()
 *
 * Context: process context.
 */
static __always_inline void openmosix_sysinfo(struct sysinfo *info)
{
	if (openmosix_has_state())
		__openmosix_sysinfo(info);
}

/**
 * openmosix_fold_ids - keep the rseq IDs of a guest within the bounds that its program knows
 * @task: current
 * @ids: the IDs, whose CPU is that of openmosix_cpu()
 *
 * The CPU number is unique among the running threads, so it also serves as the concurrency ID.
 *
 * Context: any.
 */
static __always_inline void openmosix_fold_ids(struct task_struct *task, struct rseq_ids *ids)
{
#ifdef CONFIG_RSEQ
	if (likely(!(task_thread_info(task)->syscall_work & SYSCALL_WORK_OPENMOSIX)))
		return;
	ids->node_id = 0;
	if (task->openmosix_cpus)
		ids->mm_cid = task->signal->nr_threads > 1 ? ids->cpu_id : 0;
#endif
}

#else /* !CONFIG_OPENMOSIX */

/* Macros, because taking the address of a variable changes the object code of the caller. */
#define openmosix_may_commit(pages)				false
#define openmosix_affinity(pid, len, mask, is_set, result)	false
#define openmosix_emit_cpus(buf, cpus, emit)			(emit)
#define openmosix_sysinfo(info)					do { } while (0)
#define openmosix_fold_ids(task, ids)				do { } while (0)

#endif /* CONFIG_OPENMOSIX */
#endif /* _LINUX_OPENMOSIX_HOOKS_RESOURCES_H */

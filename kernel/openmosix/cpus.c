// SPDX-License-Identifier: GPL-2.0-only
/*
 * The CPUs that a program sees, and those on which its guest runs. The policy is in openmosix/.
 */
#include <linux/cpuset.h>
#include <linux/openmosix/hooks/resources.h>
#include <linux/openmosix/room.h>
#include <linux/rseq.h>
#include <linux/sched/task.h>
#include <linux/sysfs.h>

/**
 * openmosix_cpus - get the number of CPUs that programs see on this node
 */
u32 openmosix_cpus(void)
{
	return num_present_cpus();
}

/**
 * openmosix_cpu_ids - get the bound of this node's CPU numbers
 */
u32 openmosix_cpu_ids(void)
{
	return nr_cpu_ids;
}

/**
 * openmosix_set_cpus - limit the CPU numbers that are reported to the current guest
 * @cpus: the number of CPUs that its program knows of
 */
void openmosix_set_cpus(u32 cpus)
{
	cpumask_var_t mask;

	current->openmosix_cpus = cpus < nr_cpu_ids ? cpus : 0;
	/* A child must not inherit the affinity that openmosix_confine() set. */
	if (!current->openmosix_cpus || !thread_group_empty(current) ||
	    !alloc_cpumask_var(&mask, GFP_KERNEL))
		return;
	cpuset_cpus_allowed(current, mask);
	set_cpus_allowed_ptr(current, mask);
	free_cpumask_var(mask);
}

/**
 * openmosix_allowed_cpus - list the CPUs of a task's cpuset
 * @task: any task
 * @cpus: filled in, in ascending order
 * @capacity: capacity of @cpus
 *
 * Return: the number of CPUs in @cpus; 0 without memory.
 */
u32 openmosix_allowed_cpus(struct task_struct *task, u32 *cpus, u32 capacity)
{
	cpumask_var_t mask;
	u32 count = 0, cpu;

	if (!alloc_cpumask_var(&mask, GFP_KERNEL))
		return 0;
	cpuset_cpus_allowed(task, mask);
	for_each_cpu_and(cpu, mask, cpu_active_mask) {
		if (count < capacity)
			cpus[count++] = cpu;
	}
	free_cpumask_var(mask);
	return count;
}

/**
 * openmosix_is_confined - check whether a task still has the affinity of openmosix_confine()
 * @task: any task
 * @cpus: as for openmosix_confine()
 * @count: as for openmosix_confine()
 *
 * A change of the cpuset replaces the affinity.
 */
bool openmosix_is_confined(struct task_struct *task, const u32 *cpus, u32 count)
{
	u32 found = 0;

	for (u32 i = 0; i < count; i++)
		found += cpus[i] < nr_cpu_ids && cpumask_test_cpu(cpus[i], &task->cpus_mask);
	return found == READ_ONCE(task->nr_cpus_allowed);
}

/**
 * openmosix_confine - bind a thread of a guest
 * @task: the thread
 * @cpus: its CPUs; numbers that this node lacks are skipped
 * @count: the length of @cpus
 *
 * Return: 0 or -errno.
 */
int openmosix_confine(struct task_struct *task, const u32 *cpus, u32 count)
{
	cpumask_var_t mask;
	int ret;

	if (!zalloc_cpumask_var(&mask, GFP_KERNEL))
		return -ENOMEM;
	for (u32 i = 0; i < count; i++) {
		if (cpus[i] < nr_cpu_ids)
			cpumask_set_cpu(cpus[i], mask);
	}
	ret = set_cpus_allowed_ptr(task, mask);
	free_cpumask_var(mask);
	/* With a second thread, openmosix_fold_ids() gives another concurrency ID. */
	if (task == current)
		rseq_force_update();
	return ret;
}

/* Slow path of openmosix_affinity(). Returns -ENOSYS unless the target is of the caller's job. */
int __openmosix_affinity(pid_t pid, unsigned int len, void __user *mask, bool is_set)
{
	struct task_struct *task __free(put_task) = NULL;

	if (!openmosix_job_cpus())
		return -ENOSYS;
	task = pid ? find_get_task_by_vpid(pid) : get_task_struct(current);
	return task ? openmosix_job_affinity(task, len, (unsigned long)mask, is_set) : -ENOSYS;
}

/* Slow path of openmosix_emit_cpus(). Returns 0 if the list of this node holds. */
ssize_t __openmosix_emit_cpus(char *buf, const struct cpumask *cpus)
{
	u32 count = openmosix_job_cpus();

	return count > cpumask_last(cpus) + 1 ? sysfs_emit(buf, "0-%u\n", count - 1) : 0;
}

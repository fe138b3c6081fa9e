// SPDX-License-Identifier: GPL-2.0-only
/*
 * The control group of the guests, which the administrator creates. In the root group no limits
 * apply, and one guest would weigh as much as the whole workload of the machine's owner.
 */
#include <linux/cpumask.h>
#include <linux/cred.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/fs_struct.h>
#include <linux/openmosix/room.h>
#include <linux/sched/task.h>
#include <linux/slab.h>

#define SLICE_PATH	"/sys/fs/cgroup" OPENMOSIX_SLICE

static int open_slice(void)
{
	struct file *slice;

	scoped_with_init_fs()
		slice = filp_open(SLICE_PATH, O_PATH | O_DIRECTORY, 0);
	return FD_ADD(O_CLOEXEC, slice);
}

/* Read a file of the group into @text, which is empty if the file does not exist. */
static void read_file(const char *name, char *text, size_t size)
{
	struct file *file;
	char path[64];

	memset(text, 0, size);
	snprintf(path, sizeof(path), SLICE_PATH "/%s", name);
	scoped_with_kernel_creds() {
		scoped_with_init_fs()
			file = filp_open(path, O_RDONLY, 0);
		if (IS_ERR(file))
			return;
		kernel_read(file, text, size - 1, &file->f_pos);
	}
	fput(file);
}

/**
 * openmosix_slice_number - read a number from a file of the group
 * @name: the name of the file
 *
 * Return: the number, or U64_MAX if the file says "max" or does not exist.
 */
u64 openmosix_slice_number(const char *name)
{
	char text[24];
	u64 number;

	read_file(name, text, sizeof(text));
	return kstrtou64(text, 10, &number) ? U64_MAX : number;
}

/**
 * openmosix_slice_cpus - get the CPUs that the cpuset and the quota of the group allow
 *
 * Return: hundredths of a CPU, or U32_MAX without a limit.
 */
u32 openmosix_slice_cpus(void)
{
	char *text __free(kfree) = kmalloc(PAGE_SIZE, GFP_KERNEL);
	u64 quota, period, cpus = U32_MAX;
	cpumask_var_t mask;

	if (!text || !alloc_cpumask_var(&mask, GFP_KERNEL))
		return cpus;
	read_file("cpuset.cpus.effective", text, PAGE_SIZE);
	if (!cpulist_parse(text, mask) && !cpumask_empty(mask))
		cpus = cpumask_weight(mask) * 100;
	free_cpumask_var(mask);
	read_file("cpu.max", text, PAGE_SIZE);
	if (sscanf(text, "%llu %llu", &quota, &period) == 2 && period)
		cpus = clamp(quota * 100 / period, 1, cpus);
	return cpus;
}

/**
 * openmosix_clone_into_slice - create a task in the group
 * @args: as for kernel_clone()
 *
 * Moving the task later would take the write lock of all cgroups, and wait for a grace period.
 *
 * Context: the current task has a descriptor table of its own, which keeps the opened group.
 */
pid_t openmosix_clone_into_slice(struct kernel_clone_args *args)
{
	struct kernel_clone_args into = *args;
	pid_t pid = open_slice();

	if (pid >= 0) {
		into.flags |= CLONE_INTO_CGROUP;
		into.cgroup = pid;
		pid = kernel_clone(&into);
	}
	/* A lack of resources must not lift the limits. */
	if (pid >= 0 || pid == -EAGAIN || pid == -ENOMEM || pid == -EEXIST)
		return pid;
	pr_info_once("openMosix: cannot join openmosix.slice (%d); guests are unlimited\n", pid);
	return kernel_clone(args);
}

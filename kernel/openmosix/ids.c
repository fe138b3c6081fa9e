// SPDX-License-Identifier: GPL-2.0-only
/*
 * Guest pids: every guest keeps the pid that it has on its home node.
 *
 * The kernel compares futex words with a task's id in the task's own pid namespace. Guests from one
 * pid namespace on a home node therefore share a pid namespace on this node. That namespace has no
 * init process: pid 1 is reserved, and orphans are reparented to this node's init.
 */
#include <linux/cred.h>
#include <linux/delay.h>
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/fs_struct.h>
#include <linux/nsfs.h>
#include <linux/nsproxy.h>
#include <linux/openmosix/guest.h>
#include <linux/openmosix/room.h>
#include <linux/openmosix/vma.h>
#include <linux/pid_namespace.h>
#include <linux/sched/task.h>
#include <linux/time_namespace.h>

/* The home node may reuse a pid before the guest that had the pid is released on this node. */
#define OPENMOSIX_ID_WAIT_MS	1000

/**
 * openmosix_new_ids - create a pid namespace for guests
 *
 * Context: a workqueue worker.
 * Return: the nsproxy for tasks in the namespace, or an ERR_PTR().
 */
struct nsproxy *openmosix_new_ids(void)
{
	struct nsproxy *ids = NULL;
	pid_t first = 1;
	struct pid *pid;
	int ret = unshare_nsproxy_namespaces(CLONE_NEWPID, &ids, NULL, NULL);

	if (ret)
		return ERR_PTR(ret);
	nsproxy_ns_active_get(ids);
	pid = alloc_pid(ids->pid_ns_for_children, &first, 1);
	if (IS_ERR(pid)) {
		put_nsproxy(ids);
		return ERR_CAST(pid);
	}
	WRITE_ONCE(ids->pid_ns_for_children->child_reaper, init_pid_ns.child_reaper);
	return ids;
}

/**
 * openmosix_put_ids - release the namespace; exiting guests hold their own references
 */
void openmosix_put_ids(struct nsproxy *ids)
{
	struct pid_namespace *namespace = ids->pid_ns_for_children;
	struct pid *first;

	rcu_read_lock();
	first = find_pid_ns(1, namespace);
	rcu_read_unlock();
	WRITE_ONCE(namespace->child_reaper, NULL);
	free_pid(first);
	put_nsproxy(ids);
}

/* Wait until no task in @namespace has the pid @id. */
static void await_free_id(struct pid_namespace *namespace, pid_t id)
{
	unsigned long end = jiffies + msecs_to_jiffies(OPENMOSIX_ID_WAIT_MS);

	for (long left = end - jiffies; left > 0; left = end - jiffies) {
		struct pid *pid;

		scoped_guard(rcu)
			pid = get_pid(find_pid_ns(id, namespace));
		if (!pid)
			return;
		/* The number is freed just after its task is gone, without another wake-up. */
		if (pid_has_task(pid, PIDTYPE_PID))
			wait_event_timeout(pid->wait_pidfd, !pid_has_task(pid, PIDTYPE_PID), left);
		else
			fsleep(100);
		put_pid(pid);
	}
}

/* Clone the current worker, with the namespaces @ids and a descriptor table of its own. */
static pid_t clone_guest(struct nsproxy *ids, struct kernel_clone_args *args)
{
	struct files_struct *files = dup_fd(current->files, NULL);
	pid_t pid;

	if (IS_ERR(files))
		return PTR_ERR(files);
	scoped_guard(task_lock, current) {
		swap(current->nsproxy, ids);
		swap(current->files, files);
	}
	pid = openmosix_clone_into_slice(args);
	scoped_guard(task_lock, current) {
		swap(current->nsproxy, ids);
		swap(current->files, files);
	}
	put_files_struct(files);
	return pid;
}

/**
 * openmosix_start_guest - create the task that will become a guest
 * @ids: result of openmosix_new_ids()
 * @id: the task's pid in that namespace, or 0 for any
 * @fn: runs first in the new task, which enters user mode if @fn returns 0
 * @arg: argument of @fn
 *
 * Context: an unbound workqueue's worker. The caller does not wait for the task: kthreadd becomes
 * the parent and reaps it.
 * Return: the task's pid on this node, or -errno.
 */
int openmosix_start_guest(struct nsproxy *ids, pid_t id, int (*fn)(void *), void *arg)
{
	struct kernel_clone_args args = {
		.flags = CLONE_VM | CLONE_UNTRACED | CLONE_PARENT,
		.exit_signal = SIGCHLD,
		.fn = fn,
		.fn_arg = arg,
		.umh = 1,
		.set_tid = &id,
		.set_tid_size = !!id,
	};

	if (id)
		await_free_id(ids->pid_ns_for_children, id);
	return clone_guest(ids, &args);
}

/**
 * openmosix_start_thread - add a thread to the current process
 * @id: the thread id if the process is a guest, otherwise 0
 * @fn: runs first in the new thread, which enters user mode if @fn returns 0
 * @arg: argument of @fn
 *
 * Choosing an id requires a capability that guests lack. The new thread therefore has kernel
 * credentials until it calls openmosix_sandbox().
 *
 * Return: the thread id, or -errno.
 */
int openmosix_start_thread(pid_t id, int (*fn)(void *), void *arg)
{
	struct kernel_clone_args args = {
		.flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD |
			 CLONE_SYSVSEM | CLONE_UNTRACED,
		.fn = fn,
		.fn_arg = arg,
		.set_tid = &id,
		.set_tid_size = !!id,
	};

	if (!id)
		return kernel_clone(&args);
	scoped_with_kernel_creds()
		return kernel_clone(&args);
}

/**
 * openmosix_child_inherits_all - check whether a child would inherit all of current's state
 * @memory: also check the mappings
 *
 * A child may be created in different namespaces, or without some of the parent's memory.
 */
bool openmosix_child_inherits_all(bool memory)
{
	struct nsproxy *namespaces = current->nsproxy;
	struct mm_struct *mm = current->mm;
	struct vm_area_struct *vma;
	bool all = true;

	if (namespaces->pid_ns_for_children != task_active_pid_ns(current) ||
	    namespaces->time_ns_for_children != namespaces->time_ns)
		return false;
	if (!memory)
		return true;
	mmap_read_lock(mm);
	VMA_ITERATOR(vmi, mm, 0);
	for_each_vma(vmi, vma) {
		if (openmosix_is_special(vma) || vma->vm_flags & VM_DROPPABLE)
			continue;
		all &= !(vma->vm_flags & (VM_DONTCOPY | VM_WIPEONFORK));
	}
	mmap_read_unlock(mm);
	return all;
}

/**
 * openmosix_start_child - fork the current process
 * @flags: CLONE_* flags; CLONE_VM requires CLONE_VFORK
 * @exit_signal: signal that the parent receives when the child exits
 * @pidfd: with CLONE_PIDFD, where to write the descriptor
 * @fn: runs first in the child, which enters user mode if @fn returns 0
 * @arg: argument of @fn
 *
 * Return: the child's pid, or -errno.
 */
int openmosix_start_child(u64 flags, int exit_signal, u64 pidfd, int (*fn)(void *), void *arg)
{
	struct kernel_clone_args args = {
		.flags = flags | CLONE_UNTRACED,
		.exit_signal = exit_signal,
		.pidfd = (int __user *)pidfd,
		.fn = fn,
		.fn_arg = arg,
	};
	struct task_struct *child;
	pid_t id;

	if (!(flags & CLONE_VM)) {
		args.flags &= ~CLONE_VFORK;
		return kernel_clone(&args);
	}
	/* Like kernel_clone(), but without the vfork wait. */
	child = copy_process(NULL, 0, NUMA_NO_NODE, &args);
	if (IS_ERR(child))
		return PTR_ERR(child);
	id = task_pid_vnr(child);
	wake_up_new_task(child);
	return id;
}

/**
 * openmosix_abort_child - reap the current process silently on exit, after an aborted fork
 */
void openmosix_abort_child(void)
{
	current->signal->autoreap = 1;
}

/**
 * openmosix_clone_guest - clone the current guest on behalf of its program
 * @id: id of the new task
 * @args: flags, stack, parent_tid, child_tid and tls
 *
 * As with openmosix_start_thread(), the new task is not yet ready for user mode. The parent waits
 * for a child on the home node, not on this node.
 *
 * Return: 0 or -errno.
 */
int openmosix_clone_guest(pid_t id, const u64 *args)
{
	struct kernel_clone_args clone = {
		.flags = args[0] | CLONE_UNTRACED | (args[0] & CLONE_THREAD ? 0 : CLONE_PARENT),
		.stack = args[1],
		.parent_tid = (int __user *)args[2],
		.child_tid = (int __user *)args[3],
		.tls = args[4],
		.set_tid = &id,
		.set_tid_size = 1,
	};

	scoped_with_kernel_creds()
		return min(kernel_clone(&clone), 0);
}

/**
 * openmosix_wake_vfork_parent - release the current guest's parent from its vfork wait
 */
void openmosix_wake_vfork_parent(void)
{
	task_lock(current);
	if (current->vfork_done)
		complete(current->vfork_done);
	current->vfork_done = NULL;
	task_unlock(current);
}

/**
 * openmosix_thread_ids - list the thread ids of a process, excluding the leader
 * @process: the thread group leader
 * @ids: filled in
 * @capacity: capacity of @ids
 *
 * Return: the number of threads, which exceeds @capacity if @ids is too small.
 */
u32 openmosix_thread_ids(struct task_struct *process, u32 *ids, u32 capacity)
{
	struct pid_namespace *own = task_active_pid_ns(process);
	struct task_struct *thread;
	u32 nr = 0;

	guard(rcu)();
	for_each_thread(process, thread) {
		if (thread == process || thread->flags & (PF_EXITING | PF_USER_WORKER))
			continue;
		if (nr < capacity)
			ids[nr] = task_pid_nr_ns(thread, own);
		nr++;
	}
	return nr;
}

/**
 * openmosix_id - get the id of a task in its own pid namespace
 * @task: any task
 * @namespace: set to the id of that namespace
 *
 * Return: the id, or 0 for the init process of a namespace, whose id no guest can have.
 */
u32 openmosix_id(struct task_struct *task, u64 *namespace)
{
	struct pid_namespace *own;
	pid_t id = 0;

	guard(rcu)();
	*namespace = 0;
	own = task_active_pid_ns(task);
	if (own) {
		*namespace = own->ns.ns_id;
		id = task_pid_nr_ns(task, own);
	}
	return id > 1 ? id : 0;
}

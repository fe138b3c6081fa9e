// SPDX-License-Identifier: GPL-2.0-only
/*
 * The ids of guests: each has the one that its program knows.
 *
 * The kernel compares futexes with the id of a task in its own pid namespace.
 * So the guests from a namespace at home have one here, too. No process of it
 * is the first: the id 1 is taken, and orphans go to the init of this node.
 */
#include <linux/delay.h>
#include <linux/nsfs.h>
#include <linux/nsproxy.h>
#include <linux/openmosix_edge.h>
#include <linux/pid_namespace.h>
#include <linux/sched/task.h>
#include <linux/time_namespace.h>

/* An id may be free at home before the guest that had it is quite gone here. */
#define OPENMOSIX_ID_TRIES	100
#define OPENMOSIX_ID_WAIT_MS	10

/**
 * openmosix_new_ids - begin with a pid namespace for guests
 *
 * Context: a worker. Return: what its tasks have as nsproxy, or -errno as a
 * pointer error.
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

/** openmosix_put_ids - end it; guests that are yet to end keep what they need */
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

static pid_t clone_guest(struct nsproxy *ids, struct kernel_clone_args *args)
{
	struct nsproxy *own = current->nsproxy;
	pid_t pid;

	task_lock(current);
	current->nsproxy = ids;
	task_unlock(current);
	pid = kernel_clone(args);
	task_lock(current);
	current->nsproxy = own;
	task_unlock(current);
	return pid;
}

/**
 * openmosix_start_guest - make the task that will be a guest
 * @ids: openmosix_new_ids()
 * @id: its id there, or 0 for any
 * @fn: runs in it first; returning 0 enters user mode
 * @arg: for @fn
 *
 * Context: an unbound workqueue's worker. Nobody waits for the task: kthreadd
 * becomes its parent and reaps it.
 *
 * Return: its pid on this node, or -errno.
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
	pid_t pid;

	for (int tries = 0; tries < OPENMOSIX_ID_TRIES; tries++) {
		pid = clone_guest(ids, &args);
		if (pid != -EEXIST)
			break;
		msleep(OPENMOSIX_ID_WAIT_MS);
	}
	return pid;
}

/**
 * openmosix_start_thread - make one more thread of the current process
 * @id: its id if that is a guest, or 0
 * @fn: runs in it first; returning 0 enters user mode
 * @arg: for @fn
 *
 * To choose an id is a privilege, which no guest has. The thread has it until
 * it calls openmosix_sandbox().
 *
 * Return: its id or -errno.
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
 * openmosix_passes_on - would a child of the current process have all that this has?
 * @memory: its memory, too
 *
 * It may be born into other namespaces, or without some of the memory.
 */
bool openmosix_passes_on(bool memory)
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
 * openmosix_start_child - make a child of the current process
 * @flags: CLONE_* flags; with CLONE_VM it shares the memory, and CLONE_VFORK has to be there
 * @exit_signal: what its parent gets when it ends
 * @pidfd: with CLONE_PIDFD, where to write the descriptor
 * @fn: runs in it first; returning 0 enters user mode
 * @arg: for @fn
 *
 * Return: its id or -errno.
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
	/* As kernel_clone(), but without waiting for it. */
	child = copy_process(NULL, 0, NUMA_NO_NODE, &args);
	if (IS_ERR(child))
		return PTR_ERR(child);
	id = task_pid_vnr(child);
	wake_up_new_task(child);
	return id;
}

/** openmosix_unborn - let nobody notice that the current process ends, which has run nothing */
void openmosix_unborn(void)
{
	current->signal->autoreap = 1;
}

/**
 * openmosix_clone_guest - make another task of the current guest, as its program asks for it
 * @id: its id
 * @args: flags, stack, where to write the id for the parent and for the child, data of its own
 *
 * As for openmosix_start_thread(), it is not ready for user mode yet. A child
 * is not waited for here, but at home.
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

/** openmosix_wake_vfork_parent - let the parent of the current guest return from kernel_clone() */
void openmosix_wake_vfork_parent(void)
{
	task_lock(current);
	if (current->vfork_done)
		complete(current->vfork_done);
	current->vfork_done = NULL;
	task_unlock(current);
}

/**
 * openmosix_thread_ids - the ids of the threads of a process beside the first one
 * @process: its first one
 * @ids: filled in
 * @room: for so many
 *
 * Return: how many there are; more than @room if there was too little.
 */
u32 openmosix_thread_ids(struct task_struct *process, u32 *ids, u32 room)
{
	struct pid_namespace *own = task_active_pid_ns(process);
	struct task_struct *thread;
	u32 nr = 0;

	guard(rcu)();
	for_each_thread(process, thread) {
		if (thread == process || thread->flags & (PF_EXITING | PF_USER_WORKER))
			continue;
		if (nr < room)
			ids[nr] = task_pid_nr_ns(thread, own);
		nr++;
	}
	return nr;
}

/**
 * openmosix_id - the id of a task as its own program knows it
 * @task: any
 * @namespace: set to the number of the pid namespace in which that is
 *
 * Return: 0 for the first process of a container, whose id no guest can have.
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

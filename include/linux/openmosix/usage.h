/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The resource usage of processes: samples of it, and the accounting of CPU time on another node.
 */
#ifndef _LINUX_OPENMOSIX_USAGE_H
#define _LINUX_OPENMOSIX_USAGE_H

#include <linux/types.h>

struct task_struct;

/**
 * enum openmosix_data - indices into the @openmosix_data of a thread group leader
 * @OPENMOSIX_DATA_NODE: as @data_node in &struct openmosix_usage
 * @OPENMOSIX_DATA_BYTES: as @data_bytes
 * @OPENMOSIX_DATA_LEAD: the bytes by which that node is ahead of all others
 */
enum openmosix_data {
	OPENMOSIX_DATA_NODE,
	OPENMOSIX_DATA_BYTES,
	OPENMOSIX_DATA_LEAD,
};

/**
 * struct openmosix_usage - a sample of the resource usage of a process
 * @task: the sampled task
 * @program: a hash of the executable, the command name and the user; 0 for a guest
 * @cpu_ns: CPU time
 * @user_ns: the part of @cpu_ns in user mode; a migrated process adds all of its guest's time
 * @queued_ns: time spent waiting for a CPU of this node; U64_MAX if there have been other threads
 * @age_ns: time since the task started
 * @calls: read calls and write calls, as counted by task I/O accounting
 * @bytes: bytes read and bytes written
 * @data_bytes: bytes exchanged with @data_node, or that would have been without direct access
 * @data_node: the oMFS server with which the process has lately exchanged most data, or 0
 * @reaped: a number that increases whenever the process has waited for a child
 * @resident: bytes of memory needed, including swap; not valid for a migrated process
 * @peak: the most bytes that have been resident, on any node
 * @running: number of runnable threads
 * @privileged: the process runs as root or has capabilities on this node
 * @bound: user space has restricted the CPU affinity
 * @reads_at_home: the process reads much, and has a descriptor whose reads a guest would forward
 * @writes_files: the process has one thread, and has opened a file that could become private
 * @updates_files: the same for a file that it can read too
 */
struct openmosix_usage {
	struct task_struct *task;
	u64 program;
	u64 cpu_ns;
	u64 user_ns;
	u64 queued_ns;
	u64 age_ns;
	u64 calls[2], bytes[2];
	u64 data_bytes;
	u64 data_node;
	u64 reaped;
	u64 resident;
	u64 peak;
	u32 running;
	bool privileged;
	bool bound;
	bool reads_at_home;
	bool writes_files;
	bool updates_files;
};

/**
 * struct openmosix_used - a sample of the CPU time of a task
 * @runtime: total runtime in nanoseconds
 * @stime: tick-based system time
 */
struct openmosix_used {
	u64 runtime;
	u64 stime;
};

/* kernel/openmosix/usage.c */
u64 openmosix_process_cpu_ns(void);
struct task_struct *openmosix_live_thread(struct task_struct *task);
struct task_struct *openmosix_unknown_thread(struct task_struct *task);
struct task_struct *openmosix_next_process(pid_t session, pid_t pid);
u64 openmosix_cpu_time_left(void);
void openmosix_update_max_rss(u64 bytes);
void openmosix_sample(struct task_struct *task, struct openmosix_usage *out);
u32 openmosix_running_threads(struct task_struct *task);
u32 openmosix_memory_users(struct task_struct *task);
unsigned long openmosix_walk(struct openmosix_usage *out, unsigned long capacity, u64 cpu_ns,
			     u64 resident);

/* kernel/openmosix/sched.c */
void openmosix_account(u64 utime_ns);
u64 openmosix_cpu_quota(void);
u64 openmosix_take_runtime(u64 ns);
u64 openmosix_runtime_refill(void);
void openmosix_used(struct openmosix_used *out);
void openmosix_discount_time(const struct openmosix_used *since);
void openmosix_inherit_cpu_time(u64 ns);
u32 openmosix_running(bool only_rivals);
struct task_struct *openmosix_find_twin(void);

#endif /* _LINUX_OPENMOSIX_USAGE_H */

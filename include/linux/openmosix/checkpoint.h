/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The part of openMosix's C interface that serves checkpoints: /proc/PID/image, and the state that
 * a migration leaves on the home node.
 */
#ifndef _LINUX_OPENMOSIX_CHECKPOINT_H
#define _LINUX_OPENMOSIX_CHECKPOINT_H

#include <linux/types.h>

struct cred;
struct file;
struct iov_iter;
struct mm_struct;
struct poll_table_struct;
struct task_struct;

/** enum openmosix_restart_kind - the call that restart_syscall() continues */
enum openmosix_restart_kind {
	OPENMOSIX_RESTART_NONE,
	OPENMOSIX_RESTART_SLEEP,
	OPENMOSIX_RESTART_POLL,
	OPENMOSIX_RESTART_OTHER,
};

/**
 * struct openmosix_restart - a restart block that is independent of the kernel and of the boot
 * @kind: enum openmosix_restart_kind
 * @number: the clock of a sleep, or the number of descriptors of a poll
 * @addr: user address of the remaining time or of the descriptors, or 0
 * @left_ns: remaining time, or -1 without a timeout
 */
struct openmosix_restart {
	u32 kind;
	u32 number;
	u64 addr;
	s64 left_ns;
};

/**
 * struct openmosix_home_state - per-thread state that only the home node has
 * @cpu_ns: CPU time
 * @timer_slack_ns: as for PR_SET_TIMERSLACK
 * @parent_death_signal: as for PR_SET_PDEATHSIG
 * @restart: the restart block
 */
struct openmosix_home_state {
	u64 cpu_ns;
	u64 timer_slack_ns;
	u32 parent_death_signal;
	struct openmosix_restart restart;
};

/**
 * struct openmosix_mapped_file - attributes of a mapped file, as stat() reports them
 */
struct openmosix_mapped_file {
	u64 device;
	u64 inode;
	u64 size;
	s64 modified_ns;
	u32 mode;
	u32 links;
};

/**
 * struct openmosix_hidden_state - the state of a socket that getsockopt() does not report
 * @has_selector: its group has a program from SO_ATTACH_REUSEPORT_CBPF or _EBPF
 * @has_hidden_data: it holds an empty message, or an unfinished datagram
 * @has_peer_process: the process of SO_PEERPIDFD has not been reaped
 * @reports_queue: SO_INQ
 * @keeps_rights: SO_RIGHTS_NOTRUNC
 * @mtu: IPV6_MTU
 * @packet_info: IPV6_PKTINFO
 */
struct openmosix_hidden_state {
	bool has_selector;
	bool has_hidden_data;
	bool has_peer_process;
	bool reports_queue;
	bool keeps_rights;
	u32 mtu;
	u8 packet_info[20];
};

/* kernel/openmosix/checkpoint.c */
void openmosix_home_state_get(struct task_struct *thread, struct openmosix_home_state *out);
int openmosix_home_state_set(const struct openmosix_home_state *in);
u32 openmosix_queued_signals(struct task_struct *thread, bool shared, void *infos, u32 capacity);
int openmosix_queue_signal(const void *info, bool shared);
bool openmosix_has_same_owner(struct task_struct *task, struct task_struct *other);
bool openmosix_descends_from(struct task_struct *task, struct task_struct *ancestor);
u64 openmosix_object_id(const void *object);
const struct cred *openmosix_act_as(const struct cred *cred);
struct task_struct *openmosix_find_inspectable(u32 id, const struct cred *tool);
bool openmosix_has_no_new_privs(struct task_struct *task);
void openmosix_set_no_new_privs(void);
bool openmosix_may_restrict(const struct cred *tool);
bool openmosix_huge_is_disabled(void);
void openmosix_time_offsets(s64 *monotonic, s64 *boottime);

/* mm/openmosix/mapped_file.c */
long openmosix_read_mapped_file(unsigned long addr, u64 *offset, u64 end, void *data, size_t len,
				struct openmosix_mapped_file *out);

/* net/openmosix/checkpoint.c */
int openmosix_hidden_state_get(u32 fd, struct openmosix_hidden_state *out);
int openmosix_become_peer(u32 fd);

/* openmosix/hooks.rs */
void *openmosix_image_open(struct task_struct *task, struct mm_struct *mm);
bool openmosix_divert_kill(u32 sig, struct task_struct *task);

/* openmosix/sys/image_file.rs */
ssize_t openmosix_image_read(void *image, struct iov_iter *to, bool may_wait);
ssize_t openmosix_image_write(void *image, struct iov_iter *from, bool may_wait);
bool openmosix_image_poll(void *image, struct file *file, struct poll_table_struct *table);
void openmosix_image_release(void *image);

#endif /* _LINUX_OPENMOSIX_CHECKPOINT_H */

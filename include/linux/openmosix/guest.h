/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The creation of guests, of their address spaces and of their pids.
 */
#ifndef _LINUX_OPENMOSIX_GUEST_H
#define _LINUX_OPENMOSIX_GUEST_H

#include <linux/types.h>

struct nsproxy;
struct openmosix_vma;
struct task_struct;

/* kernel/openmosix/guest.c */
void openmosix_recount_vm(void);
int openmosix_guest_start(void);
void openmosix_activate(void);
int openmosix_become_guest(void);
int openmosix_sandbox(void);
int openmosix_map(u16 node, const struct openmosix_vma *vma, bool replace);
int openmosix_set_brk(unsigned long start_brk, unsigned long brk);
void openmosix_get_brk(unsigned long *start_brk, unsigned long *brk);
unsigned long openmosix_window(unsigned long len);
void openmosix_close_window(unsigned long addr, unsigned long len);

/* kernel/openmosix/ids.c */
struct nsproxy *openmosix_new_ids(void);
void openmosix_put_ids(struct nsproxy *ids);
int openmosix_start_guest(struct nsproxy *ids, pid_t id, int (*fn)(void *), void *arg);
int openmosix_start_thread(pid_t id, int (*fn)(void *), void *arg);
bool openmosix_child_inherits_all(bool memory);
int openmosix_start_child(u64 flags, int exit_signal, u64 pidfd, int (*fn)(void *), void *arg);
void openmosix_abort_child(void);
void openmosix_wake_vfork_parent(void);
int openmosix_clone_guest(pid_t id, const u64 *args);
u32 openmosix_thread_ids(struct task_struct *process, u32 *ids, u32 capacity);
u32 openmosix_id(struct task_struct *task, u64 *namespace);

#endif /* _LINUX_OPENMOSIX_GUEST_H */

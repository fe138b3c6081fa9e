/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The seccomp filters of migrating processes, for openmosix/sys/seccomp.rs.
 */
#ifndef _LINUX_OPENMOSIX_SECCOMP_H
#define _LINUX_OPENMOSIX_SECCOMP_H

#include <linux/types.h>
#include <uapi/linux/seccomp.h>

struct task_struct;

/* kernel/openmosix/seccomp.c */
u32 openmosix_seccomp_run(u32 nr, const u64 *args, u64 ip, bool log);
bool openmosix_seccomp_permits(u32 nr, const u64 *args, u64 ip);
void openmosix_seccomp_allowed(u64 *set, unsigned int words);
bool openmosix_seccomp_stays(struct task_struct *task);
bool openmosix_has_seccomp(void);

#endif /* _LINUX_OPENMOSIX_SECCOMP_H */

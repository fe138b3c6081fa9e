/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The seccomp filters of migrating and saved processes, for openmosix/sys/seccomp.rs.
 */
#ifndef _LINUX_OPENMOSIX_SECCOMP_H
#define _LINUX_OPENMOSIX_SECCOMP_H

#include <linux/types.h>
#include <uapi/linux/seccomp.h>

struct seccomp_filter;
struct task_struct;

/**
 * struct openmosix_filter - one filter of a chain
 * @id: equal for all chains that share the filter, as long as one of them exists
 * @program: its instructions, as they were passed to seccomp()
 * @size: their size in bytes
 * @flags: SECCOMP_FILTER_FLAG_LOG, or 0
 */
struct openmosix_filter {
	u64 id;
	const u8 *program;
	u32 size;
	u32 flags;
};

/* kernel/openmosix/seccomp.c */
u32 openmosix_seccomp_run(u32 nr, const u64 *args, u64 ip, bool log);
bool openmosix_seccomp_permits(u32 nr, const u64 *args, u64 ip);
void openmosix_seccomp_allowed(u64 *set, unsigned int words);
bool openmosix_seccomp_stays(struct task_struct *task);
bool openmosix_has_seccomp(void);
struct seccomp_filter *openmosix_filters_get(struct task_struct *task);
void openmosix_filters_put(struct seccomp_filter *chain);
struct seccomp_filter *openmosix_filter_describe(struct seccomp_filter *chain,
						 struct openmosix_filter *out);
bool openmosix_filters_permit(struct seccomp_filter *chain, u32 nr, const u64 *args);
bool openmosix_filters_include_own(struct seccomp_filter *chain);
int openmosix_filters_enter(struct seccomp_filter *chain);

#endif /* _LINUX_OPENMOSIX_SECCOMP_H */

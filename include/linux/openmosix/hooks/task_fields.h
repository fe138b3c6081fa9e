/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The fields that openMosix adds to struct task_struct. openmosix_fork() resets those that a child
 * does not inherit. Documentation/openmosix/internals/locking.rst has the rules for access.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_TASK_FIELDS_H
#define _LINUX_OPENMOSIX_HOOKS_TASK_FIELDS_H

#include <linux/types.h>

#ifdef CONFIG_OPENMOSIX

/*
 * @openmosix: the state of a task that has migrated, is asked to, or is examined by the balancer
 * @openmosix_kick: 0, OPENMOSIX_UNSTOPPED, or the time for which a kicked call had slept, plus one
 * @openmosix_away: the task migrates or is a deputy, and is in no call of its program
 * @openmosix_asleep: the guest of this deputy sleeps
 * @openmosix_closed_fd: another thread has closed the descriptor of a blocked call
 * @openmosix_stacked: the task works on the file below an oMFS file
 * @openmosix_cpus: the number of CPUs of a guest's home node, if it has fewer than this node
 * @openmosix_exemption: identifies the leases that a task of the oMFS server does not recall
 * @openmosix_links: the targets of the per-process links of oMFS, and the state of a path walk
 * @openmosix_data: the traffic with oMFS servers, indexed by enum openmosix_data
 * @openmosix_recorders: the recorders of the changes that a task of a saved job makes to files
 */
#define OPENMOSIX_TASK_FIELDS				\
	struct openmosix_task	*openmosix;		\
	u64			openmosix_kick;		\
	bool			openmosix_away;		\
	bool			openmosix_asleep;	\
	bool			openmosix_closed_fd;	\
	bool			openmosix_stacked;	\
	u32			openmosix_cpus;		\
	const void		*openmosix_exemption;	\
	u16			openmosix_links[4];	\
	u64			openmosix_data[3];	\
	void			*openmosix_recorders;

#else /* !CONFIG_OPENMOSIX */

#define OPENMOSIX_TASK_FIELDS

#endif /* CONFIG_OPENMOSIX */

#endif /* _LINUX_OPENMOSIX_HOOKS_TASK_FIELDS_H */

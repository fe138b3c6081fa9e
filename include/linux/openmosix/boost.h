/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Priority boosts of migrating tasks and of deputies.
 */
#ifndef _LINUX_OPENMOSIX_BOOST_H
#define _LINUX_OPENMOSIX_BOOST_H

#include <linux/types.h>

struct openmosix_call_boost;
struct task_struct;

/* kernel/openmosix/boost.c */
void openmosix_priority_boost(bool boost);
void openmosix_unboost_child(struct task_struct *child);
struct openmosix_call_boost *openmosix_call_boost_new(void);
void openmosix_call_boost_wait(struct openmosix_call_boost *boost);
void openmosix_call_boost_serve(struct openmosix_call_boost *boost);
void openmosix_call_boost_end(struct openmosix_call_boost *boost);
void openmosix_call_boost_free(struct openmosix_call_boost *boost);

#endif /* _LINUX_OPENMOSIX_BOOST_H */

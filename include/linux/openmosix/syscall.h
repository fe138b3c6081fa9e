/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The columns of the system call table (openmosix/pure/syscall/table.rs) that C code needs.
 */
#ifndef _LINUX_OPENMOSIX_SYSCALL_H
#define _LINUX_OPENMOSIX_SYSCALL_H

#include <linux/types.h>

/**
 * struct openmosix_call_traits - properties of a 64-bit system call
 * @blocks_on: bit N is set if the call holds the file of the descriptor in argument N while it blocks
 * @awaits_futex: the call can sleep on a futex
 * @is_sleep: its restart block is that of nanosleep()
 * @is_poll: its restart block is that of poll()
 * @is_exec: on success, the task runs another program
 * @is_nestable: the call leaves the registers that it returns to alone
 *
 * All members are zero for a number outside the table.
 */
struct openmosix_call_traits {
	u8 blocks_on;
	bool awaits_futex;
	bool is_sleep;
	bool is_poll;
	bool is_exec;
	bool is_nestable;
};

/* openmosix/hooks.rs; any context */
struct openmosix_call_traits openmosix_call_traits(u32 nr);

#endif /* _LINUX_OPENMOSIX_SYSCALL_H */

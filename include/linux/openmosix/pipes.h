/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The home node's side of local pipes, for openmosix/sys/pipes.rs.
 * See Documentation/openmosix/internals/local.rst.
 */
#ifndef _LINUX_OPENMOSIX_PIPES_H
#define _LINUX_OPENMOSIX_PIPES_H

#include <linux/types.h>

struct inode;
struct task_struct;

/**
 * struct openmosix_pipe - an end of a pipe that has one descriptor for each end
 * @key: identifies the pipe while it exists
 * @capacity: the most bytes that it holds
 * @writes: this end is open for writing
 */
struct openmosix_pipe {
	u64 key;
	u32 capacity;
	bool writes;
};

/* kernel/openmosix/pipes.c */
bool openmosix_describe_pipe(u32 fd, struct openmosix_pipe *out);
int openmosix_peek_pipe(u32 fd, void *buf, size_t len);
int openmosix_refill_pipe(u32 fd, u64 key, const void *data, size_t len);
bool openmosix_has_queued_signals(struct task_struct *task);
struct task_struct *openmosix_pipe_neighbour(u32 fd);
int openmosix_await_pipe(struct inode *inode);

/* openmosix/hooks.rs */
bool openmosix_recall_pipe(u64 key);

#endif /* _LINUX_OPENMOSIX_PIPES_H */

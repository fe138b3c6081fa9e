/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The operations behind the calls that a guest completes without a round trip, for
 * openmosix/sys/descriptors.rs. See Documentation/openmosix/internals/local.rst.
 */
#ifndef _LINUX_OPENMOSIX_DESCRIPTORS_H
#define _LINUX_OPENMOSIX_DESCRIPTORS_H

#include <linux/types.h>

struct inode;
struct path;
struct task_struct;

/**
 * struct openmosix_open_file - an open file that a guest may read on its own node
 * @id: as @file in &struct openmosix_file_ref
 * @position: the file position
 * @may_exec: the file may be mapped with PROT_EXEC
 * @may_share: a read-only MAP_SHARED mapping of the file is an ordinary file mapping
 * @may_pin: the path still leads to the file
 */
struct openmosix_open_file {
	u64 id;
	u64 position;
	bool may_exec;
	bool may_share;
	bool may_pin;
};

/* kernel/openmosix/descriptors.c */
bool openmosix_owns_descriptors(void);
u64 openmosix_free_descriptors(void);
bool openmosix_descriptor_path(u32 fd, bool unshared, struct path *path);
bool openmosix_is_watched(const struct path *path);
bool openmosix_has_file_leases(struct inode *inode);
bool openmosix_describe_descriptor(u32 fd, struct openmosix_open_file *out);
bool openmosix_read_content(u32 fd, void *buf, size_t len);
int openmosix_reopen(const struct path *path, u32 fd, u32 flags);
void openmosix_count_io(bool is_write, u64 calls, u64 bytes);
u64 openmosix_path_id(const struct path *path);
bool openmosix_path_uses_mount(const struct path *path, const struct path *mount, bool is_lazy);
bool openmosix_path_space_matters(const struct path *path);
bool openmosix_path_is_deleted(const struct path *path);
void openmosix_unpin_on_return(u64 lease);

/* openmosix/hooks.rs */
u64 openmosix_grant_nonblocking(struct inode *inode);
void openmosix_unpin_deleted(u64 lease);
void openmosix_await_descriptors(struct task_struct *task);

#endif /* _LINUX_OPENMOSIX_DESCRIPTORS_H */

/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The operations behind the calls that a guest completes without a round trip, for
 * openmosix/sys/descriptors.rs. See Documentation/openmosix/internals/local.rst.
 */
#ifndef _LINUX_OPENMOSIX_FILES_H
#define _LINUX_OPENMOSIX_FILES_H

#include <linux/fs.h>
#include <linux/path.h>

#ifdef CONFIG_OPENMOSIX

struct openmosix_file_ref;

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

/**
 * struct openmosix_lifted - the soft limits that openmosix_lift_limits() has replaced
 * @space: RLIMIT_AS
 * @data: RLIMIT_DATA
 */
struct openmosix_lifted {
	unsigned long space;
	unsigned long data;
};

/* kernel/openmosix/descriptors.c */
bool openmosix_owns_descriptors(void);
u64 openmosix_free_descriptors(void);
bool openmosix_descriptor_path(u32 fd, bool unshared, struct path *path);
bool openmosix_is_watched(const struct path *path);
bool openmosix_describe_descriptor(u32 fd, struct openmosix_open_file *out);
int openmosix_reopen(const struct path *path, u32 fd, u32 flags);
void openmosix_count_reads(u64 calls, u64 bytes);
bool openmosix_may_defer_writes(u32 fd);
int openmosix_replay_write(u32 fd, const void *data, size_t len, u32 calls);
u64 openmosix_path_id(const struct path *path);
bool openmosix_path_uses_mount(const struct path *path, const struct path *mount, bool is_lazy);
bool openmosix_path_space_matters(const struct path *path);
bool openmosix_path_is_deleted(const struct path *path);
void openmosix_unpin_on_return(u64 lease);

/* kernel/openmosix/home_file.c */
int openmosix_read_cached(u16 node, const struct openmosix_file_ref *file_ref, size_t offset,
			  void *data, size_t len);
int openmosix_write_cached(u16 node, const struct openmosix_file_ref *file_ref, const void *data,
			   size_t len);

/* mm/openmosix/layout.c */
bool openmosix_may_defer_layout(void);
unsigned long openmosix_mmap_base(void);
void openmosix_set_mmap_base(unsigned long base);
unsigned long openmosix_find_room(unsigned long hint, unsigned long len);
struct openmosix_lifted openmosix_lift_limits(void);
void openmosix_restore_limits(struct openmosix_lifted lifted);

/* openmosix/hooks.rs */
u64 openmosix_grant_nonblocking(struct inode *inode);
void openmosix_unpin_deleted(u64 lease);
void openmosix_await_descriptors(struct task_struct *task);

#endif /* CONFIG_OPENMOSIX */
#endif /* _LINUX_OPENMOSIX_FILES_H */

/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The part of openMosix's C interface that serves /proc/PID/changes. The hooks are in
 * <linux/openmosix/hooks/changes.h>.
 */
#ifndef _LINUX_OPENMOSIX_RECORDER_H
#define _LINUX_OPENMOSIX_RECORDER_H

#include <linux/types.h>

struct cred;
struct file;
struct inode;
struct iov_iter;
struct openmosix_fault_space;
struct path;
struct task_struct;

/** enum openmosix_change_kind - the kinds of RecorderEvent in openmosix/pure/wire/recorder.rs */
enum openmosix_change_kind {
	OPENMOSIX_CHANGE_CREATE = 1,
	OPENMOSIX_CHANGE_REPLACE,
	OPENMOSIX_CHANGE_REMOVE,
	OPENMOSIX_CHANGE_RENAME,
	OPENMOSIX_CHANGE_ATTRIBUTES,
	OPENMOSIX_CHANGE_WRITE,
	OPENMOSIX_CHANGE_REWRITE,
	OPENMOSIX_CHANGE_REPEAT,
	OPENMOSIX_CHANGE_WROTE,
	OPENMOSIX_CHANGE_READ = 11,
	OPENMOSIX_CHANGE_SPACE,
	OPENMOSIX_CHANGE_LOOKUP = 15,
};

/**
 * struct openmosix_inode_key - identifies a file, also while its inode is not in memory
 *
 * A key without a device stands for the last component of a path instead.
 */
struct openmosix_inode_key {
	u64 number;
	u32 device;
	u32 generation;
};

/**
 * struct openmosix_change - a change that the current task makes
 * @kind: enum openmosix_change_kind
 * @name_lens: the lengths of @names
 * @names: the entries of @paths that change, or NULL
 * @paths: the file, or one or two directories
 * @key: identifies the file
 * @start: the first byte that changes, S64_MAX for an append, or the flags of a rename or an open
 * @length: the number of bytes, or 1 if a core dump creates the name
 * @data: the data of a write that may be a repetition, or NULL
 */
struct openmosix_change {
	u32 kind;
	u32 name_lens[2];
	const u8 *names[2];
	const struct path *paths[2];
	struct openmosix_inode_key key;
	u64 start;
	u64 length;
	const struct iov_iter *data;
};

/**
 * struct openmosix_space - an amount of disk space. U64_MAX stands for an unlimited or unknown one.
 */
struct openmosix_space {
	u64 bytes;
	u64 inodes;
};

/* kernel/openmosix/space.c */
struct openmosix_space openmosix_path_space(const struct path *path);
struct openmosix_space openmosix_descriptor_space(u32 fd);
u32 openmosix_quota_scope(const struct path *path);
s64 openmosix_before_store(struct file *file);
int openmosix_after_failed_store(struct file *file, struct openmosix_fault_space *space);

/* kernel/openmosix/space_btrfs.c */
u64 openmosix_btrfs_limit(struct inode *inode, struct openmosix_space *space);

/* kernel/openmosix/changes.c */
int openmosix_descriptor_key(u32 fd, struct openmosix_inode_key *key);
struct openmosix_inode_key openmosix_descriptor_name_key(u32 fd);
bool openmosix_descriptor_is_mapped(u32 fd);
bool openmosix_descriptor_is_leased(u32 fd);
bool openmosix_descriptor_has_writer(u32 fd);
bool openmosix_descriptor_is_locked(u32 fd);
bool openmosix_descriptor_is_in_call(u32 fd);
int openmosix_path_to_descriptor(const struct path *path);
bool openmosix_peek_iter(const struct iov_iter *iter, void *to, size_t len);
bool openmosix_may_report_to(const struct cred *recorder);
struct task_struct *openmosix_get_traceable(u32 pid);

/* openmosix/hooks.rs */
void *openmosix_changes_open(struct task_struct *task);
u64 openmosix_report_change(const struct openmosix_change *change);
s64 openmosix_charge_store(const struct openmosix_change *store, bool allocates_late);
int openmosix_reclaim_for_store(const struct openmosix_change *store, s64 generation);
bool openmosix_is_answering(void);
bool openmosix_has_copies(u32 device, u32 user);

#endif /* _LINUX_OPENMOSIX_RECORDER_H */

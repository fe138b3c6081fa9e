/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The home node's side of private files, for openmosix/sys/private_file.rs.
 * See Documentation/openmosix/internals/local.rst.
 */
#ifndef _LINUX_OPENMOSIX_PRIVATE_FILE_H
#define _LINUX_OPENMOSIX_PRIVATE_FILE_H

#include <linux/types.h>

struct file;
struct path;

/* Flags of an mm: the program has opened a file that could become private, and one that it can read. */
#define MMF_OPENMOSIX_WRITES	(MMF_OPENMOSIX + 1)
#define MMF_OPENMOSIX_UPDATES	(MMF_OPENMOSIX + 2)

/**
 * struct openmosix_private_file - an open file that no other descriptor refers to
 * @size: the size of the file
 * @position: the file position
 * @is_readable: the file is open for reading too
 * @appends: the file has O_APPEND
 * @may_defer: nothing but a lack of space or an I/O error could fail a write
 * @is_frozen: a write would wait for a thaw
 */
struct openmosix_private_file {
	u64 size;
	u64 position;
	bool is_readable;
	bool appends;
	bool may_defer;
	bool is_frozen;
};

bool openmosix_may_be_private(struct file *file);
void openmosix_note_output(struct file *file);
bool openmosix_private_path(u32 fd, struct path *path);
bool openmosix_describe_private(u32 fd, const struct path *path, struct openmosix_private_file *out);
bool openmosix_has_space_to_defer(const struct path *path);
struct file *openmosix_reserve_space(const struct path *path, u32 bytes);
void openmosix_release_space(struct file *reserve);
int openmosix_replay_write(u32 fd, u64 offset, const void *data, size_t len);
void openmosix_replay_access(u32 fd);

#endif /* _LINUX_OPENMOSIX_PRIVATE_FILE_H */

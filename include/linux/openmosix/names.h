/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The VFS operations behind the lease table and the name cache, for openmosix/sys/vfs.rs and
 * openmosix/sys/names.rs. See Documentation/openmosix/internals/names.rst.
 */
#ifndef _LINUX_OPENMOSIX_NAMES_H
#define _LINUX_OPENMOSIX_NAMES_H

#include <linux/fs.h>
#include <linux/path.h>

struct mount;

/* Marks in inode->i_openmosix, below the sign bit that either of them implies. */
#define OPENMOSIX_MARK_BLOCKING		0x40000000
#define OPENMOSIX_MARK_NONBLOCKING	0x20000000

static inline bool openmosix_has_mark(const struct inode *inode, u32 mark)
{
	return atomic_read(&inode->i_openmosix) & mark;
}

/* kernel/openmosix/leases.c */
void openmosix_set_marks(struct inode *inode, u32 marks);
bool openmosix_inode_is_idle(struct inode *inode);
bool openmosix_inode_has_writers(struct inode *inode);

/* openmosix/hooks.rs */
void openmosix_break_nonblocking(struct inode *inode);

/* The causes for which a task's lookups are forwarded. See openmosix/sys/names.rs for their names. */
enum openmosix_obstacle {
	OPENMOSIX_OBSTACLE_NONE,
	OPENMOSIX_OBSTACLE_SETTING,
	OPENMOSIX_OBSTACLE_IDS,
	OPENMOSIX_OBSTACLE_LABEL,
	OPENMOSIX_OBSTACLE_AUDIT,
	OPENMOSIX_OBSTACLE_SHARED_FS,
	OPENMOSIX_OBSTACLE_DESCRIPTORS,
	OPENMOSIX_OBSTACLE_FILE_SYSTEM,
};

/**
 * struct openmosix_scope - the state of a task on which its path lookups depend
 * @view: identifies the credentials and the root; 0 if answers must not be cached
 * @cwd: identifies the view and the working directory
 * @fs_version: increases when the root or the working directory changes
 * @obstacle: why @view is 0, or else why relative paths are not cached
 */
struct openmosix_scope {
	u64 view;
	u64 cwd;
	u64 fs_version;
	enum openmosix_obstacle obstacle;
};

/**
 * struct openmosix_place - the identity of a mount and a file
 * @mount: the unique id of the mount
 * @inode: the address of the inode
 * @type: the S_IFMT bits of the mode
 * @is_mount_root: the file is the root of the mount
 * @is_subtree: the mount shows only a part of its file system
 */
struct openmosix_place {
	u64 mount;
	u64 inode;
	u32 type;
	bool is_mount_root;
	bool is_subtree;
};

/* kernel/openmosix/names.c */
u32 openmosix_node_version(void);
void openmosix_change_node_version(void);
u64 openmosix_fs_version(void);
void openmosix_get_scope(bool is_private, u64 salt, struct openmosix_scope *scope);
void openmosix_walk_start(bool at_root, struct path *start);
struct inode *openmosix_path_inode(const struct path *path);
struct mount *openmosix_next_mount(struct mount *mount, struct mount *root);
bool openmosix_reports_changes(const struct inode *inode);
bool openmosix_reports_attributes(const struct path *path);
bool openmosix_updates_atime(const struct path *path);
bool openmosix_identify(const struct path *path, struct openmosix_place *place);
bool openmosix_may_search(const struct path *dir);
int openmosix_walk_child(const struct path *dir, const char *name, size_t len, struct path *child);
bool openmosix_walk_parent(const struct path *dir, struct path *parent);
void openmosix_walk_mounts(struct path *path);
ssize_t openmosix_read_link(const struct path *dir, const struct path *link, char *buf,
			    size_t size);
ssize_t openmosix_list_names(const struct path *dir, char *buf, size_t size, u32 most,
			     bool only_regular);

#endif /* _LINUX_OPENMOSIX_NAMES_H */

/* SPDX-License-Identifier: GPL-2.0-only */
/* The scenes of names_changes.c: a path, and a change to the tree that affects its lookup. */
#ifndef NAMES_SCENES_H
#define NAMES_SCENES_H

#include "integrity.h"
#include <dirent.h>
#include <linux/fs.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/xattr.h>

/* Operations on the tree. Each takes up to two absolute paths. */

#define OPERATION(name)							\
	static void name(__attribute__((unused)) const char *path,	\
			 __attribute__((unused)) const char *to)

/* A descriptor and a mapping that the parent keeps until the end of a scene. */
static int held = -1;
static char *mapping;

static void write_file(const char *path, int flags, const char *text)
{
	int fd = must(open(path, O_WRONLY | flags, 0755));

	must(write(fd, text, strlen(text)));
	must(close(fd));
}

OPERATION(create) { write_file(path, O_CREAT | O_EXCL, "content"); }
OPERATION(delete) { must(remove(path)); }
OPERATION(make_dir) { must(mkdir(path, 0755)); }
OPERATION(move) { must(rename(path, to)); }
OPERATION(exchange) { must(renameat2(AT_FDCWD, path, AT_FDCWD, to, RENAME_EXCHANGE)); }
OPERATION(hard_link) { must(link(path, to)); }
OPERATION(append) { write_file(path, O_APPEND, "more"); }
OPERATION(open_trunc) { write_file(path, O_TRUNC, ""); }
OPERATION(shorten) { must(truncate(path, 1)); }
OPERATION(hold) { held = must(open(path, O_RDWR | O_APPEND)); }
OPERATION(write_held) { must(write(held, "more", 4)); }
OPERATION(store) { *mapping = 'x'; }
OPERATION(deny) { must(chmod(path, 0700)); }
OPERATION(allow) { must(chmod(path, 0755)); }
OPERATION(give) { must(chown(path, UNPRIVILEGED_ID, UNPRIVILEGED_ID)); }
OPERATION(set_xattr) { must(setxattr(path, "trusted.probe", "x", 1, 0)); }
OPERATION(mount_tmpfs) { must(mount("probe", path, "tmpfs", 0, NULL)); }
OPERATION(bind_mount) { must(mount(path, to, NULL, MS_BIND, NULL)); }
OPERATION(noexec) { must(mount(NULL, path, NULL, MS_REMOUNT | MS_BIND | MS_NOEXEC, NULL)); }
OPERATION(noexec_fs) { must(mount(NULL, path, NULL, MS_REMOUNT | MS_NOEXEC, NULL)); }
OPERATION(unmount) { must(umount(path)); }
OPERATION(detach) { must(umount2(path, MNT_DETACH)); }

/* Sets old timestamps, so that the next read updates the atime even with relatime. */
OPERATION(age)
{
	must(utimensat(AT_FDCWD, path, (struct timespec[]){ { 1000, 1 }, { 2000, 2 } }, 0));
}

/* Creates a symbolic link. Its atime is in the future, so lookups do not update it. */
OPERATION(soft_link)
{
	struct timespec times[] = { { time(NULL) + 1000000, 0 }, { 0, UTIME_OMIT } };

	must(symlink(to, path));
	must(utimensat(AT_FDCWD, path, times, AT_SYMLINK_NOFOLLOW));
}

OPERATION(release)
{
	if (held >= 0)
		must(close(held));
	if (mapping)
		must(munmap(mapping, PAGE));
	held = -1;
	mapping = NULL;
}

OPERATION(map)
{
	int fd = must(open(path, O_RDWR));

	mapping = must(mmap(NULL, PAGE, READ_WRITE, MAP_SHARED, fd, 0));
	must(close(fd));
}

OPERATION(allocate)
{
	int fd = must(open(path, O_WRONLY));

	must(fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, 16 * PAGE));
	must(close(fd));
}

OPERATION(read_file)
{
	int fd = must(open(path, O_RDONLY));

	receive_byte(fd);
	must(close(fd));
}

OPERATION(list)
{
	DIR *directory = opendir(path);

	expect(directory && readdir(directory), "%s", strerror(errno));
	must(closedir(directory));
}

OPERATION(set_nodump)
{
	int fd = must(open(path, O_RDONLY)), flags;

	must(ioctl(fd, FS_IOC_GETFLAGS, &flags));
	flags |= FS_NODUMP_FL;
	must(ioctl(fd, FS_IOC_SETFLAGS, &flags));
	must(close(fd));
}

/* Denies the guest's user all access, and leaves the mode 0755. */
OPERATION(deny_by_acl)
{
	const struct {
		struct posix_acl_xattr_header header;
		struct posix_acl_xattr_entry entries[5];
	} acl = {
		{ POSIX_ACL_XATTR_VERSION },
		{ { ACL_USER_OBJ, 7, 0 }, { ACL_USER, 0, UNPRIVILEGED_ID }, { ACL_GROUP_OBJ, 5, 0 },
		  { ACL_MASK, 5, 0 }, { ACL_OTHER, 5, 0 } },
	};

	must(setxattr(path, "system.posix_acl_access", &acl, sizeof(acl), 0));
}

/* Evicts unused inodes, and their leases with them. Affects only a node of a cluster. */
OPERATION(evict)
{
	int fd;

	if (!target_node)
		return;
	fd = must(open(path, O_RDONLY));
	must(syncfs(fd));
	must(close(fd));
	write_file("/proc/sys/vm/drop_caches", 0, "2");
}

struct step {
	void (*operation)(const char *path, const char *to);
	const char *path, *to;
};

#define STEPS 3

struct scene {
	const char *name;
	const char *path;		/* the path that the guest looks up */
	struct step change[STEPS];
	struct step prepare[STEPS];	/* steps before the first lookup */
	const char *cwd;		/* if set, @path is relative to this working directory */
	bool same;			/* the change must not alter any result */
};

#define SCENE(name_, path_, ...) { .name = name_, .path = path_, __VA_ARGS__ }
#define CHANGE(...) .change = { __VA_ARGS__ }
#define PREPARE(...) .prepare = { __VA_ARGS__ }
#define DO(operation, path) { operation, path, NULL }

#define F "a/b/file"
#define NEW "a/b/new"
#define SUB "a/b/sub"

/* The tree with which each scene starts. */
static const struct step tree[] = {
	DO(make_dir, ""), DO(make_dir, "a"), DO(make_dir, "a/b"), DO(make_dir, SUB),
	DO(make_dir, "c"), DO(make_dir, "c/b"), DO(create, F), DO(create, "c/b/file"), DO(age, F),
};

static const struct scene entries[] = {
	SCENE("create", NEW, CHANGE(DO(create, NEW))),
	SCENE("create, parent", "a/b", CHANGE(DO(create, NEW))),
	SCENE("unlink", F, CHANGE(DO(delete, F))),
	SCENE("unlink, ENOTDIR before", F "/x", CHANGE(DO(delete, F))),
	SCENE("unlink and create", F, CHANGE(DO(delete, F), DO(create, F))),
	SCENE("link", F, CHANGE({ hard_link, F, "c/new" })),
	SCENE("link, new name", NEW, CHANGE({ hard_link, "c/b/file", NEW })),
	SCENE("unlink of another link", F, PREPARE({ hard_link, F, "c/new" }),
	      CHANGE(DO(delete, "c/new"))),
	SCENE("mkdir", NEW, CHANGE(DO(make_dir, NEW))),
	SCENE("rmdir", SUB, CHANGE(DO(delete, SUB))),
	SCENE("rmdir and mkdir", SUB "/x",
	      CHANGE(DO(delete, SUB), DO(make_dir, SUB), DO(create, SUB "/x"))),
	SCENE("rmdir of the cwd", ".", .cwd = SUB, CHANGE(DO(delete, SUB))),
	SCENE("new link to a file", NEW, PREPARE({ soft_link, NEW, F }),
	      CHANGE({ soft_link, "c/new", "c/b/file" }, { move, "c/new", NEW })),
	SCENE("new link to a directory", "a/new/file", PREPARE({ soft_link, "a/new", "a/b" }),
	      CHANGE(DO(delete, "a/new"), { soft_link, "a/new", "c/b" })),
	SCENE("create of a link's target", NEW, PREPARE({ soft_link, NEW, "c/new" }),
	      CHANGE(DO(create, "c/new"))),
	{}
};

static const struct scene renames[] = {
	SCENE("rename, source", F, CHANGE({ move, F, "c/new" })),
	SCENE("rename, target", NEW, CHANGE({ move, "c/b/file", NEW })),
	SCENE("rename over the file", F, CHANGE({ move, "c/b/file", F })),
	SCENE("rename of another link", F, PREPARE({ hard_link, F, "c/new" }),
	      CHANGE({ move, "c/new", "c/b/new" })),
	SCENE("rename of an ancestor", F, CHANGE({ move, "a", "z" })),
	SCENE("rename of the cwd, dot", ".", .cwd = "a/b", CHANGE({ move, "a/b", "c/new" })),
	SCENE("rename of the cwd, dot-dot", "..", .cwd = "a/b", CHANGE({ move, "a/b", "c/new" })),
	SCENE("rename of the cwd, sibling", "../b/file", .cwd = "a/b",
	      CHANGE({ move, "a/b", "c/new" })),
	SCENE("rename of the cwd's parent", "../..", .cwd = SUB, CHANGE({ move, "a/b", "c/new" })),
	SCENE("rename over the cwd", ".", .cwd = SUB, CHANGE({ move, "c/b", SUB })),
	SCENE("exchange of files", F, CHANGE({ exchange, "c/b/file", F })),
	SCENE("exchange of ancestors", F, CHANGE({ exchange, "a", "c" })),
	SCENE("exchange with a directory", F "/file", CHANGE({ exchange, F, "c/b" })),
	SCENE("file away and back", F, CHANGE({ move, F, NEW }, { move, NEW, F })),
	SCENE("ancestor away and back", F, .same = true,
	      CHANGE({ move, "a", "z" }, { move, "z", "a" })),
	SCENE("unlink while an ancestor is away", F,
	      CHANGE({ move, "a", "z" }, DO(delete, "z/b/file"), { move, "z", "a" })),
	{}
};

static const struct scene attributes[] = {
	SCENE("write", F, CHANGE(DO(append, F))),
	SCENE("write to an old descriptor", F, PREPARE(DO(hold, F)), CHANGE(DO(write_held, F))),
	SCENE("write to an old descriptor, close", F, PREPARE(DO(hold, F)),
	      CHANGE(DO(write_held, F), DO(release, F))),
	SCENE("truncate", F, CHANGE(DO(shorten, F))),
	SCENE("O_TRUNC", F, CHANGE(DO(open_trunc, F))),
	SCENE("fallocate", F, CHANGE(DO(allocate, F))),
	SCENE("store to an old mapping", F, PREPARE(DO(map, F)), CHANGE(DO(store, F))),
	SCENE("utimes", "c/b/file", CHANGE(DO(age, "c/b/file"))),
	SCENE("atime of a file", F, CHANGE(DO(read_file, F))),
	SCENE("atime of a directory", "a/b", PREPARE(DO(age, "a/b")), CHANGE(DO(list, "a/b"))),
	SCENE("chmod of the file", F, CHANGE(DO(deny, F))),
	SCENE("chmod of an ancestor", F, CHANGE(DO(deny, "a"))),
	SCENE("chmod of an ancestor, ENOENT before", NEW, CHANGE(DO(deny, "a"))),
	SCENE("chmod of the cwd", "file", .cwd = "a/b", CHANGE(DO(deny, "a/b"))),
	SCENE("chmod that grants access", F, PREPARE(DO(deny, F)), CHANGE(DO(allow, F))),
	SCENE("chown", F, PREPARE(DO(deny, F)), CHANGE(DO(give, F))),
	SCENE("ACL of the file", F, CHANGE(DO(deny_by_acl, F))),
	SCENE("ACL of an ancestor", F, CHANGE(DO(deny_by_acl, "a"))),
	SCENE("xattr", F, CHANGE(DO(set_xattr, F))),
	SCENE("chattr", F, CHANGE(DO(set_nodump, F))),
	{}
};

static const struct scene mounts[] = {
	SCENE("mount over an ancestor", F, CHANGE(DO(mount_tmpfs, "a/b"))),
	SCENE("mount over the cwd", "../b/file", .cwd = "a/b", CHANGE(DO(mount_tmpfs, "a/b"))),
	SCENE("bind mount of a directory", F, CHANGE({ bind_mount, "c/b", "a/b" })),
	SCENE("bind mount of a file", F, CHANGE({ bind_mount, "c/b/file", F })),
	SCENE("noexec, bind mount", F, PREPARE({ bind_mount, "c/b", "a/b" }),
	      CHANGE(DO(noexec, "a/b"))),
	SCENE("noexec, file system", F, PREPARE(DO(mount_tmpfs, "a/b"), DO(create, F)),
	      CHANGE(DO(noexec_fs, "a/b"))),
	SCENE("umount, bind mount", F, PREPARE({ bind_mount, "c/b", "a/b" }),
	      CHANGE(DO(unmount, "a/b"))),
	SCENE("umount, file system", NEW, PREPARE(DO(mount_tmpfs, "a/b"), DO(create, NEW)),
	      CHANGE(DO(unmount, "a/b"))),
	SCENE("lazy umount", NEW, PREPARE(DO(mount_tmpfs, "a/b"), DO(create, NEW)),
	      CHANGE(DO(detach, "a/b"))),
	{}
};

static const struct scene evictions[] = {
	SCENE("write after eviction", F, CHANGE(DO(evict, "c"), DO(append, F))),
	SCENE("create after eviction", NEW, CHANGE(DO(evict, "c"), DO(create, NEW))),
	{}
};

/* One scene for each source of invalidations. */
static const struct scene sample[] = {
	SCENE("create", NEW, CHANGE(DO(create, NEW))),
	SCENE("unlink", F, CHANGE(DO(delete, F))),
	SCENE("rename of an ancestor", F, CHANGE({ move, "a", "z" })),
	SCENE("write", F, CHANGE(DO(append, F))),
	SCENE("chmod", F, CHANGE(DO(deny, F))),
	SCENE("mount", F, CHANGE(DO(mount_tmpfs, "a/b"))),
	{}
};

static const struct {
	const char *name;
	const struct scene *scenes;
} tables[] = {
	{ "entries", entries }, { "renames", renames }, { "attributes", attributes },
	{ "mounts", mounts }, { "evictions", evictions }, { "sample", sample },
};

#endif

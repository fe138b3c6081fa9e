/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The interface between the C and Rust parts of oMFS.
 *
 * fs/mfs/client/ implements the VFS tables and passes each operation to openmosix/omfs/client/,
 * which owns leases, open files and retries. On the file's node openmosix/omfs/server/ validates
 * and dispatches the request, and calls the VFS through fs/mfs/server/.
 *
 * The structures from mfs_times to mfs_lock mirror the records of openmosix/pure/wire/files.rs.
 * A change to any structure that travels requires a new protocol version.
 */
#ifndef _LINUX_MFS_H
#define _LINUX_MFS_H

#include <linux/file.h>
#include <linux/path.h>
#include <linux/time64.h>
#include <linux/uio.h>

struct cred;
struct file;
struct inode;
struct page;
struct super_block;

/* The maximum size of the data in one operation. */
#define MFS_DATA	(1 << 20)

/** enum mfs_code - the operations that C sends, and the request fields that each uses */
enum mfs_code {
	MFS_ROOT = 1,		/* finds the node's root directory */
	MFS_LOOKUP,		/* at, name */
	MFS_GETATTR,		/* at, flags: update atime */
	MFS_ACCESS,		/* at, flags: MAY_* */
	MFS_READLINK,		/* at */
	MFS_STATFS,		/* at; returns struct mfs_statfs */
	MFS_CREATE = 8,		/* at, name, flags: O_*, mode; the result is 1 for a new file */
	MFS_TMPFILE,		/* at, flags: O_*, mode */
	MFS_READ = 11,		/* handle, pos */
	MFS_WRITE,		/* handle, pos, data, flags: RWF_APPEND, RWF_DSYNC, RWF_SYNC;
				 * pos2: the cached size of a file that waits for space
				 */
	MFS_READDIR,		/* handle, pos; returns records of struct mfs_entry */
	MFS_FSYNC,		/* handle, pos, len: last byte, flags: data only */
	MFS_SEEK,		/* handle, pos, flags: SEEK_DATA or SEEK_HOLE */
	MFS_FALLOCATE,		/* handle, pos, len, flags: FALLOC_FL_* */
	MFS_COPY,		/* to handle at pos, from handle2 at pos2, len */
	MFS_CLONE,		/* as MFS_COPY, flags: may shorten */
	MFS_LOCK,		/* handle, flags: MFS_LOCK_*, data: struct mfs_lock */
	MFS_MKDIR,		/* at, name, mode */
	MFS_MKNOD,		/* at, name, mode, rdev */
	MFS_SYMLINK,		/* at, name, name2: the target */
	MFS_LINK,		/* at, name, to: the file */
	MFS_UNLINK,		/* at, name */
	MFS_RMDIR,		/* at, name */
	MFS_RENAME,		/* at, name, to, name2, flags: RENAME_* */
	MFS_CHMOD,		/* at, mode */
	MFS_CHOWN,		/* at, uid, gid */
	MFS_UTIMES,		/* at, times: as for utimensat() */
	MFS_TRUNCATE,		/* at or handle, len */
	MFS_GETXATTR,		/* at, name */
	MFS_SETXATTR,		/* at, name, data, flags: XATTR_* */
	MFS_REMOVEXATTR,	/* at, name */
	MFS_LISTXATTR,		/* at */
	MFS_GETFLAGS,		/* at; returns struct mfs_flags */
	MFS_SETFLAGS,		/* at, data: struct mfs_flags */
	MFS_SYNCFS = 42,	/* at */
	MFS_PARENT,		/* at */
	MFS_EXCLUSIVE = 49,	/* handle, flags: readers conflict too; pos of the reply: any client is hard */
	MFS_LOCATE,		/* at; returns its path from the root of its mount */
};

/* Flags of MFS_LOCK. */
#define MFS_LOCK_TEST	0x1
#define MFS_LOCK_WAIT	0x2
#define MFS_LOCK_FLOCK	0x4
#define MFS_LOCK_OFD	0x8

/* The significant bits of a lock owner. */
#define MFS_OWNER	0x7fffffffffffULL

/* Request options; see openmosix/pure/wire/files.rs. */
#define MFS_UNDER_LEASE	0x4
#define MFS_RETAIN	0x8
#define MFS_ORPHANS	0x100

/* Flags of struct mfs_attr. */
#define MFS_HAS_BTIME	0x001
#define MFS_HAS_ACL	0x002	/* the mode alone does not determine permissions */
#define MFS_SQUASHED	0x004	/* the server maps the client's root to nobody */
#define MFS_HAS_CAPS	0x008	/* the file has capabilities */
#define MFS_NO_CAPS	0x010	/* the file system does not support file capabilities */
#define MFS_NOSUID	0x020
#define MFS_NOEXEC	0x040
#define MFS_NOATIME	0x080
#define MFS_INCOHERENT	0x100	/* the server cannot keep shared writable mappings coherent */
#define MFS_OWN_DEVICE	0x200	/* st_dev may differ from that of other files of the mount */

/* The kinds of local access, for mfs_admit(). */
#define MFS_ACCESS_METADATA	0	/* does not wait for writeback that waits for space */
#define MFS_ACCESS_CONTENT	1
#define MFS_ACCESS_COUNTED	2	/* delays the activation of leases while it runs */

/* The kinds of change by a program without a log, for mfs_vfs_unlogged_at(). */
#define MFS_UNLOGGED_ANY	0
#define MFS_UNLOGGED_NAME	1	/* the creation or renaming of the file itself */
#define MFS_UNLOGGED_NOT_APPEND	2	/* any change but an append */
#define MFS_UNLOGGED_KINDS	3

/* The device of a node's root directory, in struct mfs_attr. */
#define MFS_ROOT_DEVICE	0

/**
 * struct mfs_object - the persistent name of a file
 * @mac: authenticates the other fields with a secret of the server
 * @fs: identifies the mount
 * @kind: exportfs type and length of @id, and a hash of the file's birth time
 * @id: the exportfs handle
 */
struct mfs_object {
	u64 mac;
	u64 fs;
	u32 kind;
	u32 id[11];
};

struct mfs_times {
	struct timespec64 atime;
	struct timespec64 mtime;
	struct timespec64 ctime;
};

struct mfs_attr {
	u64 device;
	u64 ino;
	u64 size;
	u64 blocks;
	struct mfs_times times;
	struct timespec64 btime;
	u32 mode;
	u32 nlink;
	u32 uid;
	u32 gid;
	u32 rdev;
	u32 blksize;
	u32 attributes;
	u32 flags;
};

struct mfs_request {
	u16 code;
	u16 umask;
	u32 flags;
	struct mfs_object at;
	struct mfs_object to;
	u64 handle;
	u64 handle2;
	u64 pos;
	u64 pos2;
	u64 len;
	u32 mode;
	u32 rdev;
	u32 uid;
	u32 gid;
	struct mfs_times times;
	u64 options;
	/* Used by Rust only. */
	u64 exempt[4];
	u64 release[8];
};

struct mfs_description {
	struct mfs_attr attr;
	u64 handle;
	u64 lease;
};

struct mfs_reply {
	s64 result;
	u64 pos;
	u64 ticket;
	s64 time;
	struct timespec64 before;
	struct mfs_object object;
	struct mfs_description target;
	struct mfs_description found;
};

/* @pid is negative if the process belongs to another node than the reader. */
struct mfs_lock {
	u64 owner;
	u64 start;
	u64 end;
	s32 pid;
	u32 kind;
};

/* A directory entry. Its name follows, padded to 8 bytes. */
struct mfs_entry {
	u64 ino;
	u64 pos;
	u32 type;
	u32 len;
};

struct mfs_statfs {
	u64 blocks;
	u64 bfree;
	u64 bavail;
	u64 files;
	u64 ffree;
	u32 bsize;
	u32 frsize;
	u32 namelen;
	u32 flags;
	u64 maxbytes;
};

/* The attributes of chattr(1). */
struct mfs_flags {
	u32 flags;
	u32 xflags;
	u32 extsize;
	u32 nextents;
	u32 projid;
	u32 cowextsize;
	u32 has_flags;
	u32 has_xflags;
};

/* The identity under which an operation runs. @groups has @count elements. */
struct mfs_user {
	u32 uid;
	u32 gid;
	u64 caps;
	size_t count;
	const u32 *groups;
};

/**
 * struct mfs_call - an operation of the client
 * @request: its parameters
 * @inodes: the files that it affects, or NULL. The first supplies @request.at, the second
 *	@request.to. The caller keeps their caches right, so their leases are not recalled.
 * @surrender: a file whose lease is returned first, or NULL
 * @files: supply @request.handle and @request.handle2, or NULL
 * @cred: the caller, or NULL for the current task
 * @name: an entry of @request.at or an extended attribute, or NULL
 * @name2: an entry of @request.to or the target of a symlink, or NULL
 * @data: the data to send, or the buffer for the reply's data
 * @parts: @count segments that replace @data
 * @size: the number of bytes to send
 * @room: the number of bytes to receive at most
 * @generation: output: the session that answered
 * @modified: output: the operation has modified the file system
 * @lease: output: a lease on the first inode that covers the result, or 0
 * @reply: output
 */
struct mfs_call {
	struct mfs_request request;
	struct inode *inodes[4];
	struct inode *surrender;
	struct file *files[2];
	const struct cred *cred;
	const char *name;
	const char *name2;
	void *data;
	const struct kvec *parts;
	size_t count;
	size_t size;
	size_t room;
	u32 generation;
	bool modified;
	u64 lease;
	struct mfs_reply reply;
};

/**
 * struct mfs_direct - a descriptor of a deputy that is a file of another node
 * @ref: the reference to the file
 * @file: the file
 * @position: its position
 * @write_flags: the RWF_* flags that its open flags imply
 * @may_read: it is open for reading
 * @may_write: it is open for writing
 * @is_permitted: a read or write has no effect on this node that direct access would lack
 * @is_large: the file is too large to be read through this node's cache
 * @is_private: no other descriptor refers to the open file, and nobody must permit each access
 */
struct mfs_direct {
	struct fd ref;
	struct file *file;
	u64 position;
	u32 write_flags;
	bool may_read;
	bool may_write;
	bool is_permitted;
	bool is_large;
	bool is_private;
};

/**
 * struct mfs_buffers - the user memory of a call that reads or writes
 * @iter: all of the memory; users advance a copy
 * @iov: the array to which @iter refers, or NULL
 */
struct mfs_buffers {
	struct iov_iter iter;
	struct iovec *iov;
};

/* Implemented in Rust, and documented in openmosix/sys/mfs/entry.rs. */
u16 mfs_self(void);
u16 mfs_here(void);
u16 mfs_next_node(u16 after);
bool mfs_trusts(u16 node);
bool mfs_is_awaited(u16 node);
const void *mfs_get_server(u16 node, bool local, bool hard);
void mfs_put_server(const void *server, bool hard);
void mfs_abandon_server(const void *server);
bool mfs_is_reachable(const void *server);
s64 mfs_server_time(const void *server);
long mfs_call(const void *server, struct mfs_call *call);
void mfs_discard(const void *server, struct mfs_call *call);
void *mfs_new_inode_state(const void *server, struct inode *inode);
void mfs_evict_inode_state(struct inode *inode);
void mfs_free_inode_state(void *state);
void mfs_adopt(struct inode *inode, struct mfs_call *call);
u64 mfs_lease(struct inode *inode, bool write);
u64 mfs_writeback_lease(struct inode *inode);
bool mfs_has_attributes(struct inode *inode);
long mfs_wait_responsive(struct inode *inode);
u64 mfs_pin_lease(struct inode *inode);
void mfs_unpin_lease(struct inode *inode);
void mfs_return_lease(struct inode *inode, u64 lease);
void mfs_fault_done(struct inode *inode);
void mfs_note_loss(struct inode *inode, long error, bool is_fatal);
long mfs_take_loss(struct inode *inode);
void *mfs_open(struct inode *inode, u32 flags, u64 lease);
void *mfs_open_created(struct inode *inode, struct mfs_call *call);
void mfs_close(void *state);
bool mfs_is_intact(struct file *file);
bool mfs_has_lost_lock(struct file *file);
long mfs_acquire_lease(struct file *file, bool write, bool required);
struct file *mfs_local_file(struct file *file);
long mfs_admit(struct inode *inode, bool write, u32 kind, u32 wait_ms);
void mfs_vacate(struct super_block *sb, const struct path *mount);
void mfs_keep_deleted(u64 file);
bool mfs_is_logged(void);
bool mfs_is_appending(void);
void mfs_note_lock(struct inode *inode, bool is_exclusive);
void mfs_visit_disk(struct super_block *sb, u64 device);
bool mfs_has_hard_clients(void);
u64 mfs_boot(void);
void mfs_recall_all(void);

/* fs/mfs/client/, for Rust. */
void *mfs_inode_state(struct inode *inode);
void *mfs_file_state(struct file *file);
const struct mfs_object *mfs_inode_object(struct inode *inode);
long mfs_inode_place(struct inode *inode, struct mfs_object *dir, char *name);
u32 mfs_inode_device(struct inode *inode);
u32 mfs_inode_names(struct inode *inode);
bool mfs_has_unsynced_stores(struct inode *inode);
bool mfs_take_appends(struct inode *inode);
u32 mfs_session_id(void);
bool mfs_holds_lost_lock(u16 node);
bool mfs_grab_inode(struct inode *inode);
void mfs_put_inode(struct inode *inode);
void mfs_get_user(const struct cred *cred, struct mfs_user *user);
void mfs_set_attributes(struct inode *inode, const struct mfs_attr *attr, bool delegated);
bool mfs_take_times(struct inode *inode, struct mfs_times *times);
void mfs_break_user_leases(struct inode *inode, bool wait);
void mfs_unmap(struct inode *inode);
long mfs_invalidate(struct inode *inode);
long mfs_retain_pages(struct inode *inode);
void mfs_write_back_all(void);
u64 mfs_lease_clock(void);

/* fs/mfs/client/direct.c */
bool mfs_direct_get(unsigned int fd, bool lock_position, struct mfs_direct *out);
void mfs_direct_put(struct mfs_direct *direct);
long mfs_direct_verify(struct file *file, bool write, s64 pos, size_t len);
void mfs_direct_count(struct file *file, bool write, u64 calls, u64 bytes, u32 generation);
void mfs_direct_seek(struct file *file, s64 pos);
void mfs_direct_expect_writes(struct file *file, u32 generation);
long mfs_import_buffers(u64 addr, u64 count, bool vector, bool write, struct mfs_buffers *out);
bool mfs_check_buffers(const struct mfs_buffers *buffers);
size_t mfs_copy_buffers(const struct mfs_buffers *buffers, size_t skip, struct kvec data);

/* fs/mfs/server/, for Rust. Functions that return long return a negative error on failure. */
void mfs_vfs_set_secret(u64 low, u64 high);
long mfs_vfs_root(struct path *root);
long mfs_vfs_decode(const struct mfs_object *object, struct path *path);
long mfs_vfs_commit(const struct mfs_object *object, bool whole);
long mfs_vfs_commit_early(const struct mfs_object *object, bool whole);
s64 mfs_vfs_unlogged_at(struct inode *inode, u32 kind, s64 synced_at);
long mfs_vfs_dirty_times(const struct path *path);
long mfs_vfs_note_unbuffered(const struct path *path);
bool mfs_vfs_is_mounted(const struct mfs_object *object);
u64 mfs_vfs_mounts_version(void);
bool mfs_vfs_has_failed(const struct mfs_object *object);
long mfs_vfs_encode(const struct path *path, struct mfs_object *object);
long mfs_vfs_absolute_name(const struct path *path, struct kvec buffer);
long mfs_vfs_alias(const struct path *path, u32 index, struct path *found);
long mfs_vfs_mount_name(const struct path *path, struct kvec buffer);

u32 mfs_vfs_links(struct inode *inode);
long mfs_vfs_volume(const struct path *path, struct path *volume);
long mfs_vfs_next_mount(s64 *cursor, struct path *found);
void mfs_vfs_watch_deletions(struct inode *inode);
long mfs_vfs_relink(const struct path *dir, const char *name, const struct path *file);

long mfs_vfs_lookup(const struct path *dir, const char *name, struct path *found);
long mfs_vfs_parent(const struct path *dir, struct path *found);
long mfs_vfs_create(const struct path *dir, const char *name, u32 flags, u32 mode, u16 umask,
		    struct file **file);
long mfs_vfs_tmpfile(const struct path *dir, u32 flags, u32 mode, u16 umask, struct file **file);
long mfs_vfs_mkdir(const struct path *dir, const char *name, u32 mode, u16 umask);
long mfs_vfs_mknod(const struct path *dir, const char *name, u32 mode, u16 umask, u32 rdev);
long mfs_vfs_symlink(const struct path *dir, const char *name, const char *target);
long mfs_vfs_link(const struct path *dir, const char *name, const struct path *file);
long mfs_vfs_remove(const struct path *dir, const char *name, bool directory);
long mfs_vfs_rename(const struct path *dir, const char *name, const struct path *new_dir,
		    const char *new_name, u32 flags);

long mfs_vfs_getattr(const struct path *path, struct mfs_attr *attr);
void mfs_vfs_mtime(const struct path *path, struct timespec64 *mtime);
bool mfs_vfs_is_owner(const struct path *path);
long mfs_vfs_access(const struct path *path, u32 mask, bool read_only);
long mfs_vfs_readlink(const struct path *path, struct kvec buffer);
long mfs_vfs_statfs(const struct path *path, struct kvec buffer);
long mfs_vfs_syncfs(const struct path *path);
long mfs_vfs_chmod(const struct path *path, u32 mode);
long mfs_vfs_chown(const struct path *path, u32 uid, u32 gid);
long mfs_vfs_utimes(const struct path *path, const struct mfs_times *times);
long mfs_vfs_getxattr(const struct path *path, const char *name, struct kvec buffer);
long mfs_vfs_setxattr(const struct path *path, const char *name, struct kvec value, u32 flags);
long mfs_vfs_removexattr(const struct path *path, const char *name);
long mfs_vfs_listxattr(const struct path *path, struct kvec buffer);
long mfs_vfs_getflags(const struct path *path, struct kvec buffer);
long mfs_vfs_setflags(const struct path *path, struct kvec data);

long mfs_vfs_open(const struct path *path, u32 flags, struct file **file);
long mfs_vfs_reopen(const struct path *path, bool write, bool wait, struct file **file);
void mfs_vfs_close(struct file *file);
const struct path *mfs_vfs_path(struct file *file);
bool mfs_vfs_permits(struct file *file, bool write);
bool mfs_vfs_is_executed(struct file *file);
long mfs_vfs_read(struct file *file, s64 pos, struct kvec buffer);
long mfs_vfs_read_pages(struct file *file, s64 pos, size_t len, struct page **pages);
long mfs_vfs_write(struct file *file, s64 *pos, struct kvec data, u32 flags);
long mfs_vfs_transfer(struct file *file, s64 *pos, const struct mfs_buffers *buffers, size_t len,
		      u32 flags);
long mfs_vfs_readdir(struct file *file, s64 *pos, struct kvec buffer);
long mfs_vfs_ftruncate(struct file *file, s64 size);
long mfs_vfs_fallocate(struct file *file, u32 mode, s64 pos, s64 len);
long mfs_vfs_lock(struct file *file, u16 node, struct mfs_lock *lock, u32 flags);
bool mfs_vfs_take_lock_conflict(u16 node);
bool mfs_vfs_has_lock_waiters(struct file *file);
bool mfs_vfs_has_range_lock(struct inode *inode, u16 node);
void mfs_vfs_set_hard(u16 node, bool is_hard);
bool mfs_vfs_has_unpublished_mapping(struct inode *inode);
long mfs_vfs_sync_disk(struct file *file);
bool mfs_vfs_is_volatile(struct super_block *sb);
long mfs_vfs_read_holders(struct super_block *sb, struct kvec buffer);
long mfs_vfs_write_holders(struct super_block *sb, struct kvec record);
long mfs_vfs_sync_holders(struct super_block *sb);
void mfs_vfs_visit_disk(u64 device, u64 disk);
u64 mfs_vfs_disk_key(struct super_block *sb);
u64 mfs_vfs_device_key(struct super_block *sb);
bool mfs_vfs_has_clone(struct super_block *sb);
u64 mfs_vfs_intent(struct file *file);
void mfs_vfs_set_intent(struct file *file, u16 writer);
bool mfs_vfs_has_had_locks(struct inode *inode);
u64 mfs_vfs_history_key(struct inode *inode);
long mfs_vfs_write_back(struct file *file, s64 pos, struct kvec data, const struct mfs_times *times);
void mfs_vfs_start_writeback(struct file *file, s64 pos, size_t len);
void mfs_vfs_delegate_times(struct file *file, bool delegated);
void mfs_vfs_set_times(struct file *file, const struct mfs_times *times);

void mfs_vfs_boot_time(struct timespec64 *time);

bool mfs_vfs_is_directory(struct inode *inode);
bool mfs_vfs_is_leasable(const struct path *path, bool write, bool required);
bool mfs_vfs_has_headroom(const struct path *path);
bool mfs_vfs_is_frozen(struct inode *inode, bool or_freezing);
bool mfs_vfs_is_settled(struct inode *inode);
bool mfs_vfs_has_other_opens(struct inode *inode, bool write, u32 readers, u32 writers);
bool mfs_vfs_unmap(struct file *file, bool write);
bool mfs_vfs_pins_mount(const struct path *path, struct super_block *sb, const struct path *mount);
bool mfs_vfs_blocks_umount(const struct path *path, const struct path *mount);
const struct cred *mfs_vfs_new_cred(const struct mfs_user *user);
const struct cred *mfs_vfs_current_cred(void);
const struct cred *mfs_vfs_begin_serving(const struct cred *cred);
void mfs_vfs_end_serving(const struct cred *previous);
const void **mfs_vfs_exemption(void);
void mfs_vfs_clear_kick(void);

#endif /* _LINUX_MFS_H */

/* SPDX-License-Identifier: GPL-2.0-only */
/* The VFS side of the oMFS client. */
#ifndef _MFS_CLIENT_H
#define _MFS_CLIENT_H

#include <linux/fs.h>
#include <linux/mfs.h>
#include <linux/sched.h>
#include <linux/workqueue.h>

/*
 * Marks a scope in which the current task may use the files below those of this node's oMFS mount.
 * Its recorders know of the change already, and could need the locks that it holds.
 */
DEFINE_LOCK_GUARD_0(mfs_stacked,
		    _T->outer = current->openmosix_stacked; current->openmosix_stacked = true,
		    current->openmosix_stacked = _T->outer, bool outer)

/**
 * struct mfs_super - a file system of a node, or the directory of all nodes
 * @node: the node; 0 for the directory of all
 * @wire: use the network even if @node is this node
 * @local: this node's server is called directly
 * @hard: operations wait for the server without a limit
 * @no_direct: migrated processes access the files through this node
 * @has_direct_writes: a migrated process may have written without this node
 * @server: from mfs_get_server()
 * @root: the root directory
 * @attr: its attributes at mount time
 * @maxbytes: the maximum file size
 * @device: supplies s_dev
 * @spare_dev: the s_dev that the VFS has allocated, and frees
 * @sb: the superblock
 * @release: drops the last active reference on behalf of a worker
 * @reads: runs readahead
 * @writes: runs writeback
 * @lock: protects the following fields
 * @changes: counts the modifications by this node
 * @synced: the value of @changes that has reached the server's disk
 * @generation: the session of the oldest modification after @synced
 */
struct mfs_super {
	u16 node;
	bool wire;
	bool local;
	bool hard;
	bool no_direct;
	bool has_direct_writes;
	const void *server;
	struct mfs_object root;
	struct mfs_attr attr;
	u64 maxbytes;
	struct mfs_device *device;
	dev_t spare_dev;
	struct super_block *sb;
	struct work_struct release;
	struct workqueue_struct *reads;
	struct workqueue_struct *writes;
	spinlock_t lock;
	u64 changes;
	u64 synced;
	u32 generation;
};

/**
 * struct mfs_inode - a file of a node; i_lock protects the fields, i_private has the Rust state
 * @object: the server's name for it
 * @attr: the newest attributes from the server
 * @touched: the server does not have the current timestamps
 * @appended: the cache has taken an append since the last mfs_take_appends(); not under i_lock
 * @device: supplies st_dev if it differs from s_dev, or NULL
 * @writer: the last user who dirtied the cache; writeback is subject to that user's limits
 * @listing: all entries of a directory, or NULL
 * @xattrs: the cached extended attributes
 * @xattr_changes: counts this node's changes of them
 * @backlog: the writeback that waits for its turn in the queue of the file system
 * @backlog_size: its number of bytes
 * @batches: the number of batches in that queue
 * @refusal: the server's error while a batch waits for space, or 0
 * @refused_at: the value of mfs_refusals after that error, or 0 after any other result
 * @stores: counts the shared writable mappings and their write faults
 * @published: its value when the last complete mfs_publish() began
 * @synced: the same for the last one that has synced the file
 * @retry: sends that batch again
 * @flush: see mfs_write_back_detached()
 * @inode: the VFS inode
 */
struct mfs_inode {
	struct mfs_object object;
	struct mfs_attr attr;
	bool touched;
	bool appended;
	struct mfs_device *device;
	const struct cred *writer;
	struct mfs_listing *listing;
	struct hlist_head xattrs;
	unsigned int xattr_changes;
	struct list_head backlog;
	size_t backlog_size;
	unsigned int batches;
	int refusal;
	s64 refused_at;
	atomic_t stores;
	int published;
	int synced;
	struct delayed_work retry;
	struct work_struct flush;
	struct inode inode;
};

/**
 * struct mfs_listing - entries of a directory
 * @users: references
 * @lease: the lease under which they were read
 * @end: the position that follows them
 * @whole: there are no other entries
 * @size: the size of @data
 * @data: records of struct mfs_entry
 */
struct mfs_listing {
	refcount_t users;
	u64 lease;
	loff_t end;
	bool whole;
	size_t size;
	char data[];
};

/**
 * struct mfs_file - an open file
 * @state: from mfs_open()
 * @local: the underlying file, if the server is local
 * @synced: the mapping's error state at open or at the last fsync(); close() reports changes
 * @since: the same, or at the last report by write()
 * @has_direct_writes: as in &struct mfs_super
 * @caches_writes: its opener may read the file, so write() may use the cache
 * @listing: the directory entries that were read last
 * @next: the offset of the first entry that has not been returned
 */
struct mfs_file {
	void *state;
	struct file *local;
	errseq_t synced;
	errseq_t since;
	bool has_direct_writes;
	bool caches_writes;
	struct mfs_listing *listing;
	size_t next;
};

static inline struct mfs_super *mfs_super(const struct super_block *sb)
{
	return sb->s_fs_info;
}

static inline struct mfs_inode *mfs_inode(const struct inode *inode)
{
	return container_of(inode, struct mfs_inode, inode);
}

static inline struct mfs_file *mfs_file(const struct file *file)
{
	return file->private_data;
}

/* Is there data that the server has not acknowledged? */
static inline bool mfs_is_dirty(struct inode *inode)
{
	return mapping_tagged(inode->i_mapping, PAGECACHE_TAG_DIRTY) ||
	       mapping_tagged(inode->i_mapping, PAGECACHE_TAG_WRITEBACK);
}

static inline bool mfs_is_open(const struct inode *inode)
{
	return atomic_read(&inode->i_readcount) || atomic_read(&inode->i_writecount);
}

static inline bool mfs_lacks_space(long error)
{
	return error == -ENOSPC || error == -EDQUOT;
}

/* attr.c */
void mfs_changed(struct inode *inode);
void mfs_write_for(struct inode *inode, const struct file *file);
void mfs_get_times(struct inode *inode, struct mfs_times *times);
int mfs_refresh(struct inode *inode);
u64 mfs_allows(struct inode *inode, int mask);
int mfs_permission(struct mnt_idmap *idmap, struct inode *inode, int mask);
int mfs_update_time(struct inode *inode, enum fs_update_time type, unsigned int flags);
int mfs_getattr(struct mnt_idmap *idmap, const struct path *path, struct kstat *stat, u32 mask,
		unsigned int flags);
int mfs_setattr(struct mnt_idmap *idmap, struct dentry *dentry, struct iattr *attr);

/* backlog.c */
extern atomic64_t mfs_refusals;
int mfs_limit_backlog(struct inode *inode);
void mfs_retry_work(struct work_struct *work);

/* devices.c */
struct mfs_device *mfs_get_device(u16 node, u64 id);
void mfs_put_device(struct mfs_device *device);
dev_t mfs_device_number(const struct mfs_device *device);

/* dir.c */
extern const struct dentry_operations mfs_dentry_operations;
extern const struct inode_operations mfs_dir_inode_operations;
int mfs_follow_move(struct inode *dir, bool may_block);

/* direct.c */
void __mfs_count_traffic(struct inode *inode, u64 bytes);
void mfs_count_traffic(struct inode *inode, u64 bytes);

/* export.c */
extern const struct export_operations mfs_export_operations;

/* file.c */
extern const struct file_operations mfs_file_operations;
extern const struct file_operations mfs_dir_operations;
int mfs_attach_file(struct file *file, void *state);

/* inode.c */
struct inode *mfs_get_inode(struct super_block *sb, const struct mfs_object *object,
			    const struct mfs_attr *attr);
bool mfs_is_inode(struct inode *inode, const struct mfs_object *object);
int mfs_fileattr_get(struct dentry *dentry, struct file_kattr *attr);
int mfs_fileattr_set(struct mnt_idmap *idmap, struct dentry *dentry, struct file_kattr *attr);

/* Indices into task_struct.openmosix_links. */
enum { MFS_LINK_MAGIC, MFS_LINK_LASTEXEC, MFS_LINK_SELECTED, MFS_PATH_STATE };

/* The state of the current task's path operation, which the VFS does not pass to oMFS. */
#define MFS_PATH_CREATING	BIT(0)		/* open() with O_CREAT */
#define MFS_PATH_MAGIC		BIT(1)		/* that open() has followed /mfs/magic */
#define MFS_PATH_RETRYING	BIT(2)		/* the path walk is repeated after ESTALE */
#define MFS_PATH_RETAINED	BIT(3)		/* a server has retained a file for this attempt */
#define MFS_PATH_RETRIES	GENMASK(7, 4)	/* the repetitions of the system call */

static inline u16 *mfs_path_state(void)
{
	return &current->openmosix_links[MFS_PATH_STATE];
}

/* links.c */
u16 mfs_follow_magic(void);
u16 mfs_follow_lastexec(void);
u16 mfs_follow_selected(void);

/* list.c */
void mfs_put_listing(struct mfs_listing *listing);
void mfs_forget_listing(struct inode *inode);
int mfs_iterate(struct file *file, struct dir_context *context);
loff_t mfs_llseek_dir(struct file *file, loff_t pos, int whence);

/* lock.c */
int mfs_lock(struct file *file, int cmd, struct file_lock *lock);
int mfs_flock(struct file *file, int cmd, struct file_lock *lock);
void mfs_publish(struct file *file);
int mfs_sync_range(struct file *file, loff_t start, loff_t end, int datasync);
int mfs_setlease(struct file *file, int arg, struct file_lease **lease, void **priv);

/* mmap.c */
int mfs_mmap(struct file *file, struct vm_area_struct *vma);

/* nodes.c */
struct mount;
struct inode *mfs_nodes_root(struct super_block *sb);
bool mfs_is_on_own_node(const struct mount *mount);

/* own.c */
#define MFS_STAGE	".binding"
/* The flags that restrict a mount. Those of the mount at /mfs hold for all that is below it. */
#define MFS_MOUNT_LIMITS	(MNT_READONLY | MNT_NOSUID | MNT_NODEV | MNT_NOEXEC | MNT_NOSYMFOLLOW)

int mfs_bind_own(const struct path *at);
bool mfs_has_bound(void);
bool mfs_is_binding(void);
dev_t mfs_bound_device(const struct path *at);

/* pages.c */
extern const struct address_space_operations mfs_address_space_operations;
ssize_t mfs_write_cached(struct kiocb *iocb, struct iov_iter *from, u64 lease);
int mfs_write_back(struct inode *inode, loff_t start, loff_t end);
int mfs_write_back_since(struct inode *inode, loff_t start, loff_t end, s64 since);
void mfs_write_back_detached(struct inode *inode);
int mfs_wait_unlocked(struct address_space *mapping);
void mfs_flush_work(struct work_struct *work);
int mfs_start_pages(struct mfs_super *super);

/* super.c */
void mfs_note_change(struct mfs_super *super, u32 generation);
long mfs_do(struct inode *inode, struct mfs_call *call);
long mfs_do_file(struct file *file, struct mfs_call *call);
struct vfsmount *mfs_automount(struct path *path);

/* xattrs.c */
extern const struct xattr_handler * const mfs_xattr_handlers[];
void mfs_forget_xattrs(struct inode *inode);
ssize_t mfs_listxattr(struct dentry *dentry, char *list, size_t size);
struct posix_acl *mfs_get_inode_acl(struct inode *inode, int type, bool rcu);
struct posix_acl *mfs_get_acl(struct mnt_idmap *idmap, struct dentry *dentry, int type);
int mfs_set_acl(struct mnt_idmap *idmap, struct dentry *dentry, struct posix_acl *acl, int type);

#endif /* _MFS_CLIENT_H */

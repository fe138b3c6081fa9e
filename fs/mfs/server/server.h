/* SPDX-License-Identifier: GPL-2.0-only */
/* Declarations shared by the VFS calls of the oMFS server. */
#ifndef _MFS_SERVER_H
#define _MFS_SERVER_H

#include <linux/fs.h>
#include <linux/mfs.h>

struct file_lock_core;

/* The open flags that a client may pass. For O_SYNC the client sends MFS_FSYNC. */
#define MFS_OPEN_FLAGS	(O_ACCMODE | O_APPEND | O_NOATIME | O_DIRECTORY | O_EXCL)

s64 mfs_latest_uptime(struct timespec64 time, s64 lag);
bool mfs_is_exported(struct super_block *sb);
int mfs_any_name(void *context, struct dentry *dentry);
bool mfs_is_coherent(const struct inode *inode);
bool mfs_is_volume(const struct path *dir);
long mfs_sync_super(struct super_block *sb, bool may_wait);
bool mfs_has_failed(struct vfsmount *mnt);
bool mfs_has_pinned_pages(struct address_space *mapping);
long mfs_return_file(struct file *opened, struct file **file);
void mfs_drop_locks(struct file *file);
struct file *mfs_real_file(struct file *file);
bool mfs_has_client_locks(struct inode *inode, u16 except);
bool mfs_has_unlogged_writers(struct inode *inode);
bool mfs_has_dirty_pages(struct file *file);
void mfs_sync_quietly(struct file *file, bool datasync);
void mfs_end_intent(struct file *file);
void mfs_update_intent(struct inode *inode, const struct file_lock_core *request);
void mfs_for_each_writable(struct inode *locked, bool (*test)(struct file *, struct inode *),
			   void (*work)(struct file *));
u64 mfs_device_id(const struct path *path, const struct kstat *stat);
struct super_block *mfs_trylock_disk(u64 device, u64 disk);
void mfs_forget_mount(struct vfsmount *mnt);
void mfs_follow_remount(struct vfsmount *mnt);
struct fs_struct *mfs_switch_fs(struct fs_struct *fs);

#endif /* _MFS_SERVER_H */

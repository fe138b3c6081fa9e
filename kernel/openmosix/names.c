// SPDX-License-Identifier: GPL-2.0-only
/*
 * The home node's side of the name cache: the state of a task on which its path lookups depend, and
 * the single steps of the walk in openmosix/pure/names/walk.rs.
 */
#include <linux/audit.h>
#include <linux/cred.h>
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/fileattr.h>
#include <linux/fs_struct.h>
#include <linux/magic.h>
#include <linux/namei.h>
#include <linux/once.h>
#include <linux/openmosix/names.h>
#include <linux/sched/signal.h>
#include <linux/security.h>
#include <linux/siphash.h>
#include <linux/slab.h>
#include <linux/user_namespace.h>

#include "../../fs/mount.h"

/* ---- the scope of a task ---- */

static atomic_t node_changes;

/* Audit rules have to see every call. */
static bool has_audit_rules(void)
{
#ifdef CONFIG_AUDITSYSCALL
	return READ_ONCE(audit_n_rules);
#else
	return false;
#endif
}

/**
 * openmosix_node_version - get a number that changes with all that no lease covers
 *
 * That is any change of any mount, the first audit rule, and each call of
 * openmosix_change_node_version().
 */
u32 openmosix_node_version(void)
{
	return raw_read_seqcount(&mount_lock.seqcount) + atomic_read(&node_changes) +
	       (has_audit_rules() ? BIT(31) : 0);
}

/**
 * openmosix_change_node_version - make all nodes discard their answers, without sleeping
 */
void openmosix_change_node_version(void)
{
	atomic_inc_return(&node_changes);
}

/**
 * openmosix_fs_version - get the @fs_version of the current task's &struct openmosix_scope
 */
u64 openmosix_fs_version(void)
{
	return read_seqbegin(&current->fs->seq);
}

/* Does access() check the same permissions as other calls? See access_need_override_creds(). */
static bool has_uniform_ids(const struct cred *cred)
{
	bool is_root = uid_eq(cred->uid, make_kuid(cred->user_ns, 0));

	return uid_eq(cred->uid, cred->fsuid) && gid_eq(cred->gid, cred->fsgid) &&
	       (is_root ? cap_isidentical(cred->cap_effective, cred->cap_permitted) :
			  cap_isclear(cred->cap_effective));
}

/* The ids that stat() reports change once, when the maps of a new user namespace are written. */
static bool has_id_maps(const struct user_namespace *ns)
{
	return READ_ONCE(ns->uid_map.nr_extents) && READ_ONCE(ns->gid_map.nr_extents);
}

/* Does the current task's only AppArmor profile have the mode "unconfined", which allows everything? */
static bool allows_everything(const char *profile)
{
	char *attribute __free(kfree) = NULL;
	static const char mode[] = " (unconfined)\n";
	int len;

	if (!strcmp(profile, "unconfined"))
		return true;
	/* The attribute hides the profiles of outer namespaces in a stack. */
	if (strstr(profile, "//&"))
		return false;
	len = security_getprocattr(current, LSM_ID_APPARMOR, "current", &attribute) - strlen(mode);
	return len > 0 && !memcmp(attribute + len, mode, strlen(mode));
}

/* Does a security module decide on the lookups of the current task by a policy that may change? */
static bool is_confined(void)
{
	/* The kernel's label is AppArmor's "unconfined", which no policy can replace. */
	static bool is_kernel_unconfined;
	struct lsm_prop prop, kernel_prop;
	struct lsm_context label;
	bool confined, is_kernel;

	security_current_getlsmprop_subj(&prop);
	if (!lsmprop_is_set(&prop))
		return false;
	/* Most tasks have that label, and formatting it for each call would be slow. */
	security_task_getlsmprop_obj(&init_task, &kernel_prop);
	is_kernel = !memcmp(&prop, &kernel_prop, sizeof(prop));
	if (is_kernel && READ_ONCE(is_kernel_unconfined))
		return false;
	if (security_lsmprop_to_secctx(&prop, &label, LSM_ID_UNDEF) < 0)
		return true;
	confined = label.id != LSM_ID_APPARMOR || !allows_everything(label.context);
	if (is_kernel && !confined && !strcmp(label.context, "unconfined"))
		WRITE_ONCE(is_kernel_unconfined, true);
	security_release_secctx(&label);
	return confined;
}

/* Can another process change the root or the working directory of the current task? */
static bool shares_fs(void)
{
	int users = READ_ONCE(current->fs->users);
	struct task_struct *thread;

	if (users == 1)
		return false;
	guard(rcu)();
	for_each_thread(current, thread)
		users -= READ_ONCE(thread->fs) == current->fs;
	return users;
}

/* Without a free descriptor, open() fails with EMFILE before it looks at the path. */
static bool has_free_fd(void)
{
	struct files_struct *files = current->files;
	struct fdtable *table;

	guard(rcu)();
	table = files_fdtable(files);
	return find_next_zero_bit(table->open_fds, table->max_fds, READ_ONCE(files->next_fd)) <
	       rlimit(RLIMIT_NOFILE);
}

static enum openmosix_obstacle find_obstacle(const struct cred *cred)
{
	if (!has_uniform_ids(cred) || !has_id_maps(cred->user_ns))
		return OPENMOSIX_OBSTACLE_IDS;
	if (is_confined())
		return OPENMOSIX_OBSTACLE_LABEL;
	if (audit_context() && has_audit_rules())
		return OPENMOSIX_OBSTACLE_AUDIT;
	if (shares_fs())
		return OPENMOSIX_OBSTACLE_SHARED_FS;
	return has_free_fd() ? OPENMOSIX_OBSTACLE_NONE : OPENMOSIX_OBSTACLE_DESCRIPTORS;
}

static bool is_overlay(const struct inode *inode)
{
	return inode->i_sb->s_magic == OVERLAYFS_SUPER_MAGIC;
}

/* An overlay does not support changes of its layers that bypass it. */
static bool reports_names(const struct inode *inode)
{
	return openmosix_reports_changes(inode) || is_overlay(inode);
}

static u64 hash_path(u64 seed, const struct path *path, const siphash_key_t *key)
{
	return siphash_3u64(seed, real_mount(path->mnt)->mnt_id_unique,
			    (unsigned long)d_inode(path->dentry), key);
}

static u64 hash_cred(const struct cred *cred, const siphash_key_t *key)
{
	const struct group_info *groups = cred->group_info;

	return siphash_4u64((u64)__kuid_val(cred->uid) << 32 | __kgid_val(cred->gid),
			    cred->cap_effective.val, cred->user_ns->ns.ns_id,
			    siphash(groups->gid, groups->ngroups * sizeof(kgid_t), key), key);
}

/**
 * openmosix_get_scope - describe the state on which the current task's lookups depend
 * @is_private: the view must differ from that of every other process
 * @salt: a further number on which the view depends
 * @scope: filled in
 *
 * The numbers are hashes with a secret key, so a user cannot obtain the view of another.
 */
void openmosix_get_scope(bool is_private, u64 salt, struct openmosix_scope *scope)
{
	const struct cred *cred = current_cred();
	struct fs_struct *fs = current->fs;
	static siphash_aligned_key_t key;
	u64 user;

	*scope = (struct openmosix_scope){
		.fs_version = openmosix_fs_version(),
		.obstacle = find_obstacle(cred),
	};
	if (scope->obstacle)
		return;
	get_random_once(&key, sizeof(key));
	user = hash_cred(cred, &key) ^ salt;
	if (is_private)
		user = siphash_3u64(user, current->tgid, current->group_leader->start_time, &key);
	read_seqlock_excl(&fs->seq);
	scope->view = hash_path(user, &fs->root, &key);
	scope->cwd = hash_path(scope->view, &fs->pwd, &key);
	if (!reports_names(d_inode(fs->pwd.dentry)))
		scope->obstacle = OPENMOSIX_OBSTACLE_FILE_SYSTEM;
	read_sequnlock_excl(&fs->seq);
}

/* ---- the steps of a walk ---- */

/**
 * openmosix_walk_start - get a reference to the current task's root or working directory
 */
void openmosix_walk_start(bool at_root, struct path *start)
{
	if (at_root)
		get_fs_root(current->fs, start);
	else
		get_fs_pwd(current->fs, start);
}

struct inode *openmosix_path_inode(const struct path *path)
{
	return d_inode(path->dentry);
}

/**
 * openmosix_reports_changes - check whether every change of a file passes the VFS hooks
 * @inode: the file
 *
 * That is not so on network, stacked or synthetic file systems. The names in an encrypted directory
 * change when its key is added or removed. The files of the kernel's own tmpfs mounts do not count
 * their writers.
 */
bool openmosix_reports_changes(const struct inode *inode)
{
	const struct super_block *sb = inode->i_sb;

	return (sb->s_magic == EXT4_SUPER_MAGIC || sb->s_magic == XFS_SUPER_MAGIC ||
		sb->s_magic == BTRFS_SUPER_MAGIC || sb->s_magic == TMPFS_MAGIC) &&
	       !(sb->s_flags & (SB_KERNMOUNT | SB_NOUSER)) && !IS_ENCRYPTED(inode);
}

/**
 * openmosix_identify - identify a file that a walk has reached
 * @path: the file
 * @place: filled in
 *
 * Return: false if answers that depend on the file must not be cached.
 */
bool openmosix_identify(const struct path *path, struct openmosix_place *place)
{
	struct inode *inode = d_inode(path->dentry);

	*place = (struct openmosix_place){
		.mount = real_mount(path->mnt)->mnt_id_unique,
		.inode = (unsigned long)inode,
		.type = inode->i_mode & S_IFMT,
		.is_mount_root = path->dentry == path->mnt->mnt_root,
		.is_subtree = path->mnt->mnt_root != inode->i_sb->s_root,
	};
	return reports_names(inode) && !IS_DEADDIR(inode);
}

/**
 * openmosix_reports_attributes - check whether the lease on a file covers its attributes
 * @path: a file that has a lease
 *
 * On an overlay, copying a file up changes all directories above it, and a shared mapping keeps
 * only the file of the upper layer open.
 */
bool openmosix_reports_attributes(const struct path *path)
{
	return !is_overlay(d_inode(path->dentry)) ||
	       (!d_is_dir(path->dentry) && !inode_is_open_for_write(d_real_inode(path->dentry)));
}

bool openmosix_may_search(const struct path *dir)
{
	return !path_permission(dir, MAY_EXEC);
}

/**
 * openmosix_walk_mounts - replace a mount point by the root of the topmost mount on it
 */
void openmosix_walk_mounts(struct path *path)
{
	while (d_mountpoint(path->dentry) && follow_down_one(path))
		;
}

/**
 * openmosix_next_mount - get the mount after @mount in the tree below @root, or NULL after the last
 * @mount: a mount of the tree
 * @root: its first mount
 *
 * Context: under mount_lock.
 */
struct mount *openmosix_next_mount(struct mount *mount, struct mount *root)
{
	struct list_head *next = mount->mnt_mounts.next;

	while (next == &mount->mnt_mounts) {
		if (mount == root)
			return NULL;
		next = mount->mnt_child.next;
		mount = mount->mnt_parent;
	}
	return list_entry(next, struct mount, mnt_child);
}

/**
 * openmosix_walk_child - look up a name, without following links or mounts
 * @dir: the directory
 * @name: one component other than "." and ".."
 * @len: its length
 * @child: receives a reference
 *
 * Return: 0 or -errno.
 */
int openmosix_walk_child(const struct path *dir, const char *name, size_t len, struct path *child)
{
	struct dentry *dentry = lookup_one_positive_unlocked(mnt_idmap(dir->mnt),
							     &QSTR_LEN(name, len), dir->dentry);

	if (IS_ERR(dentry))
		return PTR_ERR(dentry);
	*child = (struct path){ .mnt = mntget(dir->mnt), .dentry = dentry };
	return 0;
}

/**
 * openmosix_walk_parent - find the directory of the same file system that contains a directory
 * @dir: the directory
 * @parent: receives a reference; may lie outside the mount
 *
 * Return: false if there is none.
 */
bool openmosix_walk_parent(const struct path *dir, struct path *parent)
{
	if (IS_ROOT(dir->dentry))
		return false;
	*parent = (struct path){ .mnt = mntget(dir->mnt), .dentry = dget_parent(dir->dentry) };
	return true;
}

/**
 * openmosix_updates_atime - check whether reading a file would update its access time
 * @path: the file
 *
 * Unlike atime_needs_update(), this does not depend on the current tick.
 */
bool openmosix_updates_atime(const struct path *path)
{
	struct inode *inode = d_inode(path->dentry);
	struct timespec64 atime = inode_get_atime(inode), mtime = inode_get_mtime(inode);
	struct timespec64 ctime = inode_get_ctime(inode);
	int flags = path->mnt->mnt_flags;

	if (__mnt_is_readonly(path->mnt) || flags & MNT_NOATIME || inode->i_flags & S_NOATIME ||
	    (flags & MNT_NODIRATIME && S_ISDIR(inode->i_mode)))
		return false;
	return !(flags & MNT_RELATIME) || timespec64_compare(&mtime, &atime) >= 0 ||
	       timespec64_compare(&ctime, &atime) >= 0 || atime_needs_update(path, inode);
}

/**
 * openmosix_read_link - copy the target of a symbolic link, without a terminating NUL
 * @dir: the directory that contains the link
 * @link: the link
 * @buf: the destination
 * @size: its size
 *
 * Return: the length, or -errno if answers that depend on the link must not be cached.
 */
ssize_t openmosix_read_link(const struct path *dir, const struct path *link, char *buf, size_t size)
{
	DEFINE_DELAYED_CALL(done);
	const char *target;
	ssize_t len;

	/* fs.protected_symlinks applies in such a directory, and depends on the link's owner. */
	if ((d_inode(dir->dentry)->i_mode & (S_ISVTX | S_IWOTH)) == (S_ISVTX | S_IWOTH) ||
	    openmosix_updates_atime(link))
		return -EAGAIN;
	target = vfs_get_link(link->dentry, &done);
	if (IS_ERR_OR_NULL(target))
		return -EINVAL;
	len = strlen(target);
	if (len <= size)
		memcpy(buf, target, len);
	do_delayed_call(&done);
	return len <= size ? len : -ENAMETOOLONG;
}

/* ---- the names in a directory ---- */

struct name_list {
	struct dir_context ctx;
	struct dentry *dir;
	bool only_regular;
	char *next, *end;
	u32 room;
	bool is_full;
};

static bool may_be_mount_point(struct dentry *dir, const char *name, int len)
{
	struct dentry *dentry = try_lookup_noperm(&QSTR_LEN(name, len), dir);
	bool is_mounted;

	/* A mount keeps its mount point in the dcache. */
	if (IS_ERR_OR_NULL(dentry))
		return dentry;
	is_mounted = d_mountpoint(dentry);
	dput(dentry);
	return is_mounted;
}

static bool add_name(struct dir_context *ctx, const char *name, int len, loff_t offset, u64 ino,
		     unsigned int type)
{
	struct name_list *list = container_of(ctx, struct name_list, ctx);

	list->is_full |= !list->room || len >= list->end - list->next;
	if (list->is_full)
		return false;
	list->room--;
	/* A symbolic link can be mounted on a regular file. */
	if (list->only_regular && (type != DT_REG || may_be_mount_point(list->dir, name, len)))
		return true;
	memcpy(list->next, name, len);
	list->next[len] = '\0';
	list->next += len + 1;
	return true;
}

/* Does a lookup in @dir find only the names that reading it returns? */
static bool lists_all_names(const struct path *dir)
{
	struct inode *inode = d_inode(dir->dentry);
	struct file_kattr attr = {};

	if (!openmosix_reports_changes(inode) || IS_CASEFOLDED(inode))
		return false;
	/* XFS can ignore the case in a whole file system. */
	return inode->i_sb->s_magic != XFS_SUPER_MAGIC ||
	       (!vfs_fileattr_get(dir->dentry, &attr) && !(attr.fsx_xflags & FS_XFLAG_CASEFOLD));
}

static int read_names(const struct path *dir, struct name_list *list)
{
	struct file *file __free(fput) = NULL;
	u32 before;
	int ret;

	if (!lists_all_names(dir))
		return -EOPNOTSUPP;
	file = dentry_open_nonotify(dir, O_RDONLY | O_DIRECTORY | O_NOATIME | O_LARGEFILE,
				    current_cred());
	if (IS_ERR(file))
		return PTR_ERR(file);
	do {
		before = list->room;
		ret = iterate_dir(file, &list->ctx);
	} while (!ret && !list->is_full && list->room != before);
	/* A file system may stop early without an error. */
	if (fatal_signal_pending(current))
		return -EINTR;
	return ret ?: list->is_full ? -E2BIG : 0;
}

/**
 * openmosix_list_names - read the names in a directory, unnoticed by programs
 * @dir: the directory
 * @buf: receives the names, each with a terminating NUL
 * @size: its size
 * @most: the highest number of names in the directory
 * @only_regular: list only the names that certainly lead to a regular file
 *
 * All names only make a Bloom filter, which needs no permission to read the directory. The names of
 * regular files leave this node as they are, so the caller must have that permission for them.
 *
 * Return: the number of bytes, -E2BIG, -EOPNOTSUPP if a lookup may find other names, or -errno.
 */
ssize_t openmosix_list_names(const struct path *dir, char *buf, size_t size, u32 most,
			     bool only_regular)
{
	struct name_list list = {
		.ctx = { .actor = add_name, .count = INT_MAX },
		.dir = dir->dentry,
		.only_regular = only_regular,
		.next = buf,
		.end = buf + size,
		.room = most,
	};

	if (only_regular && path_permission(dir, MAY_READ))
		return -EACCES;
	scoped_with_kernel_creds()
		return read_names(dir, &list) ?: list.next - buf;
}

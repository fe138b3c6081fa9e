// SPDX-License-Identifier: GPL-2.0-only
/*
 * oMFS: the files of every node at /mfs/<node>.
 *
 * The mount itself is a directory of nodes. Each of their file systems is mounted below
 * it when somebody goes there, so that each has a device number, free space, and
 * limits of its own; after a while without use it is unmounted.
 */
#include <linux/fs_context.h>
#include <linux/fs_parser.h>
#include <linux/fs_struct.h>
#include <linux/init.h>
#include <linux/module.h>
#include <linux/mount.h>
#include <linux/pagemap.h>
#include <linux/seq_file.h>
#include <linux/slab.h>
#include <linux/statfs.h>
#include <linux/workqueue.h>

#include "mfs.h"

/* "mfs". */
#define MFS_MAGIC	0x6d6673

/* Between two looks for file systems that nobody uses; at the second one they go. */
#define EXPIRY	(5 * 60 * HZ)

/* Pages that are read before somebody asks for them: several operations at once. */
#define READAHEAD	(8 * MFS_DATA / PAGE_SIZE)

static struct kmem_cache *inodes;
static LIST_HEAD(automounts);

static void expire(struct work_struct *work);
static DECLARE_DELAYED_WORK(expiry, expire);

static struct inode *new_inode_in(struct super_block *sb)
{
	struct mfs_inode *inode = alloc_inode_sb(sb, inodes, GFP_KERNEL);

	if (!inode)
		return NULL;
	memset(inode, 0, offsetof(struct mfs_inode, inode));
	INIT_LIST_HEAD(&inode->backlog);
	INIT_DELAYED_WORK(&inode->retry, mfs_retry_work);
	INIT_WORK(&inode->flush, mfs_flush_work);
	return &inode->inode;
}

static void free_inode(struct inode *inode)
{
	if (inode->i_private) {
		mfs_free_inode_state(inode->i_private);
		if (S_ISLNK(inode->i_mode))
			kfree(inode->i_link);
	}
	kmem_cache_free(inodes, mfs_inode(inode));
}

static void evict_inode(struct inode *inode)
{
	truncate_inode_pages_final(&inode->i_data);
	if (inode->i_private) {
		mfs_forget_listing(inode);
		mfs_forget_xattrs(inode);
		mfs_evict_inode_state(inode);
	}
	clear_inode(inode);
	put_cred(mfs_inode(inode)->writer);
	mfs_put_device(mfs_inode(inode)->device);
}

static void release_super(struct work_struct *work)
{
	deactivate_super(container_of(work, struct mfs_super, release)->sb);
}

static void put_active(struct super_block *sb)
{
	if (!atomic_add_unless(&sb->s_active, -1, 1))
		queue_work(system_dfl_wq, &mfs_super(sb)->release);
}

/* Workers keep the superblock active, so that unmounting neither races with them nor waits. */
bool mfs_grab_inode(struct inode *inode)
{
	if (!atomic_inc_not_zero(&inode->i_sb->s_active))
		return false;
	if (igrab(inode))
		return true;
	put_active(inode->i_sb);
	return false;
}

void mfs_put_inode(struct inode *inode)
{
	struct super_block *sb = inode->i_sb;

	iput(inode);
	put_active(sb);
}

void mfs_get_user(const struct cred *cred, struct mfs_user *user)
{
	cred = cred ?: current_cred();
	*user = (struct mfs_user){
		.uid = from_kuid(&init_user_ns, cred->fsuid),
		.gid = from_kgid(&init_user_ns, cred->fsgid),
		/* Capabilities in a user namespace mean nothing on another node. */
		.caps = cred->user_ns == &init_user_ns ? cred->cap_effective.val : 0,
		.count = cred->group_info->ngroups,
		.groups = (const u32 *)cred->group_info->gid,
	};
}

u64 mfs_lease_clock(void)
{
	return ktime_to_ms(ktime_get_coarse_boottime());
}

/** mfs_note_change - record a modification that the server has acknowledged in session @generation */
void mfs_note_change(struct mfs_super *super, u32 generation)
{
	guard(spinlock)(&super->lock);
	if (super->changes++ == super->synced)
		super->generation = generation;
}

/** mfs_do - execute an operation whose target is @inode; returns its result or an error */
long mfs_do(struct inode *inode, struct mfs_call *call)
{
	struct mfs_super *super = mfs_super(inode->i_sb);
	long result;

	call->inodes[0] = inode;
	call->request.umask = current->fs ? current_umask() : 0;
	scoped_guard(mfs_stacked)
		result = mfs_call(super->server, call);
	if (call->modified)
		mfs_note_change(super, call->generation);
	return result;
}

/** mfs_do_file - execute an operation on an open file */
long mfs_do_file(struct file *file, struct mfs_call *call)
{
	call->files[0] = file;
	return mfs_do(file_inode(file), call);
}

static int write_back_super(struct super_block *sb)
{
	s64 since = atomic64_read(&mfs_refusals);
	struct inode *inode, *previous = NULL;
	int error = 0;

	spin_lock(&sb->s_inode_list_lock);
	list_for_each_entry(inode, &sb->s_inodes, i_sb_list) {
		if (error == -EINTR || !mfs_is_dirty(inode) || !igrab(inode))
			continue;
		spin_unlock(&sb->s_inode_list_lock);
		iput(previous);
		previous = inode;
		error = mfs_write_back_since(inode, 0, LLONG_MAX, since) ?: error;
		spin_lock(&sb->s_inode_list_lock);
	}
	spin_unlock(&sb->s_inode_list_lock);
	iput(previous);
	return error;
}

static int sync_fs(struct super_block *sb, int wait)
{
	struct mfs_call call = { .request.code = MFS_SYNCFS };
	struct mfs_super *super = mfs_super(sb);
	u64 changes;
	long error;

	/* At unmount the server already has all data. */
	if (!wait || !super->node || !atomic_read(&sb->s_active))
		return 0;
	error = write_back_super(sb);
	changes = READ_ONCE(super->changes);
	if (error == -EINTR || (changes == READ_ONCE(super->synced) && !super->local &&
				!READ_ONCE(super->has_direct_writes)))
		return error;
	error = mfs_do(d_inode(sb->s_root), &call) ?: error;
	guard(spinlock)(&super->lock);
	if (error || changes <= super->synced)
		return error;
	super->synced = changes;
	/* Changes of an earlier session may have been lost in a crash, unless they were repeated. */
	return xchg(&super->generation, call.generation) == call.generation || super->hard ? 0 : -EIO;
}

static int ask_statfs(const struct mfs_super *super, const struct mfs_object *at,
		      struct mfs_statfs *told)
{
	struct mfs_call call = {
		.request = { .code = MFS_STATFS, .at = *at },
		.data = told,
		.room = sizeof(*told),
	};

	return min(mfs_call(super->server, &call), 0);
}

/* Group and project quotas depend on the directory. A request for a file could recall its lease. */
static int ask_directory_statfs(struct dentry *dentry, struct mfs_statfs *told)
{
	struct dentry *dir = d_is_dir(dentry) ? dget(dentry) : dget_parent(dentry);
	const struct mfs_super *super = mfs_super(dentry->d_sb);
	int error = -ESTALE;

	if (d_is_dir(dir))
		error = ask_statfs(super, &mfs_inode(d_inode(dir))->object, told);
	dput(dir);
	return error == -ESTALE ? ask_statfs(super, &super->root, told) : error;
}

static int statfs(struct dentry *dentry, struct kstatfs *to)
{
	struct super_block *sb = dentry->d_sb;
	struct mfs_statfs told;
	int error;

	if (!mfs_super(sb)->node)
		return simple_statfs(dentry, to);
	error = ask_directory_statfs(dentry, &told);
	if (error)
		return error;
	*to = (struct kstatfs){
		.f_type = MFS_MAGIC,
		.f_bsize = told.bsize,
		.f_blocks = told.blocks,
		.f_bfree = told.bfree,
		.f_bavail = told.bavail,
		.f_files = told.files,
		.f_ffree = told.ffree,
		.f_fsid = u64_to_fsid(huge_encode_dev(sb->s_dev)),
		.f_namelen = told.namelen,
		.f_frsize = told.frsize,
	};
	return 0;
}

static void umount_begin(struct super_block *sb)
{
	if (mfs_super(sb)->server)
		mfs_abandon_server(mfs_super(sb)->server);
}

static int show_options(struct seq_file *m, struct dentry *root)
{
	if (mfs_super(root->d_sb)->hard)
		seq_puts(m, ",hard");
	if (mfs_super(root->d_sb)->wire)
		seq_puts(m, ",nolocal");
	if (mfs_super(root->d_sb)->no_direct)
		seq_puts(m, ",dfsa=0");
	return 0;
}

static const struct super_operations super_operations = {
	.alloc_inode = new_inode_in,
	.free_inode = free_inode,
	.evict_inode = evict_inode,
	.statfs = statfs,
	.sync_fs = sync_fs,
	.umount_begin = umount_begin,
	.show_options = show_options,
};

/* Superblocks with different options, and bind mounts at the server, share the device number. */
static int set_device(struct super_block *sb)
{
	struct mfs_super *super = mfs_super(sb);
	struct mfs_device *device = mfs_get_device(super->node, super->attr.device);

	if (IS_ERR(device))
		return PTR_ERR(device);
	super->device = device;
	super->spare_dev = sb->s_dev;
	sb->s_dev = mfs_device_number(device);
	return 0;
}

static int fill(struct super_block *sb, struct fs_context *fc)
{
	struct mfs_super *super = mfs_super(sb);
	struct inode *root;
	int error;

	super->sb = sb;
	INIT_WORK(&super->release, release_super);
	spin_lock_init(&super->lock);
	sb->s_magic = MFS_MAGIC;
	sb->s_op = &super_operations;
	sb->s_maxbytes = MAX_LFS_FILESIZE;
	sb->s_blocksize = PAGE_SIZE;
	sb->s_blocksize_bits = PAGE_SHIFT;
	/* Times, umask and default ACLs are the business of the file's node. */
	sb->s_time_gran = 1;
	sb->s_time_min = S64_MIN;
	sb->s_time_max = S64_MAX;
	sb->s_flags |= SB_POSIXACL;
	/* sync_fs() waits for dirty data itself, because the generic wait is not killable. */
	sb->s_iflags |= SB_I_NODEV | SB_I_NO_DATA_INTEGRITY;
	if (super->node) {
		sb->s_xattr = mfs_xattr_handlers;
		sb->s_export_op = &mfs_export_operations;
		sb->s_maxbytes = min_t(u64, super->maxbytes, MAX_LFS_FILESIZE);
		error = set_device(sb) ?: mfs_start_pages(super) ?: super_setup_bdi(sb);
		if (error)
			return error;
		sb->s_bdi->ra_pages = READAHEAD;
		sb->s_bdi->io_pages = MFS_DATA / PAGE_SIZE;
		set_default_d_op(sb, &mfs_dentry_operations);
		root = mfs_get_inode(sb, &super->root, &super->attr);
	} else {
		root = mfs_nodes_root(sb);
	}
	if (IS_ERR(root))
		return PTR_ERR(root);
	sb->s_root = d_make_root(root);
	return sb->s_root ? 0 : -ENOMEM;
}

enum { OPT_HARD, OPT_SOFT, OPT_NOLOCAL, OPT_DFSA };

static const struct fs_parameter_spec parameters[] = {
	fsparam_flag("hard", OPT_HARD),
	fsparam_flag("soft", OPT_SOFT),
	fsparam_flag("nolocal", OPT_NOLOCAL),
	fsparam_string("dfsa", OPT_DFSA),
	{}
};

static int parse_param(struct fs_context *fc, struct fs_parameter *parameter)
{
	struct mfs_super *super = fc->s_fs_info;
	struct fs_parse_result result;
	int option = fs_parse(fc, parameters, parameter, &result);

	if (option == OPT_HARD || option == OPT_SOFT)
		super->hard = option == OPT_HARD;
	else if (option == OPT_NOLOCAL)
		super->wire = true;
	else if (option == OPT_DFSA)
		super->no_direct = !strcmp(parameter->string, "0");
	return min(option, 0);
}

/* Is that the same file system of the same node? All that use it have one cache. */
static int is_same(struct super_block *sb, struct fs_context *fc)
{
	const struct mfs_super *a = mfs_super(sb), *b = fc->s_fs_info;

	return a->node == b->node && a->wire == b->wire && a->server == b->server &&
	       a->no_direct == b->no_direct && a->hard == b->hard &&
	       !memcmp(&a->root.fs, &b->root.fs, sizeof(a->root) - 8);
}

static int get_tree(struct fs_context *fc)
{
	struct super_block *sb;
	int error;

	sb = sget_fc(fc, is_same, set_anon_super_fc);
	if (IS_ERR(sb))
		return PTR_ERR(sb);
	if (!sb->s_root) {
		error = fill(sb, fc);
		if (error) {
			deactivate_locked_super(sb);
			return error;
		}
		sb->s_flags |= SB_ACTIVE;
	}
	fc->root = dget(sb->s_root);
	return 0;
}

static void free_super(struct mfs_super *super)
{
	if (super && super->server)
		mfs_put_server(super->server, super->hard);
	kfree(super);
}

static void free_context(struct fs_context *fc)
{
	free_super(fc->s_fs_info);
}

static const struct fs_context_operations context_operations = {
	.parse_param = parse_param,
	.get_tree = get_tree,
	.free = free_context,
};

static int init_context(struct fs_context *fc)
{
	fc->s_fs_info = kzalloc_obj(struct mfs_super);
	fc->ops = &context_operations;
	return fc->s_fs_info ? 0 : -ENOMEM;
}

static void kill(struct super_block *sb)
{
	struct mfs_super *super = mfs_super(sb);

	if (super->device)
		sb->s_dev = super->spare_dev;
	kill_anon_super(sb);
	mfs_put_device(super->device);
	if (super->reads)
		destroy_workqueue(super->reads);
	if (super->writes)
		destroy_workqueue(super->writes);
	free_super(super);
}

static struct file_system_type type = {
	.owner = THIS_MODULE,
	.name = "mfs",
	.init_fs_context = init_context,
	.parameters = parameters,
	.kill_sb = kill,
};
MODULE_ALIAS_FS("mfs");

static void write_back_one(struct super_block *sb, void *unused)
{
	/* A batch that is refused from now on does not wait for space. */
	while (mfs_lacks_space(write_back_super(sb)))
		;
}

/** mfs_write_back_all - send all dirty data to the servers, also of unmounted file systems */
void mfs_write_back_all(void)
{
	iterate_supers_type(&type, write_back_one, NULL);
}

static void expire(struct work_struct *work)
{
	mark_mounts_for_expiry(&automounts);
	if (!list_empty(&automounts))
		queue_delayed_work(system_dfl_wq, &expiry, EXPIRY);
}

/* Finds out what is to be mounted at @at: the root of a node, or another file system of it. */
static int find(struct dentry *at, struct mfs_super *super)
{
	const struct mfs_super *above = mfs_super(at->d_sb);
	const struct mfs_inode *inode = mfs_inode(d_inode(at));
	struct mfs_call call = { .request = { .code = MFS_ROOT } };
	struct mfs_statfs limits = {};
	const void *server;
	long error;

	super->wire = above->wire;
	super->hard = above->hard;
	super->no_direct = above->no_direct;
	super->node = above->node ?: inode->inode.i_ino;
	super->local = !super->wire && super->node == mfs_self();
	server = mfs_get_server(super->node, super->local, super->hard);
	if (IS_ERR(server))
		return PTR_ERR(server);
	super->server = server;
	error = above->node ? 0 : mfs_call(server, &call);
	super->root = above->node ? inode->object : call.reply.object;
	super->attr = above->node ? inode->attr : call.reply.found.attr;
	error = error ?: ask_statfs(super, &super->root, &limits);
	super->maxbytes = limits.maxbytes;
	return error;
}

/*
 * Limits on the programs of a node's file system. With set-user-ID, root of a node would be root here, whom the
 * policy takes for nobody.
 */
static int flags_of(const struct mfs_super *super)
{
	int flags = super->attr.flags & MFS_NOEXEC ? MNT_NOEXEC : 0;

	return super->attr.flags & MFS_NOSUID || !mfs_trusts(super->node) ? flags | MNT_NOSUID : flags;
}

/** __openmosix_mount_flags - see openmosix_mount_flags() */
int __openmosix_mount_flags(const struct vfsmount *mnt)
{
	return mnt->mnt_sb->s_type == &type ? mnt->mnt_flags & (MNT_NOSUID | MNT_NOEXEC) : 0;
}

/** mfs_automount - mount the file system of a node to which a path leads */
struct vfsmount *mfs_automount(struct path *path)
{
	struct fs_context *fc;
	struct vfsmount *mount;
	int error = mfs_bind_own(path), flags = 0;

	if (!error || error == -EINTR)
		return ERR_PTR(error);
	fc = fs_context_for_submount(&type, path->dentry);
	if (IS_ERR(fc))
		return ERR_CAST(fc);
	error = find(path->dentry, fc->s_fs_info);
	if (!error) {
		/* Of this answer: the file system itself may be older. */
		flags = flags_of(fc->s_fs_info);
		/* For df; without memory it is "none". */
		fc->source = kasprintf(GFP_KERNEL, "mfs:%u", ((struct mfs_super *)fc->s_fs_info)->node);
	}
	mount = error ? ERR_PTR(error) : fc_mount(fc);
	put_fs_context(fc);
	if (!IS_ERR(mount)) {
		mount->mnt_flags |= flags;
		mnt_set_expiry(mount, &automounts);
		queue_delayed_work(system_dfl_wq, &expiry, EXPIRY);
	}
	return mount;
}

static void init_once(void *inode)
{
	inode_init_once(&((struct mfs_inode *)inode)->inode);
}

static int __init start(void)
{
	inodes = kmem_cache_create("mfs_inode", sizeof(struct mfs_inode), 0,
				   SLAB_RECLAIM_ACCOUNT | SLAB_ACCOUNT, init_once);
	if (!inodes)
		return -ENOMEM;
	return register_filesystem(&type);
}
fs_initcall(start);

// SPDX-License-Identifier: GPL-2.0-only
/*
 * Landlock domains in checkpoints. The policy is in openmosix/checkpoint/sandbox.rs.
 *
 * A domain is immutable, so a reference to credentials suffices to read it. The functions that set
 * state only remove rights.
 */
#include <linux/cred.h>
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/openmosix/checkpoint.h>
#include <linux/openmosix/hooks/landlock.h>
#include <linux/openmosix/landlock.h>
#include <net/sock.h>

#ifdef CONFIG_SECURITY_LANDLOCK

#include "../../security/landlock/fs.h"

static struct landlock_domain *domain_of(const struct cred *cred)
{
	return landlock_initialized ? landlock_cred(cred)->domain : NULL;
}

/**
 * openmosix_name_rule - record the name of @dentry within its file system in its Landlock object
 *
 * Without memory the object keeps its previous name, if any.
 */
void openmosix_name_rule(struct landlock_object *object, struct dentry *dentry)
{
	char *buffer __free(kfree) = kmalloc(PATH_MAX, GFP_KERNEL);
	char *name = buffer ? dentry_path_raw(dentry, buffer, PATH_MAX) : NULL;

	name = IS_ERR(name) ? NULL : kstrdup(name, GFP_KERNEL_ACCOUNT);
	if (!name)
		return;
	scoped_guard(spinlock, &object->lock)
		swap(name, object->openmosix_name);
	kfree(name);
}

/**
 * openmosix_domain_get - describe the Landlock state of credentials
 */
void openmosix_domain_get(const struct cred *cred, struct openmosix_domain *out)
{
	const struct landlock_domain *domain = domain_of(cred);

	*out = (struct openmosix_domain){ .layers = domain ? domain->num_layers : 0 };
#ifdef CONFIG_SECURITY_LANDLOCK_LOG
	if (landlock_initialized) {
		out->own_layers = hweight16(landlock_cred(cred)->domain_exec);
		out->mutes_subdomains = landlock_cred(cred)->log_subdomains_off;
	}
#endif
}

/**
 * openmosix_layer_get - describe a layer of the domain of @cred
 * @level: its index, counted from the oldest layer
 * @out: filled in if the layer exists
 */
void openmosix_layer_get(const struct cred *cred, u32 level, struct openmosix_layer *out)
{
	const struct landlock_domain *domain = domain_of(cred);
	const struct landlock_hierarchy *node;
	struct access_masks handled;

	if (!domain || level >= domain->num_layers)
		return;
	node = domain->hierarchy;
	for (u32 above = domain->num_layers - 1; above > level; above--)
		node = node->parent;
	handled = domain->layers[level].handled;
	*out = (struct openmosix_layer){
		.id = openmosix_object_id(node),
		.ruleset = { handled.fs, handled.net, handled.scope },
	};
#ifdef CONFIG_SECURITY_LANDLOCK_LOG
	out->ruleset[3] = node->quiet_masks.fs;
	out->ruleset[4] = node->quiet_masks.net;
	out->ruleset[5] = node->quiet_masks.scope;
	if (READ_ONCE(node->log_status) == LANDLOCK_LOG_DISABLED)
		out->flags = LANDLOCK_RESTRICT_SELF_LOG_SAME_EXEC_OFF;
	else
		out->flags = (node->log_same_exec ? 0 : LANDLOCK_RESTRICT_SELF_LOG_SAME_EXEC_OFF) |
			     (node->log_new_exec ? LANDLOCK_RESTRICT_SELF_LOG_NEW_EXEC_ON : 0);
#endif
}

/* Append the name that the inode has in the dentry cache, if any. It is newer after a rename. */
static void add_cached_name(struct inode *inode, struct openmosix_rule *out, char *names)
{
	struct dentry *dentry = d_find_alias(inode);
	char *room = names + out->names_len;
	char *name = dentry ? dentry_path_raw(dentry, room, PATH_MAX) : NULL;

	dput(dentry);
	if (IS_ERR_OR_NULL(name))
		return;
	out->names_len += strlen(name) + 1;
	memmove(room, name, strlen(name) + 1);
}

/* Describe the inode of a rule. Return false if it has been deleted or unmounted. */
static bool describe_inode(struct landlock_object *object, struct openmosix_rule *out, char *names)
{
	struct super_block *sb;
	struct inode *inode;
	bool exists;

	scoped_guard(spinlock, &object->lock) {
		/* The object holds the inode until the superblock shuts down. */
		inode = object->underobj;
		if (!inode || !atomic_inc_not_zero(&inode->i_sb->s_active))
			return false;
		if (object->openmosix_name)
			out->names_len = strscpy(names, object->openmosix_name, PATH_MAX) + 1;
	}
	sb = inode->i_sb;
	out->object = inode->i_ino;
	out->device = huge_encode_dev(sb->s_dev);
	exists = inode->i_nlink;
	add_cached_name(inode, out, names);
	deactivate_super(sb);
	return exists;
}

/**
 * openmosix_rule_next - describe the next rule of a layer of the domain of @cred
 * @level: the index of the layer
 * @ports: list the network rules in place of the file rules
 * @cursor: NULL for the first rule; updated
 * @out: filled in
 * @names: room for 2 * PATH_MAX bytes; receives the names of the file within its file system
 *
 * Rules for files that no longer exist are skipped.
 *
 * Return: 1, or 0 after the last rule.
 */
int openmosix_rule_next(const struct cred *cred, u32 level, bool ports, struct rb_node **cursor,
			struct openmosix_rule *out, char *names)
{
	struct landlock_domain *domain = domain_of(cred);
	struct access_masks handled;
	struct rb_root *root;

	if (!domain || level >= domain->num_layers)
		return 0;
	handled = domain->layers[level].handled;
	root = ports ? &domain->rules.root_net_port : &domain->rules.root_inode;
	while ((*cursor = *cursor ? rb_next(*cursor) : rb_first(root))) {
		const struct landlock_rule *rule = rb_entry(*cursor, struct landlock_rule, node);

		for (u32 i = 0; i < rule->num_layers; i++) {
			const struct landlock_layer *layer = &rule->layers[i];

			if (layer->level != level + 1)
				continue;
			/* A stored rule also has the rights that its layer does not handle. */
			*out = (struct openmosix_rule){
				.access = layer->access & (ports ? handled.net : handled.fs),
				.object = ports ? ntohs((__force __be16)rule->key.data) : 0,
				.flags = layer->flags.quiet ? LANDLOCK_ADD_RULE_QUIET : 0,
			};
			if (ports || describe_inode(rule->key.object, out, names))
				return 1;
		}
		cond_resched();
	}
	return 0;
}

/**
 * openmosix_domain_is_within - check whether the domain of @inner has all layers of that of @outer
 */
bool openmosix_domain_is_within(const struct cred *inner, const struct cred *outer)
{
	const struct landlock_domain *domain = domain_of(inner), *ancestor = domain_of(outer);
	const struct landlock_hierarchy *node = domain ? domain->hierarchy : NULL;

	while (ancestor && node && node != ancestor->hierarchy)
		node = node->parent;
	return !ancestor || node;
}

static struct cred *prepare_within(const struct cred *source)
{
	struct landlock_domain *domain = domain_of(source);
	struct cred *cred;

	if (!openmosix_domain_is_within(source, current_cred()))
		return ERR_PTR(-EPERM);
	cred = prepare_creds();
	if (!cred)
		return ERR_PTR(-ENOMEM);
	if (domain) {
		landlock_get_domain(domain);
		landlock_put_domain(landlock_cred(cred)->domain);
		landlock_cred(cred)->domain = domain;
	}
	return cred;
}

/**
 * openmosix_cred_within - copy the current task's credentials, with the domain of @source
 *
 * Return: a reference, or an error pointer. -EPERM if that domain lacks one of the task's layers.
 */
const struct cred *openmosix_cred_within(const struct cred *source)
{
	return prepare_within(source);
}

/**
 * openmosix_domain_enter - move the current task into the domain of @source
 * @own_layers: see &struct openmosix_domain
 * @mutes_subdomains: likewise
 *
 * The caller checks that the task may restrict itself.
 *
 * Return: 0 or -errno, as for openmosix_cred_within().
 */
int openmosix_domain_enter(const struct cred *source, u32 own_layers, bool mutes_subdomains)
{
	struct cred *cred = prepare_within(source);

	if (IS_ERR(cred))
		return PTR_ERR(cred);
#ifdef CONFIG_SECURITY_LANDLOCK_LOG
	if (landlock_initialized) {
		struct openmosix_domain old, new;

		openmosix_domain_get(current_cred(), &old);
		openmosix_domain_get(cred, &new);
		own_layers = min(own_layers, new.layers - old.layers);
		landlock_cred(cred)->domain_exec |= BIT(new.layers) - BIT(new.layers - own_layers);
		landlock_cred(cred)->log_subdomains_off |= mutes_subdomains;
	}
#endif
	return commit_creds(cred);
}

/* Copy the current task's credentials, with a further layer that silently denies @access. */
static struct cred *prepare_without(access_mask_t access)
{
	struct landlock_ruleset *ruleset __free(landlock_put_ruleset) =
		landlock_create_ruleset(access, 0, 0);
	struct landlock_domain *domain;
	struct cred *cred;

	if (IS_ERR(ruleset))
		return NULL;
	mutex_lock(&ruleset->lock);
	domain = landlock_merge_ruleset(domain_of(current_cred()), ruleset);
	mutex_unlock(&ruleset->lock);
	if (IS_ERR(domain))
		return NULL;
#ifdef CONFIG_SECURITY_LANDLOCK_LOG
	domain->hierarchy->log_status = LANDLOCK_LOG_DISABLED;
#endif
	cred = prepare_creds();
	if (cred)
		swap(landlock_cred(cred)->domain, domain);
	landlock_put_domain(domain);
	return cred;
}

/*
 * Replace descriptor @fd with the same file, opened again without the right @access. Landlock
 * attributes a denial to a layer of the opener, so clearing the right in @file would not do.
 */
static bool reopen_without(u32 fd, struct file *file, access_mask_t access)
{
	struct cred *cred = file->f_cred == current_cred() ? prepare_without(access) : NULL;
	struct file *again;
	int err;

	if (!cred)
		return false;
	again = dentry_open(&file->f_path, file->f_flags | O_NOCTTY, cred);
	put_cred(cred);
	if (IS_ERR(again))
		return false;
	err = replace_fd(fd, again, get_close_on_exec(fd) ? O_CLOEXEC : 0);
	fput(again);
	return err >= 0;
}

/**
 * openmosix_file_deny - remove Landlock rights from a file that the current task has just opened
 * @fd: its descriptor
 * @access: LANDLOCK_ACCESS_FS_* rights, or 0 to change nothing
 *
 * Landlock decides at the open whether a file may be truncated, and whether a device takes ioctls.
 * If a right cannot be removed, the descriptor is closed.
 *
 * Return: those of the two rights that apply to the file, and that it lacked before.
 */
u64 openmosix_file_deny(u32 fd, u64 access)
{
	struct file *file __free(fput) = fget(fd);
	access_mask_t relevant = 0, allowed;
	umode_t mode;

	if (!file || !landlock_initialized)
		return 0;
	mode = file_inode(file)->i_mode;
	if (S_ISREG(mode))
		relevant = LANDLOCK_ACCESS_FS_TRUNCATE;
	else if (S_ISBLK(mode) || S_ISCHR(mode))
		relevant = LANDLOCK_ACCESS_FS_IOCTL_DEV;
	allowed = landlock_file(file)->allowed_access;
	if (access & relevant & allowed && !reopen_without(fd, file, relevant))
		close_fd(fd);
	return relevant & ~allowed;
}

#else /* !CONFIG_SECURITY_LANDLOCK */

void openmosix_domain_get(const struct cred *cred, struct openmosix_domain *out)
{
	*out = (struct openmosix_domain){};
}

void openmosix_layer_get(const struct cred *cred, u32 level, struct openmosix_layer *out)
{
}

int openmosix_rule_next(const struct cred *cred, u32 level, bool ports, struct rb_node **cursor,
			struct openmosix_rule *out, char *names)
{
	return 0;
}

bool openmosix_domain_is_within(const struct cred *inner, const struct cred *outer)
{
	return true;
}

const struct cred *openmosix_cred_within(const struct cred *source)
{
	return get_current_cred();
}

int openmosix_domain_enter(const struct cred *source, u32 own_layers, bool mutes_subdomains)
{
	return 0;
}

u64 openmosix_file_deny(u32 fd, u64 access)
{
	return 0;
}

#endif /* CONFIG_SECURITY_LANDLOCK */

/**
 * openmosix_socket_cred - get the credentials with which a Unix socket was created
 * @fd: a descriptor of the current task
 *
 * Their domain decides which scoped tasks may connect to the socket.
 *
 * Return: a reference, or NULL if the descriptor is not a Unix socket.
 */
const struct cred *openmosix_socket_cred(u32 fd)
{
	struct socket *socket;

	CLASS(fd, file)(fd);
	socket = fd_empty(file) ? NULL : sock_from_file(fd_file(file));
	if (!socket || !socket->sk || socket->sk->sk_family != AF_UNIX)
		return NULL;
	return get_cred(fd_file(file)->f_cred);
}

/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Landlock domains in checkpoints, for openmosix/sys/confinement.rs.
 */
#ifndef _LINUX_OPENMOSIX_LANDLOCK_H
#define _LINUX_OPENMOSIX_LANDLOCK_H

#include <linux/types.h>

struct cred;
struct rb_node;

/**
 * struct openmosix_domain - the Landlock state of credentials
 * @layers: number of layers
 * @own_layers: number of the last layers that were enforced since the last execve()
 * @mutes_subdomains: LANDLOCK_RESTRICT_SELF_LOG_SUBDOMAINS_OFF is in effect
 */
struct openmosix_domain {
	u32 layers;
	u32 own_layers;
	bool mutes_subdomains;
};

/**
 * struct openmosix_layer - one layer of a domain
 * @id: equal for all domains that share the layer, as long as one of them exists
 * @ruleset: the fields of struct landlock_ruleset_attr
 * @flags: the flags of landlock_restrict_self() that select its logging
 */
struct openmosix_layer {
	u64 id;
	u64 ruleset[6];
	u32 flags;
};

/**
 * struct openmosix_rule - one rule of a layer
 * @access: the rights that the rule grants
 * @object: the port, or the inode number
 * @device: the device of the inode's superblock
 * @flags: the flags of landlock_add_rule()
 * @names_len: the length of the inode's names, each with its NUL
 */
struct openmosix_rule {
	u64 access;
	u64 object;
	u64 device;
	u32 flags;
	u32 names_len;
};

/* kernel/openmosix/landlock.c */
void openmosix_domain_get(const struct cred *cred, struct openmosix_domain *out);
void openmosix_layer_get(const struct cred *cred, u32 level, struct openmosix_layer *out);
int openmosix_rule_next(const struct cred *cred, u32 level, bool ports, struct rb_node **cursor,
			struct openmosix_rule *out, char *names);
bool openmosix_domain_is_within(const struct cred *inner, const struct cred *outer);
const struct cred *openmosix_cred_within(const struct cred *source);
int openmosix_domain_enter(const struct cred *source, u32 own_layers, bool mutes_subdomains);
const struct cred *openmosix_socket_cred(u32 fd);
u64 openmosix_file_deny(u32 fd, u64 access);

#endif /* _LINUX_OPENMOSIX_LANDLOCK_H */

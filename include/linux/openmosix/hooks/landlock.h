/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The hooks in security/landlock/, which keep the name of the file in a rule for checkpoints.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_LANDLOCK_H
#define _LINUX_OPENMOSIX_HOOKS_LANDLOCK_H

struct dentry;
struct landlock_object;

#ifdef CONFIG_OPENMOSIX

/* kernel/openmosix/landlock.c */
void openmosix_name_rule(struct landlock_object *object, struct dentry *dentry);

#define openmosix_free_name(object)	kfree((object)->openmosix_name)

#else /* !CONFIG_OPENMOSIX */

static inline void openmosix_name_rule(struct landlock_object *object, struct dentry *dentry)
{
}

#define openmosix_free_name(object)	do { } while (0)

#endif /* CONFIG_OPENMOSIX */

#endif /* _LINUX_OPENMOSIX_HOOKS_LANDLOCK_H */

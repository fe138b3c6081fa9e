/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The entries that openMosix adds to the directory /proc/PID. fs/proc/openmosix.c implements them.
 */
#ifndef _LINUX_OPENMOSIX_HOOKS_PROC_H
#define _LINUX_OPENMOSIX_HOOKS_PROC_H

#include <linux/fs.h>

#ifdef CONFIG_OPENMOSIX_MFS
extern const struct file_operations openmosix_selected_fops;
#define OPENMOSIX_PROC_MFS	REG("selected", S_IRUGO|S_IWUSR, openmosix_selected_fops),
#else
#define OPENMOSIX_PROC_MFS
#endif

#ifdef CONFIG_OPENMOSIX

extern const struct file_operations openmosix_image_fops;
extern const struct file_operations openmosix_changes_fops;
extern const struct file_operations openmosix_where_fops;
extern const struct file_operations openmosix_goto_fops;
extern const struct file_operations openmosix_cantmove_fops;
extern const struct file_operations openmosix_nmigs_fops;
extern const struct file_operations openmosix_migration_fops;
extern const struct file_operations openmosix_why_fops;
extern const struct file_operations openmosix_lock_fops;
extern const struct file_operations openmosix_migfilter_fops;
extern const struct file_operations openmosix_mignodes_fops;
extern const struct file_operations openmosix_migpolicy_fops;
extern const struct file_operations openmosix_resources_fops;

/* Entries for the /proc/PID table in fs/proc/base.c. */
#define OPENMOSIX_PROC_PID						\
	OPENMOSIX_PROC_MFS						\
	REG("image",	 S_IRUSR|S_IWUSR, openmosix_image_fops),	\
	REG("changes",	 S_IRUSR|S_IWUSR, openmosix_changes_fops),	\
	REG("where",	 S_IRUGO,	  openmosix_where_fops),	\
	REG("goto",	 S_IRUGO|S_IWUSR, openmosix_goto_fops),		\
	REG("migrate",	 S_IRUGO|S_IWUSR, openmosix_goto_fops),		\
	REG("cantmove",	 S_IRUGO,	  openmosix_cantmove_fops),	\
	REG("nmigs",	 S_IRUGO,	  openmosix_nmigs_fops),	\
	REG("migration", S_IRUGO,	  openmosix_migration_fops),	\
	REG("why",	 S_IRUGO,	  openmosix_why_fops),		\
	REG("lock",	 S_IRUGO|S_IWUSR, openmosix_lock_fops),		\
	REG("migfilter", S_IRUGO|S_IWUSR, openmosix_migfilter_fops),	\
	REG("mignodes",	 S_IRUGO|S_IWUSR, openmosix_mignodes_fops),	\
	REG("migpolicy", S_IRUGO|S_IWUSR, openmosix_migpolicy_fops),	\
	REG("resources", S_IRUGO|S_IWUSR, openmosix_resources_fops),

#else /* !CONFIG_OPENMOSIX */

#define OPENMOSIX_PROC_PID

#endif /* CONFIG_OPENMOSIX */

#endif /* _LINUX_OPENMOSIX_HOOKS_PROC_H */

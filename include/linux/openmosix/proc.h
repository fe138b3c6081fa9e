/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The files in /proc/PID. Their directory entries are in <linux/openmosix/hooks/proc.h>.
 */
#ifndef _LINUX_OPENMOSIX_PROC_H
#define _LINUX_OPENMOSIX_PROC_H

#include <linux/types.h>

struct mm_struct;
struct seq_file;
struct task_struct;

/** enum openmosix_file - the files of /proc/PID */
enum openmosix_file {
	OPENMOSIX_FILE_WHERE,
	OPENMOSIX_FILE_GOTO,
	OPENMOSIX_FILE_CANTMOVE,
	OPENMOSIX_FILE_NMIGS,
	OPENMOSIX_FILE_MIGRATION,
	OPENMOSIX_FILE_WHY,
	OPENMOSIX_FILE_LOCK,
	OPENMOSIX_FILE_MIGFILTER,
	OPENMOSIX_FILE_MIGNODES,
	OPENMOSIX_FILE_MIGPOLICY,
	OPENMOSIX_FILE_RESOURCES,
};

/**
 * struct openmosix_statm - sizes of an address space, in pages
 * @size: total size
 * @resident: resident pages
 * @shared: resident file and shared memory pages
 * @text: program code
 * @data: writable data and stack
 */
struct openmosix_statm {
	unsigned long size;
	unsigned long resident;
	unsigned long shared;
	unsigned long text;
	unsigned long data;
};

/* fs/proc/openmosix.c */
void openmosix_get_statm(struct mm_struct *mm, struct openmosix_statm *out);
bool openmosix_shows_pages(unsigned int fd);

/* fs/mfs/client/links.c */
u16 mfs_selected(const struct task_struct *task);
void mfs_select(struct task_struct *task, u16 node);

/* openmosix/hooks.rs */
int openmosix_write(struct task_struct *task, u32 what, const char *text, size_t len);
int openmosix_show(struct task_struct *task, u32 what, struct seq_file *m);

#endif /* _LINUX_OPENMOSIX_PROC_H */

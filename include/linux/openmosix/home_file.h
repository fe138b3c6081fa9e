/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Proxies on a guest's node for the files of its home node.
 */
#ifndef _LINUX_OPENMOSIX_HOME_FILE_H
#define _LINUX_OPENMOSIX_HOME_FILE_H

#include <linux/types.h>

struct file;
struct page;
struct vm_area_struct;

/**
 * struct openmosix_file_ref - file mapping reference: a position in a file on the home node
 * @file: id of the file, valid while the process maps the file
 * @version: the non-blocking lease that covers the content; 0 if there is none
 * @page: page offset of the mapping in the file
 */
struct openmosix_file_ref {
	u64 file;
	u64 version;
	u64 page;
};

/* kernel/openmosix/home_file.c */
struct file *openmosix_start_home_files(void);
void openmosix_get_file_ref(struct vm_area_struct *vma, struct openmosix_file_ref *file_ref);
u64 openmosix_file_id(const struct file *file);
struct file *openmosix_home_file(u16 node, const struct openmosix_file_ref *file_ref);
void openmosix_invalidate_files(unsigned long start, unsigned long len);
int openmosix_read_cached(u16 node, const struct openmosix_file_ref *file_ref, size_t offset,
			  void *data, size_t len);
int openmosix_write_cached(u16 node, const struct openmosix_file_ref *file_ref, const void *data,
			   size_t len);
void openmosix_update_cached(u16 node, const struct openmosix_file_ref *file_ref, u64 offset,
			     const void *data, size_t len, u64 size);
void openmosix_forget_cached(u16 node, const struct openmosix_file_ref *file_ref, u64 start, u64 end);

/* openmosix/hooks.rs */
long openmosix_fill(unsigned long addr, const struct openmosix_file_ref *file_ref,
		    struct page **pages, unsigned long nr);

#endif /* _LINUX_OPENMOSIX_HOME_FILE_H */

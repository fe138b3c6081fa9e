// SPDX-License-Identifier: GPL-2.0-only
/*
 * Reading a mapped file for a checkpoint. The file may be deleted, and opening it again would
 * recall a process to which it is delegated.
 */
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/highmem.h>
#include <linux/kdev_t.h>
#include <linux/mm.h>
#include <linux/openmosix/checkpoint.h>
#include <linux/pagemap.h>
#include <linux/shmem_fs.h>
#include <linux/uio.h>

/* Return a reference to the file at @addr, if the process could read it through mremap(). */
static struct file *get_mapped_file(unsigned long addr)
{
	struct vm_area_struct *vma;

	guard(mmap_read_lock)(current->mm);
	vma = vma_lookup(current->mm, addr);
	if (!vma || !vma->vm_file || !(vma->vm_flags & VM_MAYREAD) ||
	    (vma->vm_flags & (VM_IO | VM_PFNMAP | VM_DONTEXPAND)))
		return NULL;
	return get_file(vma->vm_file);
}

static ssize_t read_cached(struct file *file, loff_t pos, void *data, size_t len)
{
	struct kvec buffer = { .iov_base = data, .iov_len = len };
	struct iov_iter iter;
	struct kiocb kiocb;

	init_sync_kiocb(&kiocb, file);
	kiocb.ki_flags &= ~IOCB_DIRECT;
	kiocb.ki_pos = pos;
	iov_iter_kvec(&iter, ITER_DEST, &buffer, 1, len);
	return vfs_iocb_iter_read(file, &kiocb, &iter);
}

/* Read from the file of a System V attachment, which has no read method. */
static ssize_t read_segment(struct inode *inode, loff_t pos, void *data, size_t len)
{
	size_t done = 0;

	while (done < len) {
		size_t offset, part;
		struct folio *folio;
		int ret = shmem_get_folio(inode, pos >> PAGE_SHIFT, 0, &folio, SGP_READ);

		if (ret)
			return ret;
		part = min_t(size_t, len - done, PAGE_SIZE - offset_in_page(pos));
		if (folio) {
			offset = offset_in_folio(folio, pos);
			memcpy_from_folio(data + done, folio, offset, part);
			folio_unlock(folio);
			folio_put(folio);
		} else {
			memset(data + done, 0, part);
		}
		done += part;
		pos += part;
	}
	return done;
}

/**
 * openmosix_read_mapped_file - describe and read a file that the current task maps
 * @addr: an address in the mapping
 * @offset: where to start in the file; advanced past a hole in shared memory
 * @end: where to stop
 * @data: buffer
 * @len: size of @data
 * @out: filled in
 *
 * Return: the number of bytes read, 0 at the end, -EFAULT without such a mapping, or -errno.
 */
long openmosix_read_mapped_file(unsigned long addr, u64 *offset, u64 end, void *data, size_t len,
				struct openmosix_mapped_file *out)
{
	struct file *file __free(fput) = get_mapped_file(addr);
	struct kstat stat;
	loff_t pos;
	int ret;

	if (!file)
		return -EFAULT;
	ret = vfs_getattr(file_user_path(file), &stat, STATX_BASIC_STATS, AT_STATX_SYNC_AS_STAT);
	if (ret)
		return ret;
	*out = (struct openmosix_mapped_file){
		.device = new_encode_dev(stat.dev),
		.inode = stat.ino,
		.size = stat.size,
		.modified_ns = timespec64_to_ns(&stat.mtime),
		.mode = stat.mode,
		.links = stat.nlink,
	};

	end = min(end, out->size);
	if (!S_ISREG(stat.mode) || *offset >= end)
		return 0;
	if (shmem_file(file)) {
		pos = mapping_seek_hole_data(file->f_mapping, *offset, end, SEEK_DATA);
		if (pos < 0 || pos >= end)
			return 0;
		*offset = pos;
		if (!file->f_op->read_iter)
			return read_segment(file_inode(file), pos, data, min(len, end - *offset));
	}
	return read_cached(file, *offset, data, min(len, end - *offset));
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * The device numbers of files of other nodes.
 *
 * Each device of a server has one number here, which exists before its file system is mounted. Two
 * files therefore have the same st_dev on a client if and only if they have on their server.
 */
#include <linux/hashtable.h>
#include <linux/slab.h>

#include "mfs.h"

/**
 * struct mfs_device - a file system or a subvolume of a node
 * @link: in @devices
 * @id: the server's number for it
 * @node: the server
 * @number: its number on this node
 * @users: references, under @devices_lock
 */
struct mfs_device {
	struct hlist_node link;
	u64 id;
	u16 node;
	dev_t number;
	unsigned long users;
};

static DEFINE_HASHTABLE(devices, 8);
static DEFINE_SPINLOCK(devices_lock);

/* Returns a reference to the device. If there is none, adds @new unless it is NULL. */
static struct mfs_device *find_or_add(u16 node, u64 id, struct mfs_device *new)
{
	struct mfs_device *device;

	guard(spinlock)(&devices_lock);
	hash_for_each_possible(devices, device, link, id + node) {
		if (device->id == id && device->node == node) {
			device->users++;
			return device;
		}
	}
	if (new)
		hash_add(devices, &new->link, id + node);
	return new;
}

static void free_device(struct mfs_device *device)
{
	free_anon_bdev(device->number);
	kfree(device);
}

/** mfs_get_device - get a reference to the device @id of @node, or an error */
struct mfs_device *mfs_get_device(u16 node, u64 id)
{
	struct mfs_device *new, *device = find_or_add(node, id, NULL);
	int error;

	if (device)
		return device;
	new = kmalloc_obj(*new);
	if (!new)
		return ERR_PTR(-ENOMEM);
	*new = (struct mfs_device){ .id = id, .node = node, .users = 1 };
	error = get_anon_bdev(&new->number);
	if (error) {
		kfree(new);
		return ERR_PTR(error);
	}
	device = find_or_add(node, id, new);
	if (device != new)
		free_device(new);
	return device;
}

/** mfs_put_device - drop a reference to @device, which may be NULL */
void mfs_put_device(struct mfs_device *device)
{
	if (!device)
		return;
	scoped_guard(spinlock, &devices_lock) {
		if (--device->users)
			return;
		hash_del(&device->link);
	}
	free_device(device);
}

dev_t mfs_device_number(const struct mfs_device *device)
{
	return device->number;
}

u32 mfs_inode_device(struct inode *inode)
{
	const struct mfs_device *device = mfs_inode(inode)->device;

	return device ? device->number : inode->i_sb->s_dev;
}

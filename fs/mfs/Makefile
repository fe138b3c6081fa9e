# SPDX-License-Identifier: GPL-2.0-only
obj-y += $(addprefix client/, attr.o backlog.o devices.o dir.o direct.o export.o file.o inode.o \
			      links.o list.o lock.o mmap.o nodes.o own.o pages.o publish.o remount.o \
			      retry.o super.o xattrs.o)
obj-y += $(addprefix server/, attributes.o clock.o files.o health.o holders.o hooks.o intent.o \
			      locks.o names.o objects.o orphans.o publish.o task.o unlogged.o)

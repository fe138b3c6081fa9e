# SPDX-License-Identifier: GPL-2.0-only

obj-y += access.o anon_vma.o delegate.o family.o guards.o huge.o layout.o mapped_file.o pages.o \
	 room.o runs.o shared.o size.o vma.o

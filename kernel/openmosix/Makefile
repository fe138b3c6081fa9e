# SPDX-License-Identifier: GPL-2.0-only

obj-y += boost.o changes.o checkpoint.o clocks.o cpus.o descriptors.o futex.o guest.o home_file.o \
	 ids.o kick.o landlock.o leases.o names.o pipes.o private_file.o sched.o signal.o sleep.o \
	 slice.o space.o space_btrfs.o task.o usage.o watch.o

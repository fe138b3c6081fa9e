/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The stay reasons that C code detects.
 */
#ifndef _LINUX_OPENMOSIX_STAY_H
#define _LINUX_OPENMOSIX_STAY_H

/* Stay reasons: why a process cannot migrate now. openmosix/process/stay.rs names them. */
#define OPENMOSIX_STAY_MONKEY		0x1	/* shared file mapping */
#define OPENMOSIX_STAY_MMAP_DEV		0x2	/* maps a device */
#define OPENMOSIX_STAY_MLOCK		0x4	/* locked memory */
#define OPENMOSIX_STAY_CLONE_VM		0x8	/* threads, vfork */
#define OPENMOSIX_STAY_SHM		0x10	/* memory shared with others */
#define OPENMOSIX_STAY_HUGETLB		0x20
#define OPENMOSIX_STAY_USERFAULTFD	0x40
#define OPENMOSIX_STAY_GUARD		0x80	/* guard regions, except in anonymous memory */
#define OPENMOSIX_STAY_IO_URING		0x100
#define OPENMOSIX_STAY_AIO		0x200
#define OPENMOSIX_STAY_PTRACE		0x400
#define OPENMOSIX_STAY_SECCOMP		0x800
#define OPENMOSIX_STAY_RT_SCHED		0x1000
#define OPENMOSIX_STAY_COMPAT		0x2000	/* not a 64-bit program */
#define OPENMOSIX_STAY_LDT		0x4000
#define OPENMOSIX_STAY_DIRECT_IO	0x8000	/* I/O privilege */
#define OPENMOSIX_STAY_SHSTK		0x10000	/* shadow stack */
#define OPENMOSIX_STAY_DEBUG		0x20000	/* breakpoints, traps, CPU controls */
#define OPENMOSIX_STAY_SYSTEM		0x40000	/* kernel thread */
#define OPENMOSIX_STAY_INIT		0x80000
#define OPENMOSIX_STAY_GUEST		0x100000	/* a guest; controlled by its home node */
#define OPENMOSIX_STAY_CLOSED_FD	0x200000	/* blocked on a closed descriptor */
#define OPENMOSIX_STAY_PKEY		0x400000	/* memory with a protection key */
#define OPENMOSIX_STAY_PERF		0x800000	/* monitored by perf_event_open() */
#define OPENMOSIX_STAY_MSEAL		0x1000000	/* sealed memory */
#define OPENMOSIX_STAY_PINNED		0x2000000	/* memory pinned by a driver */
#define OPENMOSIX_STAY_AMX		0x4000000	/* may use AMX tiles */
#define OPENMOSIX_STAY_LAM		0x8000000	/* uses tagged addresses */
#define OPENMOSIX_STAY_NBD		0x10000000	/* runs a network block device */

#endif /* _LINUX_OPENMOSIX_STAY_H */

/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The input of bindgen: the kernel headers that openmosix/sys/ wraps, and the headers of this
 * directory. Those declare the C functions for what Rust cannot express (page tables, VFS tables,
 * register access), and the Rust functions that these call.
 *
 * Calls from stock kernel files into openMosix are declared in hooks/. C files do not include this
 * header.
 */
#ifndef _LINUX_OPENMOSIX_BINDINGS_H
#define _LINUX_OPENMOSIX_BINDINGS_H

#ifdef CONFIG_OPENMOSIX

#include <crypto/curve25519.h>
#include <crypto/sha2.h>
#include <crypto/utils.h>
#include <linux/binfmts.h>
#include <linux/in.h>
#include <linux/in6.h>
#include <linux/inet.h>
#include <linux/kthread.h>
#include <linux/mfs.h>
#include <linux/mm.h>
#include <linux/mman.h>
#include <linux/namei.h>
#include <linux/net.h>
#include <linux/proc_fs.h>
#include <linux/random.h>
#include <linux/sched/coredump.h>
#include <linux/sched/cputime.h>
#include <linux/sched/mm.h>
#include <linux/sched/signal.h>
#include <linux/sched/task.h>
#include <linux/sched/task_stack.h>
#include <linux/seq_file.h>
#include <linux/shrinker.h>
#include <linux/socket.h>
#include <linux/syscalls.h>
#include <linux/task_work.h>
#include <linux/tcp.h>
#include <linux/uio.h>
#include <linux/utsname.h>
#include <net/net_namespace.h>
#include <net/sock.h>
#include <net/tcp.h>
#include <trace/events/openmosix.h>

#include <linux/openmosix/access.h>
#include <linux/openmosix/boost.h>
#include <linux/openmosix/checkpoint.h>
#include <linux/openmosix/clocks.h>
#include <linux/openmosix/cpu.h>
#include <linux/openmosix/descriptors.h>
#include <linux/openmosix/guest.h>
#include <linux/openmosix/home_file.h>
#include <linux/openmosix/hooks/mm.h>
#include <linux/openmosix/hooks/resources.h>
#include <linux/openmosix/kick.h>
#include <linux/openmosix/landlock.h>
#include <linux/openmosix/names.h>
#include <linux/openmosix/net.h>
#include <linux/openmosix/pages.h>
#include <linux/openmosix/pipes.h>
#include <linux/openmosix/private_file.h>
#include <linux/openmosix/proc.h>
#include <linux/openmosix/recorder.h>
#include <linux/openmosix/room.h>
#include <linux/openmosix/seccomp.h>
#include <linux/openmosix/shared.h>
#include <linux/openmosix/signal.h>
#include <linux/openmosix/stay.h>
#include <linux/openmosix/syscall.h>
#include <linux/openmosix/task.h>
#include <linux/openmosix/usage.h>
#include <linux/openmosix/vma.h>
#include <linux/openmosix/watch.h>

/* bindgen cannot evaluate the macro. */
enum openmosix_task_state { OPENMOSIX_FREEZABLE_UNSAFE = TASK_FREEZABLE_UNSAFE };

/*
 * C offsets of the fields that Rust accesses directly. bindgen lays out some structures
 * incorrectly, so openmosix/sys/layout.rs checks against these values.
 */
enum openmosix_at {
	OPENMOSIX_AT_TASK_OPENMOSIX = offsetof(struct task_struct, openmosix),
	OPENMOSIX_AT_TASK_KICK = offsetof(struct task_struct, openmosix_kick),
	OPENMOSIX_AT_TASK_FLAGS = offsetof(struct task_struct, flags),
	OPENMOSIX_AT_TASK_PTRACE = offsetof(struct task_struct, ptrace),
	OPENMOSIX_AT_TASK_MM = offsetof(struct task_struct, mm),
	OPENMOSIX_AT_TASK_COMM = offsetof(struct task_struct, comm),
	OPENMOSIX_AT_TASK_SIGNAL = offsetof(struct task_struct, signal),
	OPENMOSIX_AT_TASK_PERSONALITY = offsetof(struct task_struct, personality),
	OPENMOSIX_AT_TASK_EXEC_ID = offsetof(struct task_struct, self_exec_id),
	OPENMOSIX_AT_TASK_SYSCALL_WORK = offsetof(struct task_struct, thread_info.syscall_work),
	OPENMOSIX_AT_SIGNAL_RLIM = offsetof(struct signal_struct, rlim),
	OPENMOSIX_AT_VMA_MM = offsetof(struct vm_area_struct, vm_mm),
	OPENMOSIX_AT_FAULT_VMA = offsetof(struct vm_fault, vma),
	OPENMOSIX_AT_FAULT_ADDRESS = offsetof(struct vm_fault, address),
	OPENMOSIX_AT_FAULT_BYTE = offsetof(struct vm_fault, real_address),
	OPENMOSIX_AT_FAULT_FLAGS = offsetof(struct vm_fault, flags),
	OPENMOSIX_AT_REGS_SP = offsetof(struct pt_regs, sp),
	OPENMOSIX_AT_SOCKET_SK = offsetof(struct socket, sk),
	OPENMOSIX_AT_FILE_INODE = offsetof(struct file, f_inode),
	OPENMOSIX_AT_SEQ_PRIVATE = offsetof(struct seq_file, private),
};

#endif /* CONFIG_OPENMOSIX */

#endif /* _LINUX_OPENMOSIX_BINDINGS_H */

/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The C interface that openMosix's Rust code uses through bindgen. It declares the functions that
 * Rust cannot express (page tables, VFS tables, register access), implemented in mm/, kernel/ and
 * arch/x86/kernel/, and includes the kernel headers that openmosix/sys/ wraps.
 *
 * Calls from the kernel into openMosix are declared in <linux/openmosix.h>.
 */
#ifndef _LINUX_OPENMOSIX_EDGE_H
#define _LINUX_OPENMOSIX_EDGE_H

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
#include <linux/openmosix_checkpoint.h>
#include <linux/openmosix_cpu.h>
#include <linux/openmosix_files.h>
#include <linux/openmosix_huge.h>
#include <linux/openmosix_landlock.h>
#include <linux/openmosix_mm.h>
#include <linux/openmosix_names.h>
#include <linux/openmosix_recorder.h>
#include <linux/openmosix_seccomp.h>
#include <linux/openmosix_usage.h>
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

/* bindgen cannot evaluate the macro. */
enum openmosix_task_state { OPENMOSIX_FREEZABLE_UNSAFE = TASK_FREEZABLE_UNSAFE };

#ifdef CONFIG_OPENMOSIX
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
	OPENMOSIX_AT_FAULT_FLAGS = offsetof(struct vm_fault, flags),
	OPENMOSIX_AT_SOCKET_SK = offsetof(struct socket, sk),
	OPENMOSIX_AT_FILE_INODE = offsetof(struct file, f_inode),
	OPENMOSIX_AT_SEQ_PRIVATE = offsetof(struct seq_file, private),
};
#endif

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

/**
 * enum openmosix_vma_kind - how a mapping is backed
 */
enum openmosix_vma_kind {
	OPENMOSIX_VMA_ANON = 1,	/* private memory; absent pages are zero */
	OPENMOSIX_VMA_FILE,	/* private file mapping; clean pages come from home */
	OPENMOSIX_VMA_SHARED,	/* read-only shared file mapping; all pages come from home */
	OPENMOSIX_VMA_SHMEM,	/* shared memory with one user; migrates like private memory */
	OPENMOSIX_VMA_SPECIAL,	/* the vDSO and its data, provided by each node */
	OPENMOSIX_VMA_PART,	/* part of a shared object, or a delegated file */
	OPENMOSIX_VMA_DROPPABLE,	/* private memory that is dropped instead of swapped */
	OPENMOSIX_VMA_KEPT,	/* home-resident; a fault migrates the process home */
	OPENMOSIX_VMA_FAMILY,	/* a whole object shared within a family */
	OPENMOSIX_VMA_FAMILY_PART,	/* part of an object shared within a family */
};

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

/**
 * struct openmosix_vma - description of one mapping
 * @start: first address
 * @end: end address, exclusive
 * @prot: PROT_* bits
 * @growsdown: the mapping is a stack
 * @advice: MADV_HUGEPAGE, MADV_NOHUGEPAGE or 0
 * @kind: enum openmosix_vma_kind
 * @may_write: the mapping is shared, and writable now or after mprotect()
 * @stay: OPENMOSIX_STAY_* bits
 * @shares: OPENMOSIX_STAY_* bits that apply only while the process uses the mapping
 * @file_ref: for a file mapping, the file mapping reference
 * @object: id of the family object that is mapped, or 0
 * @offset: byte offset of the mapping in the object
 * @size: size of the object in bytes
 */
struct openmosix_vma {
	unsigned long start;
	unsigned long end;
	u32 prot;
	u32 growsdown;
	u32 advice;
	u32 kind;
	u32 may_write;
	u32 stay;
	u32 shares;
	struct openmosix_file_ref file_ref;
	u64 object;
	u64 offset;
	u64 size;
};

/**
 * enum openmosix_sharing - a process's recent use of memory that it shares
 */
enum openmosix_sharing {
	OPENMOSIX_SHARES_NOTHING,	/* no shared memory */
	OPENMOSIX_SHARES_IDLE,	/* shared memory was not accessed */
	OPENMOSIX_USES_FAMILY_ONLY,	/* accessed only memory that a family can migrate */
	OPENMOSIX_USES_SHARED,	/* accessed other shared memory */
};

/*
 * Flags for home-resident mappings and for mappings delegated to a family. <linux/mm.h> reserves
 * these bits for the architecture, and x86-64 does not use them.
 */
#define VM_OPENMOSIX_KEPT	INIT_VM_FLAG(HIGH_ARCH_6)
#define VM_OPENMOSIX_FAMILY	INIT_VM_FLAG(HIGH_ARCH_4)

/**
 * struct openmosix_area - a file mapping affected by file events
 * @start: first address
 * @end: end address, exclusive
 * @kept: bytes from @start to the end of the last page that was never truncated
 * @stay: OPENMOSIX_STAY_* bits that now require the process to return home
 * @changed: the guest's cached pages are stale
 */
struct openmosix_area {
	unsigned long start;
	unsigned long end;
	unsigned long kept;
	u32 stay;
	bool changed;
};

/**
 * enum openmosix_page_scope - the pages that an image contains
 */
enum openmosix_page_scope {
	OPENMOSIX_PAGES_PRIVATE,	/* those of private mappings */
	OPENMOSIX_PAGES_OWN,	/* also shared memory that has no other user */
	OPENMOSIX_PAGES_FAMILY,	/* also the objects of the family */
};

struct openmosix_watch;

/* mm/openmosix/{access,pages,shared,size,vma}.c */
bool openmosix_next_vma(struct mm_struct *mm, unsigned long from, struct openmosix_vma *out);
long openmosix_next_run(struct mm_struct *mm, unsigned long *addr, unsigned long max,
			enum openmosix_page_scope scope, bool *blank);
unsigned long openmosix_next_shared_run(struct mm_struct *mm, unsigned long *addr,
					unsigned long end, unsigned long max);
long openmosix_get_pages(struct mm_struct *mm, unsigned long addr, unsigned long nr,
			 struct page **pages);
long openmosix_get_file_pages(struct mm_struct *mm, unsigned long addr,
			      const struct openmosix_file_ref *file_ref, unsigned long nr,
			      struct page **pages);
void openmosix_put_pages(struct page **pages, unsigned long nr);
bool openmosix_is_pinned(struct page *const *pages, unsigned long nr);
unsigned long openmosix_new_pages(struct page **pages, unsigned long nr);
int openmosix_map_pages(struct mm_struct *mm, unsigned long addr, struct page **pages,
			unsigned long nr);
int openmosix_put_page(struct mm_struct *mm, unsigned long addr, const void *data);
int openmosix_peek_page(struct mm_struct *mm, unsigned long addr, void *data);
int openmosix_take_page(struct mm_struct *mm, unsigned long addr, void *data);
int openmosix_read(struct mm_struct *mm, unsigned long addr, void *data, size_t len);
int openmosix_fresh_page(struct mm_struct *mm, unsigned long addr, void *data);
int openmosix_patch_page(struct mm_struct *mm, unsigned long addr, const void *data, size_t len);
bool openmosix_is_held(struct mm_struct *mm, unsigned long addr);
void openmosix_release(struct mm_struct *mm);
unsigned long openmosix_next_guard(struct mm_struct *mm, unsigned long *addr);
int openmosix_install_guard(unsigned long start, unsigned long end);
void openmosix_zap_truncated(struct mm_struct *mm, unsigned long start, unsigned long len);
unsigned long openmosix_space_pages(void);
unsigned long openmosix_private_len(struct mm_struct *mm, unsigned long addr);
bool openmosix_near_map_limit(struct mm_struct *mm);
unsigned long openmosix_stack_pages(struct mm_struct *mm);
bool openmosix_range_has(struct mm_struct *mm, unsigned long start, unsigned long len, u32 kinds);
bool openmosix_range_writable(unsigned long start, unsigned long len);
struct vm_area_struct *openmosix_grow_stack(struct mm_struct *mm, unsigned long addr);
void openmosix_grow(struct mm_struct *mm, unsigned long addr);
u32 openmosix_vma_stay(struct vm_area_struct *vma);
u32 openmosix_shares(struct vm_area_struct *vma);
bool openmosix_changes_silently(struct vm_area_struct *vma);
enum openmosix_sharing openmosix_uses_shared(struct mm_struct *mm);
bool openmosix_can_share(void);
bool openmosix_share(void);
bool openmosix_mark_shared(bool with_family);
bool openmosix_is_delegated_file(const struct vm_area_struct *vma);
void openmosix_mark(unsigned long addr, vm_flags_t flag);
bool openmosix_mark_new_shared(unsigned long addr);
void openmosix_unmark_shared(struct mm_struct *mm);
bool openmosix_is_special(const struct vm_area_struct *vma);
int openmosix_read_special(struct vm_area_struct *vma, unsigned long addr, void *data, size_t len);
bool openmosix_is_shmem(const struct vm_area_struct *vma);
bool openmosix_is_common(const struct vm_area_struct *vma);
bool openmosix_is_home_resident(const struct vm_area_struct *vma);
bool openmosix_can_restart(void);
void openmosix_unlock_fault(struct vm_fault *vmf);
bool openmosix_is_probe(const struct vm_fault *vmf);
void openmosix_forget_probes(struct mm_struct *mm);
unsigned long openmosix_resident(struct mm_struct *mm);
unsigned long openmosix_private(struct mm_struct *mm);
unsigned long openmosix_needed(struct mm_struct *mm);
long openmosix_show_resident(struct mm_struct *mm, struct mem_cgroup **group, unsigned long shown,
			     u64 bytes, bool may_oom);
unsigned long openmosix_peak(struct mm_struct *mm);
bool openmosix_mm_claim(struct mm_struct *mm, bool is_guest);
void openmosix_mm_free(struct mm_struct *mm, bool no_huge);

/**
 * enum openmosix_writeback - the pages of a mapping to write back when its process exits
 */
enum openmosix_writeback {
	OPENMOSIX_WRITEBACK_NONE,
	OPENMOSIX_WRITEBACK_TOUCHED,	/* accessed pages; another process writes the rest */
	OPENMOSIX_WRITEBACK_ALL,
};

/* mm/openmosix/delegate.c */
enum openmosix_writeback openmosix_writeback_at(struct mm_struct *mm, unsigned long addr);
bool openmosix_is_needed(unsigned long start, unsigned long len);
void openmosix_end_delegation(struct mm_struct *mm);
bool openmosix_must_return(struct mm_struct *mm, dev_t device);

/* mm/openmosix/family.c */
bool openmosix_is_family_object(struct vm_area_struct *vma);
void openmosix_describe_object(const struct vm_area_struct *vma, struct openmosix_vma *out);
bool openmosix_family_is_complete(struct task_struct *const *family, u32 nr);
bool openmosix_is_family_only(struct mm_struct *mm, struct task_struct *const *family, u32 nr);
bool openmosix_next_transfer_range(struct vm_area_struct *vma, unsigned long *addr,
				   unsigned long *end);
unsigned long openmosix_object_user(unsigned int fd);
unsigned long openmosix_next_object_user(void);
bool openmosix_family(struct mm_struct *mm, struct mm_struct **members, unsigned long capacity,
		      unsigned long *nr);
struct task_struct *openmosix_user(struct mm_struct *mm);
struct file *openmosix_new_object(unsigned long size);
int openmosix_map_object(struct file *object, const struct openmosix_vma *vma);

/* net/openmosix/{pages,records,socket}.c */
size_t openmosix_hold_parts(struct page **pages, size_t most, const struct kvec *parts,
			    size_t count);
long openmosix_send_pages(struct socket *sock, struct page *const *pages, size_t nr, size_t done);
long openmosix_recv_pages(struct socket *sock, struct page *const *pages, size_t nr, size_t done);
long openmosix_recv_nothing(struct socket *sock, size_t len);
int openmosix_sk_encrypt(struct sock *sk, const u8 *send, const u8 *receive, bool chacha);
u64 openmosix_time_cipher(bool chacha);
bool openmosix_is_local_address(const u8 *bytes);
void openmosix_sk_watch(struct sock *sk, void *watch, void (*on_data)(struct sock *sk),
			void (*on_space)(struct sock *sk));
void openmosix_sk_take_ipv4(struct sock *sk);
void openmosix_sk_write_lock(struct sock *sk, bool forget);
void openmosix_sk_write_unlock(struct sock *sk);
void *openmosix_sk_read_lock(struct sock *sk);
void openmosix_sk_read_unlock(struct sock *sk);
int openmosix_sk_state(struct sock *sk);
int openmosix_sk_error(struct sock *sk);
bool openmosix_sk_connected(struct sock *sk);
bool openmosix_sk_was_closed(struct sock *sk);
bool openmosix_sk_has_data(struct sock *sk);
bool openmosix_sk_has_space(struct sock *sk);
void openmosix_sk_set_rto_max(struct sock *sk, unsigned int ms);
void openmosix_sk_defer_accept(struct sock *sk, u8 answers);
unsigned int openmosix_sk_silence_ms(struct sock *sk);
void openmosix_leave_error(unsigned int fd, int error, bool any);

/* kernel/openmosix/watch.c */
int openmosix_watch_start(void);
void openmosix_watch_invalidate(struct inode *inode);
struct openmosix_watch *openmosix_watch_new(void);
void openmosix_watch_end(struct openmosix_watch *watch);
int openmosix_watch_range(struct openmosix_watch *watch, struct mm_struct *mm,
			  unsigned long start, unsigned long end);
void openmosix_watch_sleep(struct openmosix_watch *watch, bool asleep);
bool openmosix_watch_has_events(const struct openmosix_watch *watch);
bool openmosix_watch_is_open(const struct openmosix_watch *watch);
bool openmosix_watch_take(struct openmosix_watch *watch);
bool openmosix_watch_next(struct openmosix_watch *watch, struct mm_struct *mm,
			  unsigned long from, struct openmosix_area *out);

/**
 * struct openmosix_signal - a signal that the home node has dequeued for delivery
 * @info: siginfo
 * @action: the handler, as user space set it
 * @blocked: mask at the moment of delivery
 * @saved: mask to restore afterwards, if @has_saved (sigsuspend(), ppoll() ...)
 * @has_saved: @saved is valid
 */
struct openmosix_signal {
	struct kernel_siginfo info;
	struct sigaction action;
	u64 blocked;
	u64 saved;
	bool has_saved;
};

/**
 * struct openmosix_registrations - user addresses that a task has registered with the kernel
 */
struct openmosix_registrations {
	u64 rseq;
	u32 rseq_len;
	u32 rseq_sig;
	u64 robust_list;
	u64 clear_child_tid;
	u64 altstack;
	u64 altstack_size;
	u32 altstack_flags;
	u32 rseq_cpu;	/* values last written to the rseq area */
	u32 rseq_cid;
	u32 rseq_node;
};

/**
 * struct openmosix_used - a sample of the CPU time of a task
 * @runtime: total runtime in nanoseconds
 * @stime: tick-based system time
 */
struct openmosix_used {
	u64 runtime;
	u64 stime;
};

/* Value of task->openmosix_kick in a stopped task that was woken for a request. */
#define OPENMOSIX_UNSTOPPED U64_MAX

/* kernel/openmosix/ids.c */
struct nsproxy *openmosix_new_ids(void);
void openmosix_put_ids(struct nsproxy *ids);
int openmosix_start_guest(struct nsproxy *ids, pid_t id, int (*fn)(void *), void *arg);
int openmosix_start_thread(pid_t id, int (*fn)(void *), void *arg);
bool openmosix_child_inherits_all(bool memory);
int openmosix_start_child(u64 flags, int exit_signal, u64 pidfd, int (*fn)(void *), void *arg);
void openmosix_abort_child(void);
void openmosix_wake_vfork_parent(void);
void openmosix_recount_vm(void);
int openmosix_clone_guest(pid_t id, const u64 *args);
u32 openmosix_thread_ids(struct task_struct *process, u32 *ids, u32 capacity);
u32 openmosix_id(struct task_struct *task, u64 *namespace);

/* kernel/openmosix/home_file.c */
struct file *openmosix_start_home_files(void);
void openmosix_get_file_ref(struct vm_area_struct *vma, struct openmosix_file_ref *file_ref);
u64 openmosix_file_id(const struct file *file);
struct file *openmosix_home_file(u16 node, const struct openmosix_file_ref *file_ref);
void openmosix_invalidate_files(unsigned long start, unsigned long len);

/* kernel/openmosix/{futex,guest,kick,sched,signal,task,usage}.c */
int openmosix_guest_start(void);
void openmosix_activate(void);
int openmosix_become_guest(void);
void openmosix_join_slice(void);
int openmosix_sandbox(void);
int openmosix_set_clocks(s64 monotonic, s64 boottime, s64 realtime);
int openmosix_map(u16 node, const struct openmosix_vma *vma, bool replace);
int openmosix_set_brk(unsigned long start_brk, unsigned long brk);
void openmosix_get_brk(unsigned long *start_brk, unsigned long *brk);
u32 openmosix_task_stay(struct task_struct *task);
u32 openmosix_cpus(void);
void openmosix_set_cpus(u32 cpus);
void openmosix_confine(u32 set);
void openmosix_set_asleep(bool asleep);
bool openmosix_is_asleep(void);
bool openmosix_lost_fd(void);
long openmosix_futex(const u64 *args, s64 realtime_ahead, u64 waited);
bool openmosix_restarts_futex(u64 uaddr);
u64 openmosix_futex_waited(u64 timeout);
bool openmosix_awaits_futex(struct task_struct *task);
void openmosix_kill(struct task_struct *task);
void openmosix_consume_kill(void);
void openmosix_fail_exit(u32 sig);
u64 openmosix_process_cpu_ns(void);
void openmosix_registrations_get(struct openmosix_registrations *out);
void openmosix_registrations_clear(void);
void openmosix_registrations_set(const struct openmosix_registrations *in);
struct task_struct *openmosix_live_thread(struct task_struct *task);
struct task_struct *openmosix_unknown_thread(struct task_struct *task);
struct task_struct *openmosix_next_process(pid_t session, pid_t pid);
void openmosix_account(u64 utime_ns);
u64 openmosix_cpu_quota(void);
u64 openmosix_take_runtime(u64 ns);
u64 openmosix_runtime_refill(void);
void openmosix_priority_boost(bool boost);
void openmosix_used(struct openmosix_used *out);
void openmosix_discount_time(const struct openmosix_used *since);
void openmosix_after_call(void);
void openmosix_kick(struct task_struct *task);
void openmosix_quiesce(struct task_struct *task);
void openmosix_quiesce_threads(struct task_struct *task);
u32 openmosix_quiesced_threads(struct task_struct *task);
u32 openmosix_waiting_threads(struct task_struct *task);
void openmosix_interrupt_futex_waits(struct task_struct *task);
void openmosix_kick_threads(struct task_struct *task);
void openmosix_forget_kick(void);
u64 openmosix_take_kick(void);
void openmosix_intercept(void);
void openmosix_raise_resume(void);
void openmosix_raise_restart(void);
bool openmosix_writes_in_parts(unsigned int fd);
bool openmosix_is_stream(unsigned int fd);
bool openmosix_is_device(unsigned int fd);
unsigned int openmosix_fdtable_size(void);
u64 openmosix_cpu_time_left(void);
void openmosix_update_max_rss(u64 bytes);
bool openmosix_restarts_here(void);
void openmosix_end_restart(void);
bool openmosix_next_signal(struct openmosix_signal *out);
void openmosix_unstop(struct task_struct *task);
bool openmosix_is_stopped(struct task_struct *task);
int openmosix_deliver_signal(const struct openmosix_signal *in);
u64 openmosix_blocked(void);
bool openmosix_is_quiet(void);
void openmosix_set_restart_pointer(u32 nr, unsigned long addr);
unsigned long openmosix_restart_pointer(u32 nr);
void openmosix_set_blocked(u64 blocked);
bool openmosix_has_call_mask(void);
void openmosix_end_call_mask(void);
void openmosix_get_action(int sig, struct sigaction *out);
void openmosix_set_action(int sig, const struct sigaction *in);
bool openmosix_handled(int sig);
bool openmosix_dumps_core(void);
bool openmosix_will_terminate(void);
bool openmosix_compat_call(void);
bool openmosix_kick_later(s64 time);
unsigned long openmosix_window(unsigned long len);
void openmosix_close_window(unsigned long addr, unsigned long len);

/**
 * struct openmosix_trap - a task's last trap, as reported in signal frames
 * @number: exception vector
 * @error: error code
 * @address: address of the last page fault
 */
struct openmosix_trap {
	u64 number;
	u64 error;
	u64 address;
};

/* arch/x86/kernel/openmosix.c */
#define OPENMOSIX_GP_LEN	216	/* struct user_regs_struct */
#define OPENMOSIX_XSTATE_MAX	16384

size_t openmosix_xstate_size(void);
u64 openmosix_xfeatures(void);
void openmosix_kind(u8 *out);
int openmosix_cpu_get(void *gp, void *xstate, size_t len);
bool openmosix_user_bases(const void *gp);
int openmosix_cpu_set(const void *gp, const void *xstate, size_t len);
void openmosix_trap_get(struct openmosix_trap *out);
void openmosix_trap_set(const struct openmosix_trap *in);
long openmosix_call_native(u32 nr, const u64 *args);
int openmosix_map_vdso(unsigned long addr);
unsigned long openmosix_vdso_start(struct mm_struct *mm);
u32 openmosix_cpu_stay(struct task_struct *task);
void openmosix_set_result(struct pt_regs *regs, long result);
void openmosix_rewind_call(struct pt_regs *regs);
bool openmosix_ended_call(struct pt_regs *regs, long *result);
bool openmosix_is_interrupted(struct pt_regs *regs);
void openmosix_repeat_call(struct pt_regs *regs);
void openmosix_end_call(struct pt_regs *regs);
bool openmosix_repeat_futex_call(struct pt_regs *regs);
void openmosix_end_rewound_call(struct pt_regs *regs, long result);
bool openmosix_is_rewound(struct pt_regs *regs);
bool openmosix_is_nestable(u32 nr);
void openmosix_make_rewound_call(struct pt_regs *regs);
void openmosix_place(const struct pt_regs *regs, u64 *ip, u64 *sp);
void openmosix_show_place(u64 ip, u64 sp);
bool openmosix_in_vdso(const struct pt_regs *regs);
bool openmosix_calls_from_vdso(const struct pt_regs *regs);
void openmosix_call_args(const struct pt_regs *regs, u32 *nr, u64 *args);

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

/* openmosix/hooks.rs */
long openmosix_fill(unsigned long addr, const struct openmosix_file_ref *file_ref,
		    struct page **pages,
		    unsigned long nr);
void openmosix_recall(unsigned long mm);
int openmosix_write(struct task_struct *task, u32 what, const char *text, size_t len);
int openmosix_show(struct task_struct *task, u32 what, struct seq_file *m);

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
};

#endif /* _LINUX_OPENMOSIX_EDGE_H */

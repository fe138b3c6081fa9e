// SPDX-License-Identifier: GPL-2.0-only
/*
 * Registers and native system calls for openMosix on x86-64.
 *
 * Registers are transferred in the regset format of ptrace and core dumps, and are validated like
 * the values that a tracer writes.
 */
#include <linux/compat.h>
#include <linux/entry-common.h>
#include <linux/nospec.h>
#include <linux/openmosix/cpu.h>
#include <linux/openmosix/kick.h>
#include <linux/openmosix/names.h>
#include <linux/openmosix/seccomp.h>
#include <linux/openmosix/stay.h>
#include <linux/openmosix/syscall.h>
#include <linux/regset.h>
#include <linux/sched/signal.h>
#include <linux/sched/task_stack.h>
#include <linux/unaligned.h>

#include <asm/desc.h>
#include <asm/elf.h>
#include <asm/fpu/api.h>
#include <asm/fpu/regset.h>
#include <asm/fpu/sched.h>
#include <asm/fpu/signal.h>
#include <asm/fpu/xstate.h>
#include <asm/fsgsbase.h>
#include <asm/gsseg.h>
#include <asm/hw_breakpoint.h>
#include <asm/mmu_context.h>
#include <asm/pkru.h>
#include <asm/prctl.h>
#include <asm/syscall.h>

#include "fpu/context.h"
#include "fpu/internal.h"
#include "fpu/legacy.h"
#include "fpu/xstate.h"

static_assert(sizeof(struct user_regs_struct) == OPENMOSIX_GP_LEN);

/*
 * Look up a 64-bit regset by its core note type. A 64-bit task may be running in a 32-bit code
 * segment, which would select the 32-bit view, so override CS for the lookup.
 */
static const struct user_regset *regset(unsigned int note)
{
	struct pt_regs *regs = task_pt_regs(current);
	const struct user_regset_view *view;
	u16 cs = regs->cs;
	unsigned int i;

	regs->cs = __USER_CS;
	view = task_user_regset_view(current);
	regs->cs = cs;
	for (i = 0; i < view->n; i++)
		if (view->regsets[i].core_note_type == note)
			return &view->regsets[i];
	return NULL;
}

/* Without XSAVE, the extended state is the FXSAVE area. */
static const struct user_regset *extended_regset(void)
{
	return regset(cpu_feature_enabled(X86_FEATURE_XSAVE) ? NT_X86_XSTATE : NT_PRFPREG);
}

/**
 * openmosix_xstate_size - get the size in bytes of the extended state in user format
 */
size_t openmosix_xstate_size(void)
{
	return fpu_user_cfg.max_size;
}

/**
 * openmosix_xfeatures - get the mask of features in the extended state
 */
u64 openmosix_xfeatures(void)
{
	return fpu_user_cfg.max_features;
}

/**
 * openmosix_cpu_get - read the registers of the current task
 * @gp: buffer of OPENMOSIX_GP_LEN bytes
 * @xstate: buffer of @len bytes
 * @len: openmosix_xstate_size()
 */
int openmosix_cpu_get(void *gp, void *xstate, size_t len)
{
	const struct user_regset *general = regset(NT_PRSTATUS);
	const struct user_regset *extended = extended_regset();
	int ret;

	if (!general || !extended || len != openmosix_xstate_size())
		return -EINVAL;
	/* The regset reads thread.pkru, which dates from the last context switch. */
	current->thread.pkru = read_pkru();
	ret = regset_get(current, general, OPENMOSIX_GP_LEN, gp);
	if (ret >= 0)
		ret = regset_get(current, extended, len, xstate);
	return ret < 0 ? ret : 0;
}

/**
 * openmosix_user_bases - check whether the FS and GS bases are user addresses
 * @gp: OPENMOSIX_GP_LEN bytes
 *
 * WRFSBASE and WRGSBASE accept any canonical address, but the regset does not.
 */
bool openmosix_user_bases(const void *gp)
{
	struct user_regs_struct regs;

	memcpy(&regs, gp, sizeof(regs));
	return regs.fs_base < TASK_SIZE_MAX && regs.gs_base < TASK_SIZE_MAX;
}

/* The flags that a program can change. */
#define USER_FLAGS	(X86_EFLAGS_CF | X86_EFLAGS_PF | X86_EFLAGS_AF | X86_EFLAGS_ZF | \
			 X86_EFLAGS_SF | X86_EFLAGS_TF | X86_EFLAGS_DF | X86_EFLAGS_OF | \
			 X86_EFLAGS_NT | X86_EFLAGS_RF | X86_EFLAGS_AC | X86_EFLAGS_ID)

/* The registers from R15 to ORIG_RAX have the same layout in both structures. */
static_assert(offsetof(struct pt_regs, ip) == offsetof(struct user_regs_struct, ip));

static bool is_user_selector(u16 selector)
{
	return (selector & SEGMENT_RPL_MASK) == USER_RPL;
}

static bool is_data_selector(u16 selector)
{
	return !selector || is_user_selector(selector);
}

/* The regset cannot do this: it writes only the registers of a task that sleeps. */
static int set_general(const void *gp)
{
	struct pt_regs *regs = task_pt_regs(current);
	struct user_regs_struct from;

	memcpy(&from, gp, sizeof(from));
	if (!is_user_selector(from.cs) || !is_user_selector(from.ss) ||
	    !is_data_selector(from.ds) || !is_data_selector(from.es) ||
	    !is_data_selector(from.fs) || !is_data_selector(from.gs) || !openmosix_user_bases(gp))
		return -EIO;
	memcpy(regs, &from, offsetof(struct pt_regs, ip));
	regs->ip = from.ip;
	regs->sp = from.sp;
	regs->cs = from.cs;
	regs->ss = from.ss;
	if (from.flags & X86_EFLAGS_TF)
		clear_thread_flag(TIF_FORCED_TF);
	else if (test_thread_flag(TIF_FORCED_TF))
		from.flags |= X86_EFLAGS_TF;
	regs->flags = (regs->flags & ~USER_FLAGS) | (from.flags & USER_FLAGS);

	/* A selector without a descriptor is loaded as 0, as in a context switch. */
	guard(preempt)();
	loadsegment(ds, (u16)from.ds);
	loadsegment(es, (u16)from.es);
	loadsegment(fs, (u16)from.fs);
	load_gs_index((u16)from.gs);
	x86_fsbase_write_cpu(from.fs_base);
	x86_gsbase_write_cpu_inactive(from.gs_base);
	current->thread.fsbase = from.fs_base;
	current->thread.gsbase = from.gs_base;
	return 0;
}

static int set_extended(const void *xstate)
{
	const struct fxregs_state *legacy = xstate;
	struct fpu *fpu = x86_task_fpu(current);
	u32 pkru;
	int ret;

	/* From here on, the task loads its registers from memory when it enters user mode. */
	fpregs_lock();
	if (!test_thread_flag(TIF_NEED_FPU_LOAD)) {
		save_fpregs_to_fpstate(fpu);
		set_thread_flag(TIF_NEED_FPU_LOAD);
	}
	__fpu_invalidate_fpregs_state(fpu);
	__cpu_invalidate_fpregs_state();
	fpregs_unlock();

	if (!cpu_feature_enabled(X86_FEATURE_XSAVE)) {
		if (get_unaligned(&legacy->mxcsr) & ~mxcsr_feature_mask)
			return -EINVAL;
		memcpy(&fpu->fpstate->regs.fxsave, xstate, sizeof(*legacy));
		return 0;
	}
	ret = copy_uabi_from_kernel_to_xstate(fpu->fpstate, xstate, &pkru);
	if (!ret)
		write_pkru(pkru);
	return ret;
}

/**
 * openmosix_cpu_set - install the registers of the current task
 * @gp: OPENMOSIX_GP_LEN bytes
 * @xstate: @len bytes
 * @len: openmosix_xstate_size()
 *
 * Context: process context, on the return to user mode.
 * Return: 0, or -errno if a value is invalid for user space.
 */
int openmosix_cpu_set(const void *gp, const void *xstate, size_t len)
{
	if (len != openmosix_xstate_size())
		return -EINVAL;
	return set_general(gp) ?: set_extended(xstate);
}

/**
 * openmosix_trap_get - read the last trap state of the current task
 */
void openmosix_trap_get(struct openmosix_trap *out)
{
	out->number = current->thread.trap_nr;
	out->error = current->thread.error_code;
	out->address = current->thread.cr2;
}

/**
 * openmosix_trap_set - set the last trap state of the current task
 */
void openmosix_trap_set(const struct openmosix_trap *in)
{
	current->thread.trap_nr = in->number;
	current->thread.error_code = in->error;
	current->thread.cr2 = in->address;
}

/**
 * openmosix_call_native - run a system call in the current task
 * @nr: number, below NR_syscalls
 * @args: its six arguments
 *
 * System call handlers read the task's user registers, so the arguments are placed there for the
 * duration of the call. The registers are not restored after a successful exec. Audit and system
 * call tracing see the call as if it came from user mode.
 *
 * Return: the raw result, restart codes included.
 */
long openmosix_call_native(u32 nr, const u64 *args)
{
	unsigned long work = READ_ONCE(current_thread_info()->syscall_work);
	struct pt_regs *regs = task_pt_regs(current);
	struct pt_regs own = *regs;
	bool away = current->openmosix_away;
	long ret;

	if (nr >= NR_syscalls)
		return -ENOSYS;
	nr = array_index_nospec(nr, NR_syscalls);
	regs->orig_ax = nr;
	regs->ax = -ENOSYS;
	regs->di = args[0];
	regs->si = args[1];
	regs->dx = args[2];
	regs->r10 = args[3];
	regs->r8 = args[4];
	regs->r9 = args[5];
	if (work & SYSCALL_WORK_SYSCALL_TRACEPOINT)
		trace_syscall_enter(regs);
	if (IS_ENABLED(CONFIG_AUDITSYSCALL) && audit_context())
		syscall_enter_audit(regs);
	WRITE_ONCE(current->openmosix_away, false);
	ret = sys_call_table[nr](regs);
	WRITE_ONCE(current->openmosix_away, away);
	regs->ax = ret;
	audit_syscall_exit(regs);
	if (work & SYSCALL_WORK_SYSCALL_TRACEPOINT)
		trace_syscall_exit(regs, ret);
	if (ret || !openmosix_call_traits(nr).is_exec)
		*regs = own;
	return ret;
}

/**
 * openmosix_call_args - get the system call number and arguments from @regs
 */
void openmosix_call_args(const struct pt_regs *regs, u32 *nr, u64 *args)
{
	*nr = regs->orig_ax;
	args[0] = regs->di;
	args[1] = regs->si;
	args[2] = regs->dx;
	args[3] = regs->r10;
	args[4] = regs->r8;
	args[5] = regs->r9;
}

/**
 * openmosix_compat_call - check whether the current task is in a 32-bit system call
 */
bool openmosix_compat_call(void)
{
	return in_32bit_syscall();
}

/**
 * openmosix_set_result - set the return value of the system call in @regs
 */
void openmosix_set_result(struct pt_regs *regs, long result)
{
	regs->ax = result;
}

/**
 * openmosix_rewind_call - rewind @regs so that user mode repeats the system call
 */
void openmosix_rewind_call(struct pt_regs *regs)
{
	regs->ax = regs->orig_ax;
	regs->ip -= 2;
	regs->orig_ax = -1;
}

/**
 * openmosix_ended_call - check whether the task is returning from a 64-bit system call
 * @regs: user registers of the current task on the way to user mode
 * @result: set to the return value of the call
 */
bool openmosix_ended_call(struct pt_regs *regs, long *result)
{
	int nr = regs->orig_ax;

	*result = regs->ax;
	return nr >= 0 && nr < NR_syscalls && user_64bit_mode(regs);
}

/**
 * openmosix_end_call - prevent a restart of the system call in @regs
 */
void openmosix_end_call(struct pt_regs *regs)
{
	regs->orig_ax = -1;
}

/**
 * openmosix_is_interrupted - check whether a system call of any ABI is returning -EINTR
 */
bool openmosix_is_interrupted(struct pt_regs *regs)
{
	return syscall_get_nr(current, regs) != -1 && regs->ax == -EINTR;
}

/**
 * openmosix_repeat_call - make user mode repeat the system call that is returning
 */
void openmosix_repeat_call(struct pt_regs *regs)
{
	regs->ax = regs->orig_ax;
	regs->ip -= 2;
}

/**
 * openmosix_repeat_futex_call - make a rewound futex wait repeat futex() from the start
 * @regs: user registers; changed only if restart_syscall() would resume a futex wait
 *
 * Return: true if @regs has changed.
 */
bool openmosix_repeat_futex_call(struct pt_regs *regs)
{
	if (regs->ax != __NR_restart_syscall || !openmosix_restarts_futex(regs->di))
		return false;
	regs->ax = regs->orig_ax = __NR_futex;
	return true;
}

/**
 * openmosix_end_rewound_call - complete a rewound system call with @result
 */
void openmosix_end_rewound_call(struct pt_regs *regs, long result)
{
	regs->ip += 2;
	regs->ax = result;
	/* Let the signal code handle a restart code, as for any other call. */
	set_notify_signal(current);
}

/**
 * openmosix_is_rewound - check whether an interrupted system call is about to be repeated
 * @regs: user registers of the current task on the way to user mode
 *
 * This is the state after a kick without a signal: the instruction pointer is back at the SYSCALL
 * instruction, and AX holds the system call number again.
 */
bool openmosix_is_rewound(struct pt_regs *regs)
{
	static const u8 instruction[] = { 0x0f, 0x05 };	/* syscall */
	u8 next[sizeof(instruction)];

	if (syscall_get_nr(current, regs) == -1 || !user_64bit_mode(regs) ||
	    (regs->ax != regs->orig_ax && regs->ax != __NR_restart_syscall))
		return false;
	return !copy_from_user(next, (void __user *)regs->ip, sizeof(next)) &&
	       !memcmp(next, instruction, sizeof(next));
}

/**
 * openmosix_make_rewound_call - run a rewound system call immediately
 * @regs: as for openmosix_is_rewound()
 *
 * A pending signal then interrupts the call. If the handler ran first, a program that waits for
 * that signal in the call would block forever.
 *
 * A call that needs the work of the system call entry is left to user mode. Under seccomp,
 * restart_syscall() skips tracing and auditing instead, because the filters may forbid it.
 */
void openmosix_make_rewound_call(struct pt_regs *regs)
{
	const u64 args[] = { regs->di, regs->si, regs->dx, regs->r10, regs->r8, regs->r9 };
	unsigned long work = READ_ONCE(current_thread_info()->syscall_work);
	u32 nr = regs->ax;

	if (nr == __NR_restart_syscall && work & SYSCALL_WORK_SECCOMP)
		work &= ~(SYSCALL_WORK_SYSCALL_TRACEPOINT | SYSCALL_WORK_SYSCALL_AUDIT);
	if (work & SYSCALL_WORK_ENTER & ~SYSCALL_WORK_SECCOMP ||
	    !openmosix_call_traits(nr).is_nestable ||
	    !openmosix_seccomp_permits(nr, args, regs->ip + 2))
		return;
	regs->orig_ax = nr;
	openmosix_end_rewound_call(regs, openmosix_call_native(nr, args));
}

/**
 * openmosix_place - get the instruction pointer and stack pointer of the program
 * @regs: user registers of the current task
 * @ip: set to the instruction pointer
 * @sp: set to the stack pointer
 */
void openmosix_place(const struct pt_regs *regs, u64 *ip, u64 *sp)
{
	*ip = regs->ip;
	*sp = regs->sp;
}

/**
 * openmosix_show_place - publish the guest's instruction and stack pointers in the current deputy
 *
 * /proc/PID/syscall shows these two registers, and so does /proc/PID/stat while the process dies.
 * The values have no other effect: all registers are replaced before the task runs in user mode.
 */
void openmosix_show_place(u64 ip, u64 sp)
{
	struct pt_regs *regs = task_pt_regs(current);

	regs->ip = ip;
	regs->sp = sp;
}

/* Check for a 64-bit program. The test reads pt_regs, which is freed with the task's stack. */
static bool is_64bit(struct task_struct *task)
{
	bool ret = true;

	if (try_get_task_stack(task)) {
		ret = task_user_regset_view(task)->e_machine == EM_X86_64 &&
		      !test_tsk_thread_flag(task, TIF_ADDR32);
		put_task_stack(task);
	}
	return ret;
}

/**
 * openmosix_cpu_stay - get the stay reasons that arise from a task's CPU state
 * @task: current, or any task if a racy snapshot is acceptable
 *
 * Return: OPENMOSIX_STAY_* bits.
 */
u32 openmosix_cpu_stay(struct task_struct *task)
{
	u32 stay = 0;

	if (!is_64bit(task))
		stay |= OPENMOSIX_STAY_COMPAT;
	if (test_tsk_thread_flag(task, TIF_IO_BITMAP) || task->thread.iopl_emul)
		stay |= OPENMOSIX_STAY_DIRECT_IO;
	if (test_tsk_thread_flag(task, TIF_NOTSC) || test_tsk_thread_flag(task, TIF_NOCPUID) ||
	    task->thread.ptrace_dr7)
		stay |= OPENMOSIX_STAY_DEBUG;
	/* Set by prctl(PR_SET_SPECULATION_CTRL). */
	if (task_spec_ssb_disable(task) || task_spec_ib_disable(task) ||
	    test_tsk_thread_flag(task, TIF_SPEC_L1D_FLUSH))
		stay |= OPENMOSIX_STAY_DEBUG;
#ifdef CONFIG_SCHED_CORE
	/* A core scheduling cookie is meaningful only on the home node. */
	if (READ_ONCE(task->core_cookie))
		stay |= OPENMOSIX_STAY_DEBUG;
#endif
#ifdef CONFIG_MODIFY_LDT_SYSCALL
	task_lock(task);
	if (task->mm && task->mm->context.ldt)
		stay |= OPENMOSIX_STAY_LDT;
	task_unlock(task);
#endif
	/* A 64-bit program can also set up TLS segments, through int 0x80. */
	for (int i = 0; i < GDT_ENTRY_TLS_ENTRIES; i++) {
		if (!desc_empty(&task->thread.tls_array[i]))
			stay |= OPENMOSIX_STAY_LDT;
	}
	/* The leader holds the permission of the process, even after it has exited. */
	scoped_guard(rcu) {
		struct fpu *fpu = x86_task_fpu(pid_alive(task) ? task->group_leader : task);

		if (READ_ONCE(fpu->perm.__state_perm) & XFEATURE_MASK_USER_DYNAMIC)
			stay |= OPENMOSIX_STAY_AMX;
	}
#ifdef CONFIG_ADDRESS_MASKING
	task_lock(task);
	if (task->mm && mm_lam_cr3_mask(task->mm))
		stay |= OPENMOSIX_STAY_LAM;
	task_unlock(task);
#endif
#ifdef CONFIG_X86_USER_SHADOW_STACK
	if (task->thread.features & ARCH_SHSTK_SHSTK)
		stay |= OPENMOSIX_STAY_SHSTK;
#endif
	return stay;
}

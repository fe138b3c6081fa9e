/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The interface to the architecture: registers, native system calls, the vDSO, and the instruction
 * set that programs see on this node.
 */
#ifndef _LINUX_OPENMOSIX_CPU_H
#define _LINUX_OPENMOSIX_CPU_H

#include <linux/types.h>

struct kernel_siginfo;
struct mm_struct;
struct pt_regs;
struct task_struct;

#define OPENMOSIX_GP_LEN	216	/* struct user_regs_struct */
#define OPENMOSIX_XSTATE_MAX	16384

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
bool openmosix_compat_call(void);
size_t openmosix_xstate_size(void);
u64 openmosix_xfeatures(void);
int openmosix_cpu_get(void *gp, void *xstate, size_t len);
bool openmosix_user_bases(const void *gp);
int openmosix_cpu_set(const void *gp, const void *xstate, size_t len);
void openmosix_trap_get(struct openmosix_trap *out);
void openmosix_trap_set(const struct openmosix_trap *in);
long openmosix_call_native(u32 nr, const u64 *args);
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
void openmosix_make_rewound_call(struct pt_regs *regs);
void openmosix_place(const struct pt_regs *regs, u64 *ip, u64 *sp);
void openmosix_show_place(u64 ip, u64 sp);
void openmosix_call_args(const struct pt_regs *regs, u32 *nr, u64 *args);

/* arch/x86/kernel/openmosix_vdso.c */
int openmosix_map_vdso(unsigned long addr);
unsigned long openmosix_vdso_start(struct mm_struct *mm);
bool openmosix_in_vdso(const struct pt_regs *regs);
bool openmosix_calls_from_vdso(const struct pt_regs *regs);

/* arch/x86/kernel/openmosix_isa.c */
const char *openmosix_cpu_parameter(void);
void openmosix_cpuid(u32 leaf, u32 subleaf, u32 *out);
unsigned int openmosix_fast_cores(void);
bool openmosix_can_trap_cpuid(void);
int openmosix_trap_cpuid(void);
bool openmosix_is_missing_opcode(const struct kernel_siginfo *info);

/* openmosix/openmosix_kind.c */
void openmosix_kind(u8 *out);

/* openmosix/hooks/isa.rs */
u64 openmosix_disabled_xcr0(void);
bool openmosix_filters_cpuid(void);
u32 openmosix_hidden_bits(u32 leaf, u32 subleaf, u32 index);

#endif /* _LINUX_OPENMOSIX_CPU_H */

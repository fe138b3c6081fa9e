/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The instruction set that programs see on this node: the hooks in arch/x86/kernel/, and the
 * interface between arch/x86/kernel/openmosix_isa.c and the Rust code.
 */
#ifndef _LINUX_OPENMOSIX_CPU_H
#define _LINUX_OPENMOSIX_CPU_H

#include <linux/types.h>

struct kernel_siginfo;
struct pt_regs;

#ifdef CONFIG_OPENMOSIX

bool openmosix_traps_cpuid(void);
bool openmosix_emulate_cpuid(struct pt_regs *regs);

const char *openmosix_cpu_parameter(void);
void openmosix_cpuid(u32 leaf, u32 subleaf, u32 *out);
int openmosix_trap_cpuid(void);
bool openmosix_is_missing_opcode(const struct kernel_siginfo *info);

/* openmosix/hooks/isa.rs */
u64 openmosix_disabled_xcr0(void);
u32 openmosix_hidden_bits(u32 leaf, u32 subleaf, u32 index);

#else /* !CONFIG_OPENMOSIX */

static __always_inline bool openmosix_traps_cpuid(void)
{
	return false;
}
static __always_inline bool openmosix_emulate_cpuid(struct pt_regs *regs)
{
	return false;
}

#endif /* CONFIG_OPENMOSIX */
#endif /* _LINUX_OPENMOSIX_CPU_H */

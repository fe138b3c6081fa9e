// SPDX-License-Identifier: GPL-2.0-only
/*
 * The instruction set that programs see on this node. The parameter openmosix.cpu= turns off
 * register sets and hides other features from CPUID; openmosix/pure/balance/isa/ parses it.
 */
#include <linux/cpuhotplug.h>
#include <linux/init.h>
#include <linux/openmosix/cpu.h>
#include <linux/reboot.h>
#include <linux/sched/signal.h>
#include <linux/string.h>
#include <linux/syscore_ops.h>
#include <linux/topology.h>
#include <linux/uaccess.h>

#include <asm/cpufeature.h>
#include <asm/cpuid/api.h>
#include <asm/fpu/types.h>
#include <asm/insn.h>
#include <asm/insn-eval.h>
#include <asm/msr.h>
#include <asm/setup.h>
#include <asm/trapnr.h>

static char parameter[COMMAND_LINE_SIZE] __ro_after_init;
static bool traps_cpuid __ro_after_init;

/* The FPU code, which runs later, leaves the state of a cleared feature out of XCR0. */
static int __init parse_cpu_parameter(char *value)
{
	static const struct {
		u64 state;
		unsigned int feature;
	} registers[] __initconst = {
		{ XFEATURE_MASK_SSE,		X86_FEATURE_XSAVE },
		{ XFEATURE_MASK_YMM,		X86_FEATURE_AVX },
		{ XFEATURE_MASK_BNDREGS,	X86_FEATURE_MPX },
		{ XFEATURE_MASK_OPMASK,		X86_FEATURE_AVX512F },
		{ XFEATURE_MASK_PKRU,		X86_FEATURE_PKU },
		{ XFEATURE_MASK_XTILE_CFG,	X86_FEATURE_AMX_TILE },
		{ XFEATURE_MASK_APX,		X86_FEATURE_APX },
	};
	u64 disabled;

	if (!value)
		return -EINVAL;
	strscpy(parameter, value);
	disabled = openmosix_disabled_xcr0();
	for (int i = 0; i < ARRAY_SIZE(registers); i++) {
		if (disabled & registers[i].state)
			setup_clear_cpu_cap(registers[i].feature);
	}
	return 0;
}
early_param("openmosix.cpu", parse_cpu_parameter);

/**
 * openmosix_cpu_parameter - get the value of openmosix.cpu=, or an empty string
 */
const char *openmosix_cpu_parameter(void)
{
	return parameter;
}

/**
 * openmosix_cpuid - execute CPUID
 * @leaf: the input in EAX
 * @subleaf: the input in ECX
 * @out: buffer for EAX, EBX, ECX and EDX
 *
 * The kernel's own feature bits are no substitute: clearcpuid= changes them, but not what programs
 * are told.
 */
void openmosix_cpuid(u32 leaf, u32 subleaf, u32 *out)
{
	cpuid_count(leaf, subleaf, &out[0], &out[1], &out[2], &out[3]);
}

/**
 * openmosix_fast_cores - count the online cores, except efficiency cores beside faster ones
 */
unsigned int openmosix_fast_cores(void)
{
	unsigned int cpu, cores = 0, efficient = 0;

	for_each_online_cpu(cpu) {
		enum x86_topology_cpu_type type = cpu_data(cpu).topo.cpu_type;

		if (cpu != cpumask_first(topology_sibling_cpumask(cpu)))
			continue;
		cores++;
		efficient += type == TOPO_CPU_TYPE_EFFICIENCY || type == TOPO_CPU_TYPE_LOW_POWER;
	}
	return cores - efficient ?: cores;
}

/**
 * openmosix_can_trap_cpuid - check whether the processor has CPUID faulting
 */
bool openmosix_can_trap_cpuid(void)
{
	return boot_cpu_has(X86_FEATURE_CPUID_FAULT);
}

/**
 * openmosix_traps_cpuid - check whether CPUID faulting must stay on for all tasks
 *
 * Context: any.
 */
bool openmosix_traps_cpuid(void)
{
	return traps_cpuid;
}

static int enable_faulting(unsigned int cpu)
{
	guard(preempt)();
	if (boot_cpu_data.x86_vendor == X86_VENDOR_AMD) {
		msr_set_bit(MSR_K7_HWCR, MSR_K7_HWCR_CPUID_USER_DIS_BIT);
	} else {
		this_cpu_or(msr_misc_features_shadow, MSR_MISC_FEATURES_ENABLES_CPUID_FAULT);
		wrmsrq(MSR_MISC_FEATURES_ENABLES, this_cpu_read(msr_misc_features_shadow));
	}
	return 0;
}

/* The boot CPU loses the setting in a system sleep, and does not pass through CPU hotplug. */
static void resume_faulting(void *data)
{
	enable_faulting(0);
}

static const struct syscore_ops faulting_ops = { .resume = resume_faulting };
static struct syscore faulting_syscore = { .ops = &faulting_ops };

static void disable_amd_faulting(void *unused)
{
	msr_clear_bit(MSR_K7_HWCR, MSR_K7_HWCR_CPUID_USER_DIS_BIT);
}

/* A kernel that kexec starts resets the setting only on Intel processors. */
static int before_reboot(struct notifier_block *block, unsigned long action, void *data)
{
	if (boot_cpu_data.x86_vendor == X86_VENDOR_AMD)
		on_each_cpu(disable_amd_faulting, NULL, true);
	return NOTIFY_DONE;
}

static struct notifier_block faulting_reboot = { .notifier_call = before_reboot };

/**
 * openmosix_trap_cpuid - make CPUID fault in user mode on all CPUs
 *
 * Context: an initcall, so that no program has seen the hidden features.
 * Return: 0, -ENODEV if the processor has no CPUID faulting, or -errno.
 */
int openmosix_trap_cpuid(void)
{
	int ret;

	if (!openmosix_can_trap_cpuid())
		return -ENODEV;
	traps_cpuid = true;
	ret = cpuhp_setup_state(CPUHP_AP_ONLINE_DYN, "x86/openmosix:online", enable_faulting, NULL);
	if (ret < 0) {
		traps_cpuid = false;
		return ret;
	}
	register_syscore(&faulting_syscore);
	register_reboot_notifier(&faulting_reboot);
	return 0;
}

/* Return the length of the CPUID instruction at which the program has faulted, or 0. */
static int cpuid_length(struct pt_regs *regs)
{
	/* Emulators have no CPUID faulting, so tests raise the same exception with HLT; CPUID. */
	static const u8 simulated[] = { 0xf4, 0x0f, 0xa2 };
	u8 code[MAX_INSN_SIZE];
	int len = insn_fetch_from_user(regs, code);
	int skipped = 0;
	struct insn insn;

	if (IS_ENABLED(CONFIG_OPENMOSIX_FAULT_INJECTION) && len >= (int)sizeof(simulated) &&
	    !memcmp(code, simulated, sizeof(simulated))) {
		skipped = 1;
		memmove(code, code + skipped, len - skipped);
	}
	if (len <= 0 || !insn_decode_from_regs(&insn, regs, code, len - skipped) ||
	    insn.opcode.nbytes != 2 || insn.opcode.bytes[0] != 0x0f || insn.opcode.bytes[1] != 0xa2)
		return 0;
	return skipped + insn.length;
}

/**
 * openmosix_emulate_cpuid - answer a CPUID instruction without the hidden features
 * @regs: user registers of the current task, which has raised a general protection fault
 *
 * A task that has requested CPUID faulting with arch_prctl() still receives SIGSEGV. It cannot be a
 * guest, for which only the kernel makes that request.
 *
 * Context: process context, may sleep, no locks held.
 * Return: true if the instruction was CPUID and has been completed.
 */
bool openmosix_emulate_cpuid(struct pt_regs *regs)
{
	u32 leaf = regs->ax, subleaf = regs->cx, out[4];
	int len;

	if (test_thread_flag(TIF_NOCPUID) ? !openmosix_filters_cpuid() :
	    !traps_cpuid && !IS_ENABLED(CONFIG_OPENMOSIX_FAULT_INJECTION))
		return false;
	len = cpuid_length(regs);
	if (!len)
		return false;
	openmosix_cpuid(leaf, subleaf, out);
	for (int i = 0; i < ARRAY_SIZE(out); i++)
		out[i] &= ~openmosix_hidden_bits(leaf, subleaf, i);
	regs->ax = out[0];
	regs->bx = out[1];
	regs->cx = out[2];
	regs->dx = out[3];
	regs->ip += len;
	return true;
}

/**
 * openmosix_is_missing_opcode - check for an instruction that another processor may execute
 * @info: a signal that is being forced on the current task
 *
 * UD2 does not count: programs use it to raise the exception on purpose.
 *
 * Context: any; does not sleep.
 */
bool openmosix_is_missing_opcode(const struct kernel_siginfo *info)
{
	static const u8 ud2[] = { 0x0f, 0x0b };
	u8 code[sizeof(ud2)];

	if (info->si_signo != SIGILL || info->si_code != ILL_ILLOPN ||
	    current->thread.trap_nr != X86_TRAP_UD)
		return false;
	return copy_from_user_nofault(code, info->si_addr, sizeof(code)) ||
	       memcmp(code, ud2, sizeof(ud2));
}

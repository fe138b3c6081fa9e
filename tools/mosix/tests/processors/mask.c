// SPDX-License-Identifier: GPL-2.0-only
/*
 * A preloaded library that makes CPUID fault, and answers it without the bits in MASKS.
 */
#define _GNU_SOURCE
#include <asm/prctl.h>
#include <cpuid.h>
#include <signal.h>
#include <string.h>
#include <sys/syscall.h>
#include <ucontext.h>
#include <unistd.h>

#define NO_FAULTING 77
/* The row of this subleaf also applies to all higher ones. */
#define LAST_SUBLEAF 2

static const struct {
	unsigned int leaf, subleaf, bits[4];
} masks[] = { MASKS };

static void on_fault(int sig, siginfo_t *info, void *context)
{
	static const char note[] = "cpuid fault\n";
	static const int names[] = { REG_RAX, REG_RBX, REG_RCX, REG_RDX };
	greg_t *regs = ((ucontext_t *)context)->uc_mcontext.gregs;
	unsigned int leaf = regs[REG_RAX], subleaf = regs[REG_RCX], out[4];

	if (info->si_code != SI_KERNEL || memcmp((void *)regs[REG_RIP], "\x0f\xa2", 2)) {
		signal(sig, SIG_DFL);
		return;
	}
	syscall(SYS_arch_prctl, ARCH_SET_CPUID, 1);
	__cpuid_count(leaf, subleaf, out[0], out[1], out[2], out[3]);
	syscall(SYS_arch_prctl, ARCH_SET_CPUID, 0);
	if (subleaf > LAST_SUBLEAF)
		subleaf = LAST_SUBLEAF;
	for (int i = 0; i < 4; i++) {
		for (size_t row = 0; row < sizeof(masks) / sizeof(*masks); row++) {
			if (masks[row].leaf == leaf && masks[row].subleaf == subleaf)
				out[i] &= ~masks[row].bits[i];
		}
		regs[names[i]] = out[i];
	}
	regs[REG_RIP] += 2;
	write(STDERR_FILENO, note, sizeof(note) - 1);
}

static void __attribute__((constructor)) start(void)
{
	struct sigaction action = { .sa_sigaction = on_fault, .sa_flags = SA_SIGINFO };

	sigaction(SIGSEGV, &action, NULL);
	if (syscall(SYS_arch_prctl, ARCH_SET_CPUID, 0))
		_exit(NO_FAULTING);
}

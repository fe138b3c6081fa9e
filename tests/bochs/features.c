// SPDX-License-Identifier: GPL-2.0-only
/* Print what a program can learn about its registers, as words of the form NAME=VALUE. */
#include "../probes/probe.h"

#include <asm/prctl.h>
#include <cpuid.h>
#include <immintrin.h>
#include <setjmp.h>
#include <sys/auxv.h>

static sigjmp_buf escape;

static void on_sigill(int sig)
{
	siglongjmp(escape, sig);
}

static void on_sigusr1(int, siginfo_t *, void *context)
{
	const struct _fpx_sw_bytes *end = (void *)(((ucontext_t *)context)->uc_mcontext.fpregs + 1);

	printf("frame_size=%u\n", end[-1].xstate_size);
}

static void use_avx(void)
{
	asm volatile("vpxor %ymm1, %ymm1, %ymm1");
}

static void use_avx512(void)
{
	asm volatile("vpxord %zmm17, %zmm17, %zmm17");
}

static void use_amx(void)
{
	/* Palette 1, in which tile 0 has one row of 64 bytes. */
	static const uint8_t config[64] = { [0] = 1, [16] = 64, [48] = 1 };

	asm volatile("ldtilecfg %0; tilezero %%tmm0; tilerelease" : : "m"(config));
}

static void use_pkru(void)
{
	asm volatile("rdpkru" : : "c"(0) : "eax", "edx");
}

static bool executes(void (*use)(void))
{
	if (sigsetjmp(escape, 1))
		return false;
	use();
	return true;
}

__attribute__((target("xsave")))
int main(void)
{
	const struct sigaction action = { .sa_sigaction = on_sigusr1, .sa_flags = SA_SIGINFO };
	unsigned int a, b, c, d;

	signal(SIGILL, on_sigill);
	must(sigaction(SIGUSR1, &action, NULL));
	raise(SIGUSR1);
	printf("xcr0=%#llx\n", (unsigned long long)_xgetbv(0));
	__cpuid_count(0xd, 0, a, b, c, d);
	printf("xsave_size=%u\n", b);
	__cpuid_count(7, 0, a, b, c, d);
	printf("cpuid_avx512f=%d\ncpuid_amx_tile=%d\ncpuid_ospke=%d\n", !!(b & bit_AVX512F),
	       !!(d & bit_AMX_TILE), !!(c & bit_OSPKE));
	printf("hwcap2=%#lx\nminsigstksz=%lu\n", getauxval(AT_HWCAP2), getauxval(AT_MINSIGSTKSZ));
	printf("gcc_avx512f=%d\n", !!__builtin_cpu_supports("avx512f"));
	printf("amx_granted=%d\n", !syscall(SYS_arch_prctl, ARCH_REQ_XCOMP_PERM, 18 /* tiles */));
	printf("runs_avx=%d\n", executes(use_avx));
	printf("runs_avx512=%d\n", executes(use_avx512));
	printf("runs_amx=%d\n", executes(use_amx));
	printf("runs_pkru=%d\n", executes(use_pkru));
	printf("cpuid_fault=%d\n", !syscall(SYS_arch_prctl, ARCH_SET_CPUID, 1));
	return 0;
}

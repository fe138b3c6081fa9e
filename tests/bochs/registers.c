// SPDX-License-Identifier: GPL-2.0-only
/*
 * Four threads hold different values in the vector, mask and x87 registers, MXCSR and PKRU. The
 * probe prints "ready", waits for input or its end, and then verifies them. Without AVX-512 or
 * protection keys it holds the registers that exist.
 */
#include "../probes/probe.h"

#include <cpuid.h>
#include <pthread.h>
#include <stddef.h>

/* How a thread waits. */
enum manner {
	IN_CALL,	/* in read() */
	IN_LOOP,	/* in user mode */
	IN_HANDLER,	/* with its registers in a signal frame */
	IN_INITIAL,	/* in user mode, with the AVX and AVX-512 state marked as unused */
	MANNERS
};

struct state {
	uint64_t zmm[32][8], k[8];
	int64_t st[8];
	uint32_t mxcsr, pkru;
	uint16_t fcw;
};

static bool has_avx512, has_pkru;
static volatile int holding, released;

#define LOW	"0,1,2,3,4,5,6,7"
#define YMM	LOW ",8,9,10,11,12,13,14,15"
#define ZMM	YMM ",16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31"
#define EACH(list, code)	".irp n, " list "\n" code "\n.endr\n"
#define IF(value, operand, code) "cmpb $" #value ", %[" #operand "]; jne 9f\n" code "\n9:\n"
#define OFFSET(member)		[member] "i"(offsetof(struct state, member))

/* One statement from load to store. The file is compiled without the use of these registers. */
static void hold(uint8_t manner, const struct state *in, struct state *out)
{
	static const char initial[16384] __attribute__((aligned(64)));
	static const char ready[] = "ready\n";
	static char byte;

	asm volatile(
		IF(0, avx512, EACH(YMM, "vmovdqu \\n*64(%[in]), %%ymm\\n"))
		IF(1, avx512, EACH(ZMM, "vmovdqu64 \\n*64(%[in]), %%zmm\\n")
			      EACH(LOW, "kmovq %c[k]+\\n*8(%[in]), %%k\\n"))
		/* Reset the components 2, 5, 6 and 7. */
		IF(3, manner, "mov $0xe4, %%eax; xor %%edx, %%edx; xrstor %[initial]")
		EACH(LOW, "fildq %c[st]+(7-\\n)*8(%[in])")
		"fldcw %c[fcw](%[in]); ldmxcsr %c[mxcsr](%[in])\n"
		IF(1, keys, "mov %c[pkru](%[in]), %%eax\n"
			    "xor %%ecx, %%ecx; xor %%edx, %%edx; wrpkru")

		IF(0, manner, "1: cmpl $3, %[holding]; jne 1b\n"
			      "mov $1, %%eax; mov $1, %%edi; lea %[ready], %%rsi; mov $6, %%edx\n"
			      "syscall\n"	/* write() */
			      "mov $0, %%eax; mov $0, %%edi; lea %[byte], %%rsi; mov $1, %%edx\n"
			      "syscall\n"	/* read() */
			      "movl $1, %[released]; jmp 3f")
		IF(2, manner, "int3; jmp 3f")
		"lock incl %[holding]\n"
		"2: cmpl $0, %[released]; je 2b\n"

		"3:\n"
		IF(0, avx512, EACH(YMM, "vmovdqu %%ymm\\n, \\n*64(%[out])"))
		IF(1, avx512, EACH(ZMM, "vmovdqu64 %%zmm\\n, \\n*64(%[out])")
			      EACH(LOW, "kmovq %%k\\n, %c[k]+\\n*8(%[out])"))
		"fnstcw %c[fcw](%[out]); stmxcsr %c[mxcsr](%[out])\n"
		EACH(LOW, "fistpq %c[st]+\\n*8(%[out])")
		IF(1, keys, "xor %%ecx, %%ecx; rdpkru; mov %%eax, %c[pkru](%[out])")
		: [holding] "+m"(holding), [released] "+m"(released), [byte] "=m"(byte)
		: [in] "r"(in), [out] "r"(out), [manner] "r"(manner), [avx512] "m"(has_avx512),
		  [keys] "m"(has_pkru), [initial] "m"(initial), [ready] "m"(ready),
		  OFFSET(k), OFFSET(st), OFFSET(mxcsr), OFFSET(pkru), OFFSET(fcw)
		: "memory", "cc", "rax", "rcx", "rdx", "rsi", "rdi", "r11");
}

static void on_sigtrap(int)
{
	__atomic_add_fetch(&holding, 1, __ATOMIC_SEQ_CST);
	while (!released)
		;
}

static void fill(struct state *state, enum manner manner)
{
	int vectors = has_avx512 ? 32 : 16, lanes = has_avx512 ? 8 : 4;

	for (int i = 0; manner != IN_INITIAL && i < vectors * lanes; i++)
		state->zmm[i / lanes][i % lanes] = probe_pattern(manner, i);
	for (int i = 0; i < 8; i++) {
		if (has_avx512 && manner != IN_INITIAL)
			state->k[i] = probe_pattern(manner, 1000 + i);
		state->st[i] = probe_pattern(manner, 2000 + i);
	}
	/* Each thread has its own rounding mode, and no value is the default. */
	state->mxcsr = 0x9fe1 | manner << 13;
	state->fcw = 0x027f | manner << 10;
	/* All memory has the key 0, which must stay accessible. */
	state->pkru = has_pkru ? probe_pattern(manner, 3000) & ~3 : 0;
}

#define expect_same(member, name, ...)							\
	expect(out.member == in.member, "thread %d: " name ": %#lx instead of %#lx", manner,	\
	       ##__VA_ARGS__, (uint64_t)out.member, (uint64_t)in.member)

static void *run(void *argument)
{
	enum manner manner = (uintptr_t)argument;
	struct state in = {}, out = {};

	fill(&in, manner);
	hold(manner, &in, &out);
	for (int i = 0; i < 32 * 8; i++)
		expect_same(zmm[i / 8][i % 8], "zmm%d lane %d", i / 8, i % 8);
	for (int i = 0; i < 8; i++) {
		expect_same(k[i], "k%d", i);
		expect_same(st[i], "st%d", i);
	}
	expect_same(mxcsr, "MXCSR");
	expect_same(fcw, "x87 control word");
	expect_same(pkru, "PKRU");
	return NULL;
}

int main(void)
{
	pthread_t threads[MANNERS];
	unsigned int a, b, c, d;

	__cpuid_count(7, 0, a, b, c, d);
	has_pkru = c & bit_OSPKE;
	has_avx512 = __builtin_cpu_supports("avx512bw");
	signal(SIGTRAP, on_sigtrap);
	for (uintptr_t i = IN_LOOP; i < MANNERS; i++)
		expect(!pthread_create(&threads[i], NULL, run, (void *)i), "no thread");
	run((void *)IN_CALL);
	for (int i = IN_LOOP; i < MANNERS; i++)
		pthread_join(threads[i], NULL);
	printf("kept %s%s\n", has_avx512 ? "zmm" : "ymm", has_pkru ? " pkru" : "");
	return 0;
}

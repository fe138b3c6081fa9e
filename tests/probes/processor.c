// SPDX-License-Identifier: GPL-2.0-only
/*
 * Code that depends on the processor. Each argument is an action; see run(). Any other word is
 * printed, and the probe then waits for SIGUSR1, so that a scenario can migrate it at that point.
 */
#include "probe.h"

#include <dlfcn.h>
#include <pthread.h>
#include <setjmp.h>

#define THREADS 3

static volatile sig_atomic_t handled;
static sigjmp_buf escape;

/* Wait for SIGUSR1, which main() has blocked. */
static void step(const char *name)
{
	sigset_t set;

	printf("%s\n", name);
	fflush(stdout);
	sigemptyset(&set);
	sigaddset(&set, SIGUSR1);
	while (sigwaitinfo(&set, NULL) < 0)
		expect(errno == EINTR, "%s", strerror(errno));
}

static void on_sigill(int sig)
{
	handled++;
	siglongjmp(escape, sig);
}

/* Use an instruction of ADX without asking CPUID, as a program built with -march=native does. */
static void *use_adx(void *unused)
{
	uint64_t sum = 40;

	asm volatile("stc; adcx %1, %0" : "+r"(sum) : "r"(1UL) : "cc");
	expect(sum == 42, "%lu", sum);
	return unused;
}

static void use_in_threads(void)
{
	pthread_t threads[THREADS];

	for (int i = 0; i < THREADS; i++)
		expect(!pthread_create(&threads[i], NULL, use_adx, NULL), "no thread");
	for (int i = 0; i < THREADS; i++)
		pthread_join(threads[i], NULL);
}

static void use_in_child(bool shares_memory)
{
	pid_t child = shares_memory ? vfork() : fork();

	if (!child) {
		use_adx(NULL);
		_exit(0);
	}
	probe_reap(must(child));
}

/* Both instructions are invalid everywhere, but the kernel knows that only of UD2. */
static void use_invalid(bool is_ud2)
{
	if (sigsetjmp(escape, 1))
		return;
	if (is_ud2)
		asm volatile("ud2");
	else
		asm volatile("ud1 %eax, %eax");
}

/* Load Debian's libcrypto, whose constructor selects code by CPUID, and use it after a step. */
static void use_library(void)
{
	void *library = dlopen("libcrypto.so.3", RTLD_NOW);
	unsigned char *(*sha256)(const char *data, size_t len, unsigned char *out);
	unsigned char digest[32];

	expect(library, "%s", dlerror());
	sha256 = dlsym(library, "SHA256");
	for (int i = 0; i < 2; i++) {
		if (i)
			step("loaded");
		sha256("abc", 3, digest);
		expect(!memcmp(digest, "\xba\x78\x16\xbf\x8f\x01\xcf\xea", 8), "another digest");
	}
}

static void on_sigtrap(int sig)
{
	(void)sig;
	asm volatile("pxor %%xmm7, %%xmm7" : : : "xmm7");
	if (__builtin_cpu_supports("avx"))
		asm volatile("vzeroall");
	step("in handler");
}

/* Check that a vector register survives a signal handler in which the probe migrates. */
static void use_handler(void)
{
	const uint64_t in[4] = { 11, 22, 33, 44 };
	bool has_avx = __builtin_cpu_supports("avx");
	uint64_t out[4] = {};

	signal(SIGTRAP, on_sigtrap);
	if (has_avx)
		asm volatile("vmovdqu %1, %%ymm7; int3; vmovdqu %%ymm7, %0"
			     : "=m"(out) : "m"(in) : "xmm7", "memory");
	else
		asm volatile("movdqu %1, %%xmm7; int3; movdqu %%xmm7, %0"
			     : "=m"(out) : "m"(in) : "xmm7", "memory");
	expect(!memcmp(in, out, has_avx ? 32 : 16), "%lu %lu %lu %lu",
	       out[0], out[1], out[2], out[3]);
}

/* Report RDSEED as the kernel's emulation of CPUID does; HLT stands in for CPUID faulting. */
static void ask_cpuid(void)
{
	uint64_t a = 7, b = -1, c = 0, d = -1;

	asm volatile("hlt; cpuid" : "+a"(a), "+b"(b), "+c"(c), "+d"(d));
	expect(!(b >> 32) && (b >> 8 & 1), "no BMI2 in %#lx", b);
	printf("rdseed %lu\n", b >> 18 & 1);
}

static void run(char **word)
{
	if (!strcmp(*word, "catch")) {
		signal(SIGILL, on_sigill);
	} else if (!strcmp(*word, "adx")) {
		if (!sigsetjmp(escape, 1))
			use_adx(NULL);
	} else if (!strcmp(*word, "threads")) {
		use_in_threads();
	} else if (!strcmp(*word, "child") || !strcmp(*word, "vfork")) {
		use_in_child(**word == 'v');
	} else if (!strcmp(*word, "ud1") || !strcmp(*word, "ud2")) {
		use_invalid((*word)[2] == '2');
	} else if (!strcmp(*word, "dlopen")) {
		use_library();
	} else if (!strcmp(*word, "handler")) {
		use_handler();
	} else if (!strcmp(*word, "cpuid")) {
		ask_cpuid();
	} else if (!strcmp(*word, "fork")) {
		/* The child runs the remaining steps. */
		pid_t child = probe_helper();

		if (child) {
			probe_reap(child);
			exit(0);
		}
		printf("child %d\n", getpid());
	} else if (!strcmp(*word, "exec")) {
		must(execv("/proc/self/exe", word));
	} else {
		step(*word);
	}
}

int main(int argc, char **argv)
{
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, SIGUSR1);
	must(sigprocmask(SIG_BLOCK, &set, NULL));
	for (int i = 1; i < argc; i++)
		run(&argv[i]);
	printf("handled %d\n", handled);
	return 0;
}

// SPDX-License-Identifier: GPL-2.0-only
/* A guest sets RLIMIT_STACK and RLIMIT_AS. The limits take effect, and the guest stays away. */
#include "integrity.h"
#include <setjmp.h>
#include <sys/resource.h>

#define MIB (1L << 20)

/* Home compares a guest's limits with those of its process once a second. */
#define TWO_COMPARISONS (2200 * MILLISECOND)

/* The way in which a case sets a limit. */
static const struct setter {
	const char *name;
	long nr;
	bool in_thread;
} setters[] = {
	{ "setrlimit", SYS_setrlimit, false },
	{ "prlimit", SYS_prlimit64, false },
	{ "thread", SYS_prlimit64, true },
}, *setter;

static sigjmp_buf overflow;
static int migrations;

static rlim_t soft_limit(int resource)
{
	struct rlimit limit;

	must(getrlimit(resource, &limit));
	return limit.rlim_cur;
}

static long try_limit(int resource, rlim_t soft, rlim_t hard)
{
	struct rlimit new = { soft, hard }, old;
	struct call call = CALL(SYS_prlimit64, 0, resource, (long)&new, (long)&old);
	rlim_t before = soft_limit(resource);
	long result;

	if (setter->nr == SYS_setrlimit)
		return or_errno(syscall(SYS_setrlimit, resource, &new));
	if (setter->in_thread) {
		start_call(&call);
		result = finish_call(&call);
	} else {
		result = or_errno(syscall(SYS_prlimit64, 0, resource, &new, &old));
	}
	if (!result)
		expect_equal(old.rlim_cur, before);
	return result;
}

static void set_limit(int resource, rlim_t soft)
{
	expect_equal(try_limit(resource, soft, RLIM_INFINITY), 0);
	expect_equal(soft_limit(resource), soft);
}

static void on_fault(int number)
{
	siglongjmp(overflow, number);
}

__attribute__((noinline)) static void descend(long bytes)
{
	volatile char frame[16 * PAGE];

	frame[0] = 1;
	if (bytes > (long)sizeof(frame))
		descend(bytes - sizeof(frame));
	frame[1] = frame[0];
}

/* Returns whether the main thread's stack can grow to this size. A stack never shrinks. */
static bool stack_reaches(long bytes)
{
	if (sigsetjmp(overflow, 1))
		return false;
	descend(bytes);
	return true;
}

static bool can_map(long bytes)
{
	void *memory = mmap(NULL, bytes, PROT_NONE, ANONYMOUS, -1, 0);

	if (memory == MAP_FAILED) {
		expect_equal(errno, ENOMEM);
		return false;
	}
	must(munmap(memory, bytes));
	return true;
}

static int count_migrations(void)
{
	return target_node ? atoi(proc_text(getpid(), "nmigs")) : 0;
}

/* Sets a limit on the home node, and migrates. */
static void leave_with(int resource, rlim_t soft)
{
	static char signal_stack[16 * PAGE];
	stack_t alternate = { .ss_sp = signal_stack, .ss_size = sizeof(signal_stack) };
	struct sigaction action = { .sa_handler = on_fault, .sa_flags = SA_ONSTACK };

	must(sigaltstack(&alternate, NULL));
	must(sigaction(SIGSEGV, &action, NULL));
	setter = choose(setters);
	set_limit(resource, soft);
	go_away();
	migrations = count_migrations();
}

static void expect_stayed(void)
{
	expect_away();
	expect_equal(count_migrations(), migrations);
}

/* Checks in a forked child that @fits accepts @small and refuses @large. */
static void check_in_child(bool (*fits)(long), long small, long large)
{
	pid_t child = probe_helper();

	if (!child) {
		migrations = count_migrations();
		expect_equal(fits(small), true);
		expect_equal(fits(large), false);
		expect_stayed();
		_exit(0);
	}
	probe_reap(child);
}

static void stack(void)
{
	leave_with(RLIMIT_STACK, 4 * MIB);
	set_limit(RLIMIT_STACK, MIB);
	expect_equal(stack_reaches(2 * MIB), false);
	expect_equal(try_limit(RLIMIT_STACK, 8 * MIB, 4 * MIB), -EINVAL);
	expect_equal(stack_reaches(2 * MIB), false);

	/* The new limit also exceeds the default of 8 MiB, which the guest's node has. */
	set_limit(RLIMIT_STACK, 12 * MIB);
	check_in_child(stack_reaches, 10 * MIB, 14 * MIB);
	expect_equal(stack_reaches(10 * MIB), true);
	expect_stayed();

	go_home();
	expect_equal(stack_reaches(11 * MIB), true);
	expect_equal(stack_reaches(14 * MIB), false);
}

static void space(void)
{
	leave_with(RLIMIT_AS, 128 * MIB);
	expect_equal(can_map(256 * MIB), false);
	set_limit(RLIMIT_AS, 512 * MIB);
	expect_equal(can_map(256 * MIB), true);
	expect_equal(can_map(512 * MIB), false);
	check_in_child(can_map, 256 * MIB, 512 * MIB);

	/* Home refuses mappings, but only the guest's node can refuse to grow the stack. */
	set_limit(RLIMIT_AS, atol(proc_text(getpid(), "statm")) * PAGE + MIB);
	expect_equal(can_map(4 * MIB), false);
	check_in_child(stack_reaches, MIB / 4, 4 * MIB);
	expect_equal(stack_reaches(4 * MIB), false);
	expect_stayed();
}

/* Home recalls a guest whose limits another process has changed, but not this guest. */
static void no_recall(void)
{
	int64_t start;

	leave_with(RLIMIT_STACK, 4 * MIB);
	set_limit(RLIMIT_STACK, 12 * MIB);
	set_limit(RLIMIT_AS, 512 * MIB);
	start = probe_now(CLOCK_MONOTONIC);
	do
		expect_stayed();
	while (probe_now(CLOCK_MONOTONIC) - start < TWO_COMPARISONS);
	expect_stayed();
}

CASES(NAMED(stack), NAMED(space), NAMED(no_recall))

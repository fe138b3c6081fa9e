// SPDX-License-Identifier: GPL-2.0-only
/*
 * Guard regions (MADV_GUARD_INSTALL). Each round changes a guard region, moves the mapping that
 * holds most of them, and verifies all of them, also in a child.
 *
 * Without an argument the probe also has threads whose stacks are laid out as by glibc 2.42, and
 * which overflow them. With the argument "alone" it passes guard pages to system calls instead,
 * for which a process with threads would return home.
 */
#include "probe.h"

#include <pthread.h>
#include <setjmp.h>
#include <sys/ioctl.h>
#include <sys/mman.h>

#define GUARD_INSTALL	102
#define GUARD_REMOVE	103

#define PAGE		4096UL
#define STACK		(32 * PAGE)
/* Every other page starts as a guard, which makes more regions than fit into one frame. */
#define ARENA_PAGES	1100
#define ARENA		(ARENA_PAGES * PAGE)

/* The arena alternates between two addresses. The scenarios know FIXED: data, guards, data. */
#define ARENA_LOW	((char *)0x200000000)
#define ARENA_HIGH	((char *)0x300000000)
#define FIXED		((char *)0x400000000)
/* The guard region at FIXED spans several page tables. */
#define FIXED_GUARD	(1200 * PAGE)

static char *arena = ARENA_LOW;
static bool is_guard[ARENA_PAGES];
static pthread_barrier_t barrier;

static __thread sigjmp_buf *recovery;
static __thread char *volatile fault_address;

static void on_fault(int number, siginfo_t *info, void *context)
{
	(void)context;
	expect(recovery && info->si_code == SEGV_MAPERR, "signal %d, code %d at %p", number,
	       info->si_code, info->si_addr);
	fault_address = info->si_addr;
	siglongjmp(*recovery, 1);
}

/* Return the address at which @access faults, or NULL. */
static char *fault_of(void (*access)(volatile char *), char *address)
{
	sigjmp_buf here;

	fault_address = NULL;
	recovery = &here;
	if (!sigsetjmp(here, 1))
		access(address);
	recovery = NULL;
	return fault_address;
}

static void load(volatile char *address)
{
	(void)*address;
}

static void store(volatile char *address)
{
	*address = 1;
}

/* Use the stack down to @limit. */
static void recurse(volatile char *limit)
{
	volatile char frame[256];

	frame[0] = 0;
	if ((uintptr_t)frame > (uintptr_t)limit)
		recurse(limit);
	frame[1] = frame[0];
}

static char *map(char *address, size_t size, int flags)
{
	return must(mmap(address, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | flags,
			 -1, 0));
}

static void expect_guard(char *page)
{
	expect(fault_of(load, page) == page, "a load from %p", page);
	expect(fault_of(store, page + PAGE - 1) == page + PAGE - 1, "a store to %p", page);
}

static uint64_t *word_of(size_t index)
{
	return (uint64_t *)(arena + index * PAGE);
}

static void toggle(size_t index)
{
	is_guard[index] = !is_guard[index];
	must(madvise(word_of(index), PAGE, is_guard[index] ? GUARD_INSTALL : GUARD_REMOVE));
	if (is_guard[index]) {
		expect_guard((char *)word_of(index));
		return;
	}
	expect(!*word_of(index), "page %zu has kept its content under a guard", index);
	*word_of(index) = probe_pattern(1, index);
}

static void verify(void)
{
	for (size_t index = 0; index < ARENA_PAGES; index++) {
		if (is_guard[index])
			expect(madvise(word_of(index), PAGE, MADV_POPULATE_READ) && errno == EFAULT,
			       "page %zu has lost its guard", index);
		else
			expect(*word_of(index) == probe_pattern(1, index), "page %zu", index);
	}
	expect(FIXED[PAGE - 1] == 'a' && FIXED[PAGE + FIXED_GUARD] == 'z', "the neighbours");
	for (size_t offset = PAGE; offset <= FIXED_GUARD; offset += FIXED_GUARD / 2 - PAGE)
		expect_guard(FIXED + offset);
	expect_guard(FIXED + FIXED_GUARD);
}

static void verify_in_child(void)
{
	pid_t child = must(fork());

	if (!child) {
		verify();
		/* The parent keeps its guards. */
		must(madvise(FIXED + PAGE, FIXED_GUARD, GUARD_REMOVE));
		expect(!FIXED[PAGE], "a former guard page");
		_exit(0);
	}
	probe_reap(child);
}

static void verify_calls(void)
{
	int ends[2], left;

	must(pipe(ends));
	expect(write(ends[1], FIXED + PAGE, 1) == -1 && errno == EFAULT, "%s", strerror(errno));
	must(write(ends[1], "data", 4));
	expect(read(ends[0], FIXED + PAGE, 4) == -1 && errno == EFAULT, "%s", strerror(errno));
	must(ioctl(ends[0], FIONREAD, &left));
	expect(left == 4, "a failed read() has left %d bytes", left);
	/* The call stops at the guard page. */
	expect(write(ends[1], FIXED, 3 * PAGE) == (ssize_t)PAGE, "%s", strerror(errno));
	must(close(ends[0]));
	must(close(ends[1]));
	expect(madvise(FIXED + 1, PAGE, GUARD_INSTALL) && errno == EINVAL, "%s", strerror(errno));
	must(madvise(FIXED, 0, GUARD_INSTALL));
}

static void overflow(char *guard)
{
	stack_t alternate = { .ss_sp = map(NULL, STACK, 0), .ss_size = STACK };
	char *address;

	must(sigaltstack(&alternate, NULL));
	address = fault_of(recurse, guard);
	expect(address >= guard && address < guard + PAGE, "fault at %p, guard at %p", address,
	       guard);
	alternate.ss_flags = SS_DISABLE;
	must(sigaltstack(&alternate, NULL));
	must(munmap(alternate.ss_sp, STACK));
}

static void *overflow_once(void *guard)
{
	overflow(guard);
	return NULL;
}

static void *overflow_each_round(void *guard)
{
	for (;;) {
		pthread_barrier_wait(&barrier);
		overflow(guard);
		pthread_barrier_wait(&barrier);
	}
	return NULL;
}

/* Start a thread on one writable mapping whose lowest page is a guard. Return the mapping. */
static char *start_thread(pthread_t *thread, void *(*run)(void *))
{
	char *stack = map(NULL, PAGE + STACK, MAP_STACK);
	pthread_attr_t attributes;

	must(madvise(stack, PAGE, GUARD_INSTALL));
	expect(!pthread_attr_init(&attributes) &&
	       !pthread_attr_setstack(&attributes, stack + PAGE, STACK) &&
	       !pthread_create(thread, &attributes, run, stack), "a new thread");
	pthread_attr_destroy(&attributes);
	return stack;
}

static void verify_threads(void)
{
	pthread_t thread;
	char *stack = start_thread(&thread, overflow_once);

	expect(!pthread_join(thread, NULL), "the end of a thread");
	must(munmap(stack, PAGE + STACK));
	pthread_barrier_wait(&barrier);
	pthread_barrier_wait(&barrier);
}

int main(int argc, char **argv)
{
	struct sigaction action = { .sa_sigaction = on_fault, .sa_flags = SA_SIGINFO | SA_ONSTACK };
	bool has_threads = argc < 2 || strcmp(argv[1], "alone");
	pthread_t thread;

	must(sigaction(SIGSEGV, &action, NULL));
	map(FIXED, 2 * PAGE + FIXED_GUARD, MAP_FIXED_NOREPLACE);
	FIXED[PAGE - 1] = 'a';
	FIXED[PAGE + FIXED_GUARD] = 'z';
	must(madvise(FIXED + PAGE, FIXED_GUARD, GUARD_INSTALL));
	map(arena, ARENA, MAP_FIXED_NOREPLACE);
	for (size_t index = 0; index < ARENA_PAGES; index++)
		*word_of(index) = probe_pattern(1, index);
	for (size_t index = 0; index < ARENA_PAGES; index += 2)
		toggle(index);
	if (has_threads) {
		expect(!pthread_barrier_init(&barrier, NULL, 2), "a barrier");
		start_thread(&thread, overflow_each_round);
	}

	probe_ready();
	while (probe_more()) {
		/* Only the first pages change, so that the number of regions stays high. */
		toggle(probe_round % 31);
		arena = must(mremap(arena, ARENA, ARENA, MREMAP_MAYMOVE | MREMAP_FIXED,
				    arena == ARENA_LOW ? ARENA_HIGH : ARENA_LOW));
		verify_in_child();
		verify();
		if (has_threads)
			verify_threads();
		else
			verify_calls();
	}
	return probe_done();
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * A job whose memory and threads are controlled by commands.
 *
 * The probe executes its arguments as commands, and then the lines of its standard input. It prints
 * "= ready" at the start, and "= RESULT" after each command. At the end of the input it verifies
 * its memory and exits. The table at the end of this file lists the commands.
 */
#include "probe.h"

#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/rseq.h>

#define MIB (1UL << 20)
#define PAGE 4096UL
#define PAGE_WORDS (PAGE / sizeof(uint64_t))
#define PIECE_MIB 8UL
#define MAX_BLOCKS 1024
#define MAX_SPINNERS 16
#define SPINS_PER_SAMPLE (1UL << 21)
#define THREAD_STACK (64UL << 10)
/* Older headers lack this field of struct rseq. */
#define RSEQ_MM_CID_OFFSET 24

static struct block {
	uint64_t *words;
	size_t size;
	bool is_mapped;		/* by mmap() instead of malloc() */
} blocks[MAX_BLOCKS];
static unsigned int block_count;

static struct spinner {
	_Alignas(64) atomic_ulong spins;
	atomic_uint highest_id;
} spinners[MAX_SPINNERS];
static unsigned int spinner_count;

static pthread_barrier_t barrier;
static unsigned long waiter_count;
static atomic_ulong waiter_sum;

__attribute__((format(printf, 1, 2)))
static const char *result(const char *format, ...)
{
	static char text[64];
	va_list list;

	va_start(list, format);
	vsnprintf(text, sizeof(text), format, list);
	va_end(list);
	return text;
}

static const char *outcome(bool has_succeeded)
{
	return has_succeeded ? "ok" : strerrorname_np(errno);
}

static int current_node(void)
{
	int fd = must(open("/proc/self/where", O_RDONLY));
	char text[16] = "";

	must(read(fd, text, sizeof(text) - 1));
	close(fd);
	return atoi(text);
}

static void nap(void)
{
	nanosleep(&(struct timespec){ .tv_nsec = 50 * MILLISECOND }, NULL);
}

/* Each page holds one word of the pattern, at an offset that changes from page to page. */
static uint64_t *marked_word(const struct block *block, size_t page)
{
	return &block->words[page * PAGE_WORDS + page % PAGE_WORDS];
}

static void add_block(void *start, size_t size, bool is_mapped)
{
	struct block *block = &blocks[block_count];

	expect(block_count < MAX_BLOCKS, "too many blocks");
	*block = (struct block){ start, size, is_mapped };
	for (size_t page = 0; page < size / PAGE; page++)
		*marked_word(block, page) = probe_pattern(block_count, page);
	block_count++;
}

static bool map_block(size_t mib, int flags)
{
	void *start = mmap(NULL, mib * MIB, PROT_READ | PROT_WRITE,
			   (flags & MAP_SHARED ? 0 : MAP_PRIVATE) | MAP_ANONYMOUS | flags, -1, 0);

	if (start != MAP_FAILED)
		add_block(start, mib * MIB, true);
	return start != MAP_FAILED;
}

static const char *do_malloc(const char *mib)
{
	size_t size = atol(mib) * MIB;
	void *start = malloc(size);

	if (start)
		add_block(start, size, false);
	return outcome(start);
}

static const char *do_touch(const char *mib)
{
	for (size_t left = atol(mib), piece; left; left -= piece) {
		piece = left < PIECE_MIB ? left : PIECE_MIB;
		if (!map_block(piece, 0))
			return outcome(false);
	}
	return "ok";
}

static const char *do_populate(const char *mib)
{
	return outcome(map_block(atol(mib), MAP_POPULATE));
}

static const char *do_share(const char *mib)
{
	return outcome(map_block(atol(mib), MAP_SHARED));
}

static const char *do_read(const char *mib)
{
	size_t size = atol(mib) * MIB;
	char *start = must(mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
	int zeros = must(open("/dev/zero", O_RDONLY));

	for (size_t done = 0; done < size;)
		done += must(read(zeros, start + done, size - done));
	must(close(zeros));
	add_block(start, size, true);
	return "ok";
}

#define NO_ARGUMENT const char *unused __attribute__((unused))

static const char *do_verify(NO_ARGUMENT)
{
	for (unsigned int i = 0; i < block_count; i++) {
		for (size_t page = 0; page < blocks[i].size / PAGE; page++)
			expect(*marked_word(&blocks[i], page) == probe_pattern(i, page),
			       "block %u, page %zu", i, page);
	}
	return "ok";
}

static const char *do_free(NO_ARGUMENT)
{
	while (block_count) {
		struct block *block = &blocks[--block_count];

		if (block->is_mapped)
			must(munmap(block->words, block->size));
		else
			free(block->words);
	}
	return "ok";
}

static const char *do_fork(NO_ARGUMENT)
{
	int node = current_node();
	pid_t child = fork();

	if (child < 0)
		return outcome(false);
	if (!child) {
		do_verify(NULL);
		expect(current_node() == node, "the child has left node %d", node);
		_exit(0);
	}
	probe_reap(child);
	return "ok";
}

static const char *do_mlock(NO_ARGUMENT)
{
	/* munlock() makes the process migratable again. */
	return outcome(!mlock(&block_count, 1) && !munlock(&block_count, 1));
}

static pthread_t home_thread;

/* futex_wake() of a word of 32 bits works only at home in a process with threads. */
static void *call_at_home(void *unused)
{
	static int word;

	must(syscall(454, &word, ~0U, 1, 2));
	return unused;
}

/* So does a store of the x87 to shared memory. */
static void *store_at_home(void *unused)
{
	int fd = must(memfd_create("slot", 0));
	double *slot;

	must(ftruncate(fd, PAGE));
	slot = must(mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0));
	asm volatile("fld1; fstpl %0" : "=m" (*slot));
	expect(*slot == 1, "%f", *slot);
	return unused;
}

static const char *do_need_home(const char *what)
{
	errno = pthread_create(&home_thread, NULL,
			       strcmp(what, "call") ? store_at_home : call_at_home, NULL);
	return outcome(!errno);
}

static const char *do_join(NO_ARGUMENT)
{
	errno = pthread_join(home_thread, NULL);
	return outcome(!errno);
}

static const char *do_crash(const char *how)
{
	struct rlimit limit = { RLIM_INFINITY, RLIM_INFINITY };
	volatile char *forbidden = must(mmap(NULL, PAGE, PROT_NONE,
					     MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));

	must(setrlimit(RLIMIT_CORE, &limit));
	if (!strcmp(how, "abort"))
		abort();
	*forbidden = 1;
	return "survived";
}

static pthread_t start_thread(void *(*run)(void *), void *argument)
{
	pthread_attr_t attributes;
	pthread_t thread;
	int error;

	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, THREAD_STACK);
	error = pthread_create(&thread, &attributes, run, argument);
	expect(!error, "pthread_create: %s", strerror(error));
	pthread_attr_destroy(&attributes);
	return thread;
}

static void *exec_self(void *unused __attribute__((unused)))
{
	execl(program_invocation_name, program_invocation_name, NULL);
	return (void *)outcome(false);
}

static const char *do_exec(const char *thread)
{
	void *error;

	if (!strcmp(thread, "first"))
		return exec_self(NULL);
	pthread_join(start_thread(exec_self, NULL), &error);
	return error;
}

__attribute__((noreturn))
static void *wait_at_barrier(void *number)
{
	for (;;) {
		pthread_barrier_wait(&barrier);
		waiter_sum += (uintptr_t)number;
		pthread_barrier_wait(&barrier);
	}
}

static const char *do_threads(const char *count)
{
	expect(!waiter_count, "the threads exist already");
	waiter_count = atol(count);
	pthread_barrier_init(&barrier, NULL, waiter_count + 1);
	for (uintptr_t number = 1; number <= waiter_count; number++)
		start_thread(wait_at_barrier, (void *)number);
	return "ok";
}

static const char *do_meet(NO_ARGUMENT)
{
	waiter_sum = 0;
	pthread_barrier_wait(&barrier);
	pthread_barrier_wait(&barrier);
	expect(waiter_sum == waiter_count * (waiter_count + 1) / 2, "sum %lu", waiter_sum);
	return "ok";
}

__attribute__((noreturn))
static void *spin(void *argument)
{
	char *area = (char *)__builtin_thread_pointer() + __rseq_offset;
	volatile uint32_t *cpu = &((struct rseq *)area)->cpu_id;
	volatile uint32_t *cid = (uint32_t *)(area + RSEQ_MM_CID_OFFSET);
	struct spinner *self = argument;

	for (unsigned long spins = 0;; spins++) {
		uint32_t ids[] = { *cpu, *cid }, id = ids[ids[1] > ids[0]];

		if (id > self->highest_id)
			self->highest_id = id;
		atomic_store_explicit(&self->spins, spins, memory_order_relaxed);
	}
}

static const char *do_spin(const char *count)
{
	expect(__rseq_size, "the C library has not registered rseq");
	for (int left = atoi(count); left > 0; left--) {
		expect(spinner_count < MAX_SPINNERS, "too many threads");
		start_thread(spin, &spinners[spinner_count++]);
	}
	return "ok";
}

static const char *do_highest_id(NO_ARGUMENT)
{
	unsigned int highest = 0;

	expect(spinner_count, "no thread spins");
	for (struct spinner *it = spinners; it < spinners + spinner_count; it++) {
		for (unsigned long start = it->spins; it->spins - start < SPINS_PER_SAMPLE;)
			nap();
		if (it->highest_id > highest)
			highest = it->highest_id;
	}
	return result("%u", highest);
}

static const char *do_cpus(NO_ARGUMENT)
{
	return result("%ld %ld", sysconf(_SC_NPROCESSORS_CONF), sysconf(_SC_NPROCESSORS_ONLN));
}

static const char *do_affinity(NO_ARGUMENT)
{
	unsigned long mask = 0;
	cpu_set_t set;

	must(sched_getaffinity(0, sizeof(set), &set));
	for (int cpu = 0; cpu < 64; cpu++)
		mask |= (unsigned long)!!CPU_ISSET(cpu, &set) << cpu;
	return result("%#lx", mask);
}

static const char *do_bind(const char *cpu)
{
	cpu_set_t set;

	CPU_ZERO(&set);
	CPU_SET(atoi(cpu), &set);
	return outcome(!sched_setaffinity(0, sizeof(set), &set));
}

static const char *do_declare(const char *request)
{
	int fd = must(open("/proc/self/resources", O_WRONLY));
	const char *text = outcome(write(fd, request, strlen(request)) >= 0);

	close(fd);
	return text;
}

static const char *do_await(const char *path)
{
	while (access(path, F_OK))
		nap();
	return "ok";
}

static const char *do_exit(NO_ARGUMENT)
{
	do_verify(NULL);
	exit(probe_done());
}

/* Unless noted, the result is "ok" or the name of an errno value. */
static const struct command {
	const char *name;
	const char *(*run)(const char *argument);
} commands[] = {
	{ "malloc", do_malloc },	/* MIB: allocate and fill one block */
	{ "touch", do_touch },		/* MIB: map and fill many small blocks */
	{ "populate", do_populate },	/* MIB: map one block with MAP_POPULATE, and fill it */
	{ "share", do_share },		/* MIB: map one block with MAP_SHARED, and fill it */
	{ "read", do_read },		/* MIB: map one block, and fill it with read() */
	{ "verify", do_verify },	/* check the contents of all blocks */
	{ "free", do_free },		/* release all blocks */
	{ "fork", do_fork },		/* verify the blocks in a child on the same node */
	{ "mlock", do_mlock },		/* make a call that only the home node can execute */
	{ "need-home", do_need_home },	/* call or instruction: start a thread that needs home */
	{ "join", do_join },		/* wait for that thread */
	{ "crash", do_crash },		/* abort or fault: die, with core dumps enabled */
	{ "exec", do_exec },		/* first or other: restart the probe from that thread */
	{ "threads", do_threads },	/* COUNT: start threads that wait at a barrier */
	{ "meet", do_meet },		/* let each of those threads run once */
	{ "spin", do_spin },		/* COUNT: start threads that watch their rseq area */
	{ "highest-id", do_highest_id },/* result: the highest cpu_id or mm_cid that they saw */
	{ "cpus", do_cpus },		/* result: the numbers of possible and of online CPUs */
	{ "affinity", do_affinity },	/* result: the affinity mask */
	{ "bind", do_bind },		/* CPU: set the affinity */
	{ "declare", do_declare },	/* TEXT: write to /proc/self/resources */
	{ "await", do_await },		/* PATH: wait until the file exists */
	{ "exit", do_exit },		/* as at the end of the input */
};

static void execute(char *line)
{
	const char *name = strsep(&line, " ");

	for (size_t i = 0; i < sizeof(commands) / sizeof(*commands); i++) {
		if (!strcmp(name, commands[i].name)) {
			printf("= %s\n", commands[i].run(line ?: ""));
			return;
		}
	}
	probe_fail("unknown command '%s'", name);
}

int main(int argc, char **argv)
{
	char line[128];

	setvbuf(stdout, NULL, _IOLBF, 0);
	puts("= ready");
	for (int i = 1; i < argc; i++)
		execute(argv[i]);
	while (fgets(line, sizeof(line), stdin)) {
		line[strcspn(line, "\n")] = '\0';
		execute(line);
	}
	do_exit(NULL);
}

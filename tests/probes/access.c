// SPDX-License-Identifier: GPL-2.0-only
/*
 * A guest that cannot return home uses shared memory that stays there.
 *
 *	probe-access NODE MIB PART...
 *
 * The probe migrates to NODE, fills MIB of memory, and runs each PART on a shared mapping of a file
 * in the working directory. It must still be on NODE afterwards. With 0 it stays at home, where
 * the same results are expected.
 */
#include "probe.h"

#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <spawn.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <ucontext.h>

#include "access_instructions.h"

#define PAGE 4096UL
#define SIZE (2 * PAGE)
#define ROUNDS 50
#define ARITHMETIC_FLAGS 0x8d5

struct shared {
	atomic_ulong counter;
	unsigned long protected;
	pthread_mutex_t mutex, robust[2];
	sem_t request, reply;
};

static int node, file;
static void *memory;
static struct shared *shared;
/* Anonymous shared memory that has migrated with the process. */
static char *carried;

static int current_node(void)
{
	char text[16] = "";
	int fd = open("/proc/self/where", O_RDONLY);

	if (fd >= 0) {
		must(read(fd, text, sizeof(text) - 1));
		close(fd);
	}
	return atoi(text);
}

/* Map the file, with an inaccessible page behind it. */
static void map_file(void)
{
	memory = must(mmap(NULL, SIZE + PAGE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
	shared = must(mmap(memory, SIZE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, file, 0));
}

static void fill(void *bytes, size_t size, uint64_t seed)
{
	for (size_t i = 0; i < size; i++)
		((uint8_t *)bytes)[i] = probe_pattern(seed, i);
}

/* Run a snippet on @operand. The registers that point to it are returned as offsets. */
static struct registers run_on(const struct snippet *snippet, uint8_t *operand, uint64_t seed,
			       uint8_t other[static 128])
{
	static uint8_t source[256] __attribute__((aligned(256)));
	struct registers registers;

	fill(&registers, sizeof(registers), seed);
	fill(source, 128, seed + 1);
	registers.di = registers.r13 = (uintptr_t)operand;
	registers.si = (uintptr_t)source;
	registers.r9 = 2;
	registers.flags &= ARITHMETIC_FLAGS;
	run_snippet(&registers, snippet->code);
	registers.di -= (uintptr_t)operand;
	registers.r13 -= (uintptr_t)operand;
	memcpy(other, source, 128);
	return registers;
}

static void compare(const struct snippet *snippet, size_t offset, uint64_t seed)
{
	static uint8_t private[SIZE] __attribute__((aligned(PAGE))), stored[SIZE];
	uint8_t expected_other[128], other[128];
	struct registers expected, got;

	fill(private + offset - 32, snippet->size + 32, seed + 2);
	expect(pwrite(file, private, SIZE, 0) == SIZE, "%s", strerror(errno));
	expected = run_on(snippet, private + offset, seed, expected_other);
	got = run_on(snippet, memory + offset, seed, other);
	expect(pread(file, stored, SIZE, 0) == SIZE, "%s", strerror(errno));
	expect(!memcmp(&expected, &got, sizeof(got)), "%s at %zu", snippet->text, offset);
	expect(!memcmp(expected_other, other, sizeof(other)), "%s at %zu", snippet->text, offset);
	expect(!memcmp(private, stored, SIZE), "%s at %zu", snippet->text, offset);
}

/* Each instruction has the same effect as on private memory: across pages, and at the very end. */
static void instructions(void)
{
	uint64_t seed = 0;

	if (!__builtin_cpu_supports("avx2") || !__builtin_cpu_supports("bmi2")) {
		puts("the processor has no AVX2");
		exit(PROBE_SKIP);
	}
	for (const struct snippet *it = snippets; it < snippets_end; it++) {
		compare(it, PAGE - it->alignment, seed += 3);
		compare(it, SIZE - it->size, seed += 3);
	}
}

static sigjmp_buf after_fault;
static siginfo_t fault;
static uintptr_t fault_ip;

static void on_fault(int number __attribute__((unused)), siginfo_t *info, void *context)
{
	fault = *info;
	fault_ip = ((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP];
	siglongjmp(after_fault, 1);
}

static bool is_in_program(uintptr_t ip)
{
	extern char __executable_start[], etext[];

	return ip >= (uintptr_t)__executable_start && ip < (uintptr_t)etext;
}

#define expect_fault(number, address, code)						\
	do {										\
		if (!sigsetjmp(after_fault, 1)) {					\
			asm volatile(code :: "b" (memory) : "rax", "rcx", "rdx", "rsi", "rdi", \
				     "memory", "cc");					\
			probe_fail("no signal for %s", code);				\
		}									\
		expect(fault.si_signo == number && fault.si_addr == (void *)(address) && \
		       is_in_program(fault_ip), "signal %d at %p for %s",		\
		       fault.si_signo, fault.si_addr, code);				\
	} while (0)

/* A fault is reported with the program's own addresses. */
static void faults(void)
{
	struct sigaction action = { .sa_sigaction = on_fault, .sa_flags = SA_SIGINFO };
	const int numbers[] = { SIGBUS, SIGSEGV, SIGFPE };

	for (int i = 0; i < 3; i++)
		must(sigaction(numbers[i], &action, NULL));
	memset(memory, 0, PAGE);
	expect_fault(SIGFPE, fault_ip, "divq (%%rbx)");
	expect_fault(SIGSEGV, memory + SIZE, "mov %%rbx, %%rsi; lea 8192(%%rbx), %%rdi; movsb");
	must(ftruncate(file, PAGE));
	expect_fault(SIGBUS, memory + PAGE + 8, "mov 4104(%%rbx), %%rax");
	expect_fault(SIGBUS, memory + PAGE + 8, "mov %%rax, 4104(%%rbx)");
	expect_fault(SIGBUS, memory + PAGE + 8, "lock incq 4104(%%rbx)");
	expect_fault(SIGBUS, memory + PAGE, "mov 4092(%%rbx), %%rax");
	expect_fault(SIGBUS, memory + PAGE, "movq $-1, 4092(%%rbx)");
	must(ftruncate(file, SIZE));
	must(mprotect(memory + PAGE, PAGE, PROT_READ));
	expect_fault(SIGSEGV, memory + PAGE, "movb $1, 4096(%%rbx)");
	expect_fault(SIGSEGV, memory + PAGE, "movq $-1, 4092(%%rbx)");
	expect_fault(SIGSEGV, memory + SIZE, "mov 8188(%%rbx), %%rax");
	expect(!*(uint32_t *)(memory + PAGE - 4), "a store that has faulted has written a part");
	must(mprotect(memory + PAGE, PAGE, PROT_READ | PROT_WRITE));
	must(madvise(memory, SIZE, MADV_WILLNEED));
	for (int i = 0; i < 3; i++)
		signal(numbers[i], SIG_DFL);
}

static volatile unsigned long ticks, foreign_ticks;

static void on_tick(int number __attribute__((unused)), siginfo_t *info __attribute__((unused)),
		    void *context)
{
	ticks++;
	foreign_ticks += !is_in_program(((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP]);
}

/* Signals neither repeat nor skip an update, and never see the stub in which it runs. */
static void signals(void)
{
	struct sigaction action = { .sa_sigaction = on_tick, .sa_flags = SA_SIGINFO };
	struct itimerval timer = { { 0, 20000 }, { 0, 20000 } };
	unsigned long count = 0, foreign_before;

	shared->counter = 0;
	must(sigaction(SIGALRM, &action, NULL));
	must(setitimer(ITIMER_REAL, &timer, NULL));
	foreign_before = foreign_ticks;
	for (; ticks < 20; count++)
		expect(shared->counter++ == count, "update %lu", count);
	expect(foreign_ticks == foreign_before, "a handler ran outside the program");
	must(setitimer(ITIMER_REAL, &(struct itimerval){}, NULL));
}

static void *count(void *unused)
{
	for (int i = 0; i < ROUNDS; i++) {
		shared->counter++;
		expect(!pthread_mutex_lock(&shared->mutex), "no lock");
		shared->protected++;
		expect(!pthread_mutex_unlock(&shared->mutex), "no unlock");
		/* Another thread's stub must survive changes of the layout. */
		must(munmap(must(mmap(NULL, 3 * PAGE, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)),
			    3 * PAGE));
	}
	return unused;
}

static void init_mutex(pthread_mutex_t *mutex, int robustness, int protocol)
{
	pthread_mutexattr_t attributes;

	pthread_mutexattr_init(&attributes);
	pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&attributes, robustness);
	pthread_mutexattr_setprotocol(&attributes, protocol);
	expect(!pthread_mutex_init(mutex, &attributes), "no mutex");
}

/* The process that stays at home counts along, and then takes the robust mutexes on request. */
__attribute__((noreturn))
static void serve_at_home(int start)
{
	char part;

	map_file();
	while (must(read(start, &part, 1))) {
		if (part == 'c')
			count(NULL);
		for (int i = 0; part == 'r' && i < 2; i++) {
			must(sem_post(&shared->reply));
			expect(pthread_mutex_lock(&shared->robust[i]) == EOWNERDEAD, "mutex %d", i);
		}
		must(sem_post(&shared->reply));
	}
	_exit(0);
}

static int to_home;

/* Two threads, a child on their node and a process at home lose no update. */
static void counters(void)
{
	pthread_t thread;
	pid_t child;

	shared->counter = shared->protected = 0;
	init_mutex(&shared->mutex, PTHREAD_MUTEX_STALLED, PTHREAD_PRIO_NONE);
	must(sem_init(&shared->reply, 1, 0));
	child = probe_helper();
	if (!child) {
		count(NULL);
		expect(current_node() == node, "the child has left node %d", node);
		_exit(0);
	}
	must(write(to_home, "c", 1));
	expect(!pthread_create(&thread, NULL, count, NULL), "no thread");
	count(NULL);
	must(sem_wait(&shared->reply));
	pthread_join(thread, NULL);
	probe_reap(child);
	expect(shared->counter == 4 * ROUNDS && shared->protected == 4 * ROUNDS, "%lu and %lu",
	       shared->counter, shared->protected);
}

/* The death of a guest releases its robust mutexes, with and without priority inheritance. */
static void robust(void)
{
	pid_t owner;

	init_mutex(&shared->robust[0], PTHREAD_MUTEX_ROBUST, PTHREAD_PRIO_NONE);
	init_mutex(&shared->robust[1], PTHREAD_MUTEX_ROBUST, PTHREAD_PRIO_INHERIT);
	must(sem_init(&shared->request, 1, 0));
	must(sem_init(&shared->reply, 1, 0));
	owner = probe_helper();
	if (!owner) {
		for (int i = 0; i < 2; i++)
			expect(!pthread_mutex_lock(&shared->robust[i]), "mutex %d", i);
		expect(current_node() == node, "the owner has left node %d", node);
		must(sem_post(&shared->request));
		for (;;)
			pause();
	}
	must(sem_wait(&shared->request));
	must(write(to_home, "r", 1));
	must(sem_wait(&shared->reply));
	must(kill(owner, SIGKILL));
	must(waitpid(owner, NULL, 0));
	for (int i = 0; i < 2; i++)
		must(sem_wait(&shared->reply));
}

static pthread_mutex_t private_mutex;

static void *lock_both(void *unused)
{
	expect(!pthread_mutex_lock(&private_mutex), "no private lock");
	expect(!pthread_mutex_lock(&shared->robust[0]), "no shared lock");
	return unused;
}

/* A thread that exits releases its robust mutexes on both nodes. */
static void mixed(void)
{
	pthread_t thread;

	init_mutex(&private_mutex, PTHREAD_MUTEX_ROBUST, PTHREAD_PRIO_NONE);
	init_mutex(&shared->robust[0], PTHREAD_MUTEX_ROBUST, PTHREAD_PRIO_NONE);
	expect(!pthread_create(&thread, NULL, lock_both, NULL), "no thread");
	pthread_join(thread, NULL);
	for (int i = 0; i < 2; i++) {
		pthread_mutex_t *mutex = i ? &private_mutex : &shared->robust[0];

		expect(pthread_mutex_lock(mutex) == EOWNERDEAD, "mutex %d", i);
		pthread_mutex_unlock(mutex);
	}
}

static void *change_limits(void *unused)
{
	struct rlimit limit;

	for (must(getrlimit(RLIMIT_AS, &limit));;)
		must(setrlimit(RLIMIT_AS, &limit));
	return unused;
}

/* Job control stops a process in which one thread waits for another's change of the layout. */
static void stops(void)
{
	pid_t child = probe_helper();
	pthread_t thread;
	int status;

	if (!child) {
		for (int i = 0; i < 2; i++)
			expect(!pthread_create(&thread, NULL, change_limits, NULL), "no thread");
		for (;;)
			shared->counter++;
	}
	for (int i = 0; i < 6; i++) {
		for (unsigned long before = shared->counter; shared->counter - before < 2;)
			;
		must(kill(child, SIGSTOP));
		must(waitpid(child, &status, WUNTRACED));
		expect(WIFSTOPPED(status), "status %#x", status);
		must(kill(child, SIGCONT));
	}
	must(kill(child, SIGKILL));
	must(waitpid(child, NULL, 0));
}

static void expect_refused(size_t size, int prot, int flags)
{
	void *start = mmap(NULL, size, prot, flags, file, 0);

	expect(node ? start == MAP_FAILED && errno == ENOMEM : !munmap(start, size), "%p", start);
}

/* Mappings that could not run code, or would miss the program's own stores, are refused. */
static void refusal(void)
{
	char path[32];
	void *start;
	int reader;

	expect_refused(PAGE, PROT_READ | PROT_EXEC, MAP_SHARED);
	expect_refused(PAGE, PROT_READ, MAP_PRIVATE);
	snprintf(path, sizeof(path), "/proc/self/fd/%d", file);
	reader = must(open(path, O_RDONLY));
	start = must(mmap(NULL, PAGE, PROT_READ, MAP_SHARED, reader, 0));
	expect(mprotect(start, PAGE, PROT_READ | PROT_WRITE) && errno == EACCES, "%s", strerror(errno));
	shared->counter = 7;
	expect(((struct shared *)start)->counter == 7, "a second mapping has missed a store");
	must(munmap(start, PAGE));
	close(reader);
}

/* More than one message carries. */
#define LARGE (3UL << 19)
#define SLOT 512UL

static atomic_bool is_done;
static atomic_ulong *neighbour;
static unsigned long neighbour_count;

/* Count in the page in which another thread's buffer begins, and make calls that flush its copies. */
static void *disturb(void *unused)
{
	do {
		expect(pread(file, memory + PAGE, SLOT, 0) == SLOT, "%s", strerror(errno));
		++*neighbour;
		neighbour_count++;
	} while (!is_done);
	return unused;
}

/* Read @expected from @fd into the untouched @area, in front of which another thread counts. */
static void read_beside_thread(int fd, uint8_t *area, const uint8_t *expected, const char *behind)
{
	pthread_t thread;

	is_done = false;
	neighbour = (atomic_ulong *)area;
	neighbour_count = 0;
	expect(!pthread_create(&thread, NULL, disturb, NULL), "no thread");
	expect(pread(fd, area + SLOT, LARGE, 0) == LARGE, "%s", strerror(errno));
	is_done = true;
	pthread_join(thread, NULL);
	for (size_t at = 0; at < LARGE; at++)
		expect(area[SLOT + at] == expected[at], "byte %zu is %d, not %d, with flags %#x before '%s'",
		       at, area[SLOT + at], expected[at], fcntl(fd, F_GETFL), behind);
	expect(!strcmp((char *)area + SLOT + LARGE, behind), "the bytes behind the buffer differ");
	expect(*neighbour == neighbour_count, "%lu of %lu updates", *neighbour, neighbour_count);
	must(munmap(area, SLOT + LARGE));
}

static void *map_private(int fd)
{
	return must(mmap(NULL, SLOT + LARGE, PROT_READ | PROT_WRITE,
			 MAP_PRIVATE | (fd < 0 ? MAP_ANONYMOUS : 0), fd, 0));
}

static void *wait_for_ever(void *unused)
{
	for (;;)
		pause();
	return unused;
}

static void add_thread(void)
{
	pthread_t thread;

	expect(!pthread_create(&thread, NULL, wait_for_ever, NULL), "no thread");
}

/* A process with threads transfers large buffers, and buffers in memory at home. */
static void buffers(void)
{
	static uint8_t data[LARGE];
	struct iovec vector[] = { { data, SLOT }, { data + SLOT, LARGE - SLOT } };
	int fd = must(open("data", O_RDWR | O_CREAT, 0600));
	int blank = must(open("blank", O_RDWR | O_CREAT, 0600));
	uint8_t *large;
	int direct;

	add_thread();
	fill(data, LARGE, 1);
	expect(writev(fd, vector, 2) == LARGE, "%s", strerror(errno));
	read_beside_thread(fd, map_private(-1), data, "");
	expect(pwrite(blank, "end", 3, SLOT + LARGE) == 3, "%s", strerror(errno));
	read_beside_thread(fd, map_private(blank), data, "end");
	must(fsync(fd));
	direct = must(open("data", O_RDONLY | O_DIRECT));
	read_beside_thread(direct, map_private(-1), data, "");

	large = must(mmap(NULL, LARGE, PROT_READ | PROT_WRITE, MAP_SHARED, blank, 0));
	expect(pread(fd, large, LARGE, 0) == LARGE, "%s", strerror(errno));
	expect(large[LARGE - 1] == data[LARGE - 1], "the last byte differs");
	must(munmap(large, LARGE));
}

/* A read counts as a store even where the buffer has had the same bytes. */
static void same_bytes(void)
{
	static uint8_t data[LARGE];
	int fd = must(open("same", O_RDWR | O_CREAT, 0600));
	uint8_t *lazy = map_private(-1), *mapped = map_private(fd);

	fill(data, LARGE, 2);
	expect(write(fd, data, LARGE) == LARGE, "%s", strerror(errno));
	memcpy(lazy, data, LARGE);
	must(madvise(lazy, LARGE, MADV_FREE));
	expect(pread(fd, lazy, LARGE, 0) == LARGE, "%s", strerror(errno));
	must(madvise(lazy, LARGE, MADV_PAGEOUT));
	expect(!memcmp(lazy, data, LARGE), "pages that were read into have been freed");
	expect(pread(fd, mapped, LARGE, 0) == LARGE, "%s", strerror(errno));
	expect(pwrite(fd, "later", 5, PAGE) == 5, "%s", strerror(errno));
	expect(!memcmp(mapped, data, LARGE), "pages that were read into follow the file");
	must(munmap(mapped, SLOT + LARGE));
}

static void *read_pipe(void *fd)
{
	expect(read(*(int *)fd, map_private(-1), LARGE) == 1, "%s", strerror(errno));
	return NULL;
}

/* While one thread waits in a call that uses copies, those of the other threads do not linger. */
static void leftovers(void)
{
	int self = must(open("/proc/self/mem", O_RDWR)), ends[2], status;
	int fd = must(open("moved", O_RDWR | O_CREAT, 0600));
	char *text = map_private(-1), *argv[14] = { "/bin/true" }, *moved, last = 0;
	pthread_t thread;
	pid_t child;

	must(pipe(ends));
	expect(!pthread_create(&thread, NULL, read_pipe, ends), "no thread");
	for (char i = 1; i < 6; i++) {
		expect(pwrite(self, &i, 1, (uintptr_t)text) == 1, "%s", strerror(errno));
		expect(*(volatile char *)text == i, "the store of round %d is late", i);
	}
	for (int i = 0; i < 12; i++)
		argv[i + 1] = memset(text + i * 25 * PAGE, 'a', 25 * PAGE - 1);
	expect(!posix_spawn(&child, argv[0], NULL, NULL, argv, argv + 13), "no child");
	must(waitpid(child, &status, 0));
	moved = must(mremap(text, LARGE, LARGE, MREMAP_MAYMOVE | MREMAP_FIXED, map_private(-1)));
	expect(write(fd, memset(moved, 'b', LARGE), LARGE) == LARGE, "%s", strerror(errno));
	expect(pread(fd, &last, 1, PAGE) == 1 && last == 'b', "the file has '%c'", last);
	must(write(ends[1], "x", 1));
	pthread_join(thread, NULL);
}

/* A store through /proc/self/mem reaches an untouched page of shared memory that is on this node. */
static void untouched(void)
{
	int self = must(open("/proc/self/mem", O_RDWR));

	add_thread();
	expect(pwrite(self, "new", 3, (uintptr_t)carried + 8) == 3, "%s", strerror(errno));
	expect(!strcmp(carried + 8, "new"), "the store is lost");
}

/* A futex that could be shared works among threads, in memory that comes from the program's file. */
static void futexes(void)
{
	static int word = 1;

	add_thread();
	expect(syscall(SYS_futex, &word, FUTEX_WAIT, 0, NULL) == -1 && errno == EAGAIN, "%s",
	       strerror(errno));
}

/* A read-only mapping shows what another process has stored through its own. */
static void observer(void)
{
	int fd = must(open("observed", O_RDWR | O_CREAT, 0600)), to_writer[2], to_reader[2];
	volatile char *byte;
	pid_t writer;
	char round;

	must(ftruncate(fd, PAGE));
	close(fd);
	must(pipe(to_writer));
	must(pipe(to_reader));
	writer = probe_helper();
	if (!writer) {
		must(read(to_writer[0], &round, 1));
		fd = must(open("observed", O_RDWR));
		byte = must(mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0));
		for (; round; must(read(to_writer[0], &round, 1))) {
			*byte = round;
			must(write(to_reader[1], &round, 1));
		}
		_exit(0);
	}
	byte = must(mmap(NULL, PAGE, PROT_READ, MAP_SHARED, must(open("observed", O_RDONLY)), 0));
	for (char i = 1; i < 5; i++) {
		expect(*byte == i - 1, "%d before round %d", *byte, i);
		must(write(to_writer[1], &i, 1));
		must(read(to_reader[0], &round, 1));
		expect(*byte == i, "%d in round %d", *byte, i);
	}
	must(write(to_writer[1], "", 1));
	probe_reap(writer);
	must(munmap((void *)byte, PAGE));
}

static void leave_home(size_t ballast)
{
	int fd = must(open("/proc/self/goto", O_WRONLY));
	char *bytes;

	expect(dprintf(fd, "%d", node) > 0, "%s", strerror(errno));
	close(fd);
	bytes = must(mmap(NULL, ballast, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
	for (size_t at = 0; at < ballast; at += PAGE)
		bytes[at] = 1;
}

int main(int argc, char **argv)
{
	static const struct { const char *name; void (*run)(void); } parts[] = {
		{ "instructions", instructions }, { "faults", faults }, { "signals", signals },
		{ "counters", counters }, { "robust", robust }, { "mixed", mixed },
		{ "stops", stops }, { "refusal", refusal }, { "buffers", buffers },
		{ "futexes", futexes }, { "observer", observer }, { "same-bytes", same_bytes },
		{ "leftovers", leftovers }, { "untouched", untouched }, {},
	}, *part;
	int channel[2];
	pid_t helper;

	expect(argc > 3, "usage: probe-access NODE MIB PART...");
	node = atoi(argv[1]);
	file = must(open(".", O_RDWR | O_TMPFILE, 0600));
	must(ftruncate(file, SIZE));
	must(pipe(channel));
	helper = probe_helper();
	if (!helper) {
		close(channel[1]);
		serve_at_home(channel[0]);
	}
	to_home = channel[1];
	carried = must(mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0));
	if (node)
		leave_home(atol(argv[2]) << 20);
	map_file();
	for (int i = 3; i < argc; i++) {
		for (part = parts; part->name && strcmp(part->name, argv[i]); part++)
			;
		expect(part->name, "unknown part %s", argv[i]);
		part->run();
		expect(current_node() == node, "%s has taken the process from node %d", argv[i], node);
	}
	close(to_home);
	probe_reap(helper);
	return probe_done();
}

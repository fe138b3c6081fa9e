// SPDX-License-Identifier: GPL-2.0-only
/*
 * Processes on several nodes use one shared page, which stays at home.
 *
 *	probe-atomics exercise ROUNDS SEED	update it on nodes 1 to 3, while migrating at random
 *	probe-atomics returns			check which accesses return a guest of node 2 home
 *	probe-atomics hidden			kill a guest of node 2 that has robust mutexes in two files
 *	probe-atomics owner			wait for a robust mutex whose owner runs on node 2
 */
#include "probe.h"

#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <sys/mman.h>

#define PAGE 4096UL
#define WORKERS 3
#define SLOTS 2
/* The most rounds of worker 0, which runs at home for as long as the others work. */
#define MAX_ROUNDS 50000
/* Repeats a number in both halves of a word, so that a torn access shows. */
#define TWICE 0x100000001UL

struct item {
	unsigned int worker, round;
};

struct shared {
	atomic_ulong added, swapped;
	atomic_uint finished;

	pthread_mutex_t mutex;
	unsigned long first, second;

	/* A bounded queue, under the mutex. */
	sem_t free, filled;
	struct item items[SLOTS];
	unsigned int head, tail, taken[WORKERS];

	/* Each worker stores only to its own element. */
	struct {
		volatile unsigned long data, flag, relayed;
	} __attribute__((aligned(64))) of[WORKERS];
};

struct report {
	unsigned int rounds, rounds_away;
	/* The flags that each round has loaded after the store of its own. */
	unsigned int seen[MAX_ROUNDS + 1][WORKERS];
};

static int file;
static struct shared *shared;

static int proc_number(const char *path)
{
	char text[16] = "";
	int fd = must(open(path, O_RDONLY));

	must(read(fd, text, sizeof(text) - 1));
	close(fd);
	return atoi(text);
}

static int current_node(void)
{
	return proc_number("/proc/self/where");
}

/* A request may fail, or be overtaken by another. */
static void request_move(pid_t pid, int node)
{
	char path[32];
	int fd;

	snprintf(path, sizeof(path), "/proc/%d/goto", pid);
	fd = open(path, O_WRONLY);
	dprintf(fd, "%d", node);
	close(fd);
}

static void map_page(void)
{
	shared = must(mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0));
}

/* A process that has just used the page at home would have to stay there. */
static void leave_home(int node)
{
	must(munmap(shared, PAGE));
	request_move(getpid(), node);
	map_page();
}

static void lock(void)
{
	int error = pthread_mutex_lock(&shared->mutex);

	expect(!error, "%s", strerror(error));
}

static void unlock(void)
{
	expect(!pthread_mutex_unlock(&shared->mutex), "no unlock");
}

static void count(void)
{
	unsigned long old = shared->swapped;

	shared->added++;
	while (!atomic_compare_exchange_weak(&shared->swapped, &old, old + 1))
		;
}

/* Each item is taken once, and those of a worker in their order. */
static void pass_item(struct item item)
{
	must(sem_wait(&shared->free));
	lock();
	expect(shared->first++ == shared->second, "another process is in the critical section");
	shared->items[shared->tail++ % SLOTS] = item;
	shared->second++;
	unlock();
	must(sem_post(&shared->filled));

	must(sem_wait(&shared->filled));
	lock();
	item = shared->items[shared->head++ % SLOTS];
	expect(++shared->taken[item.worker] == item.round, "item %u of %u", item.round, item.worker);
	unlock();
	must(sem_post(&shared->free));
}

static unsigned int load(volatile unsigned long *word)
{
	unsigned long value = *word;

	expect(value % TWICE == 0, "the torn value %#lx", value);
	return value / TWICE;
}

/* The litmus tests for message passing, coherence and causality. check_fences() completes them. */
static void litmus(int me, unsigned int round, struct report *report)
{
	int next = (me + 1) % WORKERS, third = (me + 2) % WORKERS;
	unsigned int *seen = report->seen[round], relayed;

	shared->of[me].data = round * TWICE;
	shared->of[me].flag = round * TWICE;
	asm volatile("mfence" ::: "memory");
	for (int other = 0; other < WORKERS; other++) {
		seen[other] = load(&shared->of[other].flag);
		expect(load(&shared->of[other].data) >= seen[other], "the flag has passed the data");
		expect(seen[other] >= report->seen[round - 1][other], "the flag has gone back");
	}
	shared->of[me].relayed = seen[next] * TWICE;
	relayed = load(&shared->of[next].relayed);
	expect(load(&shared->of[third].flag) >= relayed, "a store is not visible to all");
}

/* Store buffering: of two fenced stores, at least one is visible to the other's next load. */
static void check_fences(const struct report *reports, int one, int other)
{
	for (unsigned int round = 1; round <= reports[one].rounds; round++) {
		unsigned int missed = reports[one].seen[round][other] + 1;

		expect(missed > reports[other].rounds || reports[other].seen[missed][one] >= round,
		       "round %u of %d and round %u of %d have missed each other", round, one,
		       missed, other);
	}
}

/* The report goes to the file, behind the shared page. */
static void work(int me, unsigned int rounds)
{
	struct report *report = calloc(1, sizeof(*report));
	size_t used;

	while (report->rounds < rounds && (me || shared->finished < WORKERS - 1)) {
		unsigned int round = ++report->rounds;

		if (me && !current_node())
			leave_home(me + 1);
		count();
		litmus(me, round, report);
		pass_item((struct item){ me, round });
		report->rounds_away += !!current_node();
		usleep(20000);
	}
	shared->finished += !!me;
	used = (char *)report->seen[report->rounds + 1] - (char *)report;
	expect(pwrite(file, report, used, PAGE + me * sizeof(*report)) == (ssize_t)used, "no report");
	_exit(0);
}

/* Moves a remote worker whenever it has made some progress. */
static void disturb(const pid_t *workers)
{
	for (unsigned long due = 0;; usleep(50000)) {
		unsigned long progress = load(&shared->of[1].flag) + load(&shared->of[2].flag);

		if (progress >= due) {
			request_move(workers[1 + random() % 2], 1 + random() % 3);
			due = progress + 4;
		}
	}
}

static void exercise(unsigned int rounds)
{
	struct report *reports = calloc(WORKERS, sizeof(*reports));
	pid_t workers[WORKERS];
	unsigned long total = 0;

	for (int i = 0; i < WORKERS; i++) {
		workers[i] = probe_helper();
		if (!workers[i])
			work(i, i ? rounds : MAX_ROUNDS);
	}
	if (!probe_helper())
		disturb(workers);
	for (int i = 0; i < WORKERS; i++) {
		probe_reap(workers[i]);
		must(pread(file, &reports[i], sizeof(*reports), PAGE + i * sizeof(*reports)));
		expect(!i || reports[i].rounds_away, "worker %d has ended no round away", i);
		expect(shared->taken[i] == reports[i].rounds, "%u items of %d", shared->taken[i], i);
		total += reports[i].rounds;
	}
	expect(shared->added == total && shared->swapped == total && shared->second == total,
	       "%lu, %lu and %lu of %lu", shared->added, shared->swapped, shared->second, total);
	for (int i = 0; i < WORKERS; i++)
		check_fences(reports, i, (i + 1) % WORKERS);
}

static void returns(void)
{
	void *large;

	leave_home(2);
	for (int i = 0; i < 10; i++)
		count();
	expect(current_node() == 2, "rare accesses have returned the process");
	asm volatile("fld1; fstpl %0" : "=m" (shared->first));
	expect(!current_node() && shared->first == 0x3ff0000000000000, "an unknown instruction");

	leave_home(2);
	for (int i = 0; i < 100000; i++)
		shared->added++;
	expect(!current_node() && shared->added == 100010, "%lu at a high rate", shared->added);

	leave_home(2);
	large = must(mmap(NULL, 2 * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0));
	expect(((struct shared *)large)->swapped == 10 && !current_node(), "a larger mapping");
}

static void owner(void)
{
	if (!probe_helper()) {
		leave_home(2);
		lock();
		shared->first = current_node();
		must(sem_post(&shared->filled));
		for (;;)
			pause();
	}
	must(sem_wait(&shared->filled));
	printf("locked on %lu\n", shared->first);
	fflush(stdout);
	expect(pthread_mutex_lock(&shared->mutex) == EOWNERDEAD, "the owner's death is unnoticed");
}

static void init_mutex(pthread_mutex_t *mutex)
{
	pthread_mutexattr_t attributes;

	pthread_mutexattr_init(&attributes);
	pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
	expect(!pthread_mutex_init(mutex, &attributes), "no mutex");
}

/* The mapping is the only user of the file, and so migrates with its process. */
static pthread_mutex_t *map_mutex(const char *path)
{
	int fd = must(open(path, O_RDWR));
	void *start = must(mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0));

	close(fd);
	return start;
}

/* The mutex at home comes first on the owner's robust list, and must not hide the other. */
static void hidden(void)
{
	char path[] = "/var/tmp/probe-atomics.XXXXXX";
	pthread_mutex_t *carried;
	pid_t child;

	close(must(mkstemp(path)));
	must(truncate(path, PAGE));
	child = probe_helper();
	if (!child) {
		carried = map_mutex(path);
		init_mutex(carried);
		leave_home(2);
		expect(!pthread_mutex_lock(carried), "no lock");
		shared->first = current_node();
		lock();
		raise(SIGKILL);
	}
	must(waitpid(child, NULL, 0));
	carried = map_mutex(path);
	must(unlink(path));
	expect(shared->first == 2, "the owner has run on node %lu", shared->first);
	expect(pthread_mutex_trylock(&shared->mutex) == EOWNERDEAD, "the mutex at home");
	expect(pthread_mutex_trylock(carried) == EOWNERDEAD, "the mutex that has migrated");
}

static void create_page(void)
{
	file = must(open("/tmp", O_RDWR | O_TMPFILE, 0600));
	must(ftruncate(file, PAGE));
	/* With a user that does not map the file, the others form no family. */
	if (!probe_helper())
		for (;;)
			pause();
	map_page();
	init_mutex(&shared->mutex);
	must(sem_init(&shared->free, 1, SLOTS));
	must(sem_init(&shared->filled, 1, 0));
}

int main(int argc, char **argv)
{
	create_page();
	if (argc == 4 && !strcmp(argv[1], "exercise")) {
		srandom(atoi(argv[3]));
		exercise(atoi(argv[2]));
	} else if (argc == 2 && !strcmp(argv[1], "returns")) {
		returns();
	} else if (argc == 2 && !strcmp(argv[1], "hidden")) {
		hidden();
	} else {
		expect(argc == 2 && !strcmp(argv[1], "owner"), "see the source for the usage");
		owner();
	}
	return probe_done();
}

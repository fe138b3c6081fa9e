// SPDX-License-Identifier: GPL-2.0-only
/*
 * Threads in every state that a migration can find them in, optionally in two processes that share
 * memory.
 *
 *	probe-group [family|attached]
 *
 * A family shares anonymous memory, or with "attached" a System V segment.
 * In each process one thread signals itself, one waits on a condition variable, one blocks in
 * read(), and one creates short-lived threads.
 */
#include "probe.h"
#include <pthread.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/shm.h>

#define WORDS (1 << 17)

struct shared {
	atomic_ulong asked, answered;
	uint64_t words[WORDS];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static unsigned long posted, seen;
static atomic_ulong handled, created;
static int requests[2], replies[2];

static void handle(int number __attribute__((unused)))
{
	handled++;
}

static void *signal_self(void *unused __attribute__((unused)))
{
	for (;;) {
		unsigned long before = handled;

		raise(SIGUSR1);
		expect(handled == before + 1, "raise() returned before the handler ran");
	}
}

static void *await_posts(void *unused __attribute__((unused)))
{
	pthread_mutex_lock(&lock);
	for (;;) {
		while (seen == posted)
			pthread_cond_wait(&changed, &lock);
		seen = posted;
		pthread_cond_broadcast(&changed);
	}
	return NULL;
}

static void *echo(void *unused __attribute__((unused)))
{
	for (char byte;;) {
		expect(read(requests[0], &byte, 1) == 1, "read: %s", strerror(errno));
		must(write(replies[1], &byte, 1));
	}
}

static void *identity(void *value)
{
	return value;
}

static void *create_threads(void *unused __attribute__((unused)))
{
	for (;; created++) {
		pthread_t thread;
		void *result;

		expect(!pthread_create(&thread, NULL, identity, &result), "no thread");
		expect(!pthread_join(thread, &result) && result == &result, "a wrong result");
		usleep(20000);
	}
}

static void start_threads(void)
{
	void *(*const work[])(void *) = { signal_self, await_posts, echo, create_threads };
	pthread_t thread;

	must(pipe(requests));
	must(pipe(replies));
	for (size_t i = 0; i < sizeof(work) / sizeof(*work); i++)
		expect(!pthread_create(&thread, NULL, work[i], NULL), "no thread");
}

/* Waits until every thread of this process has made progress. */
static void check_threads(void)
{
	unsigned long signals = handled, threads = created;
	char byte = posted, answer;

	must(write(requests[1], &byte, 1));
	expect(read(replies[0], &answer, 1) == 1 && answer == byte, "a wrong echo");
	pthread_mutex_lock(&lock);
	posted++;
	pthread_cond_broadcast(&changed);
	while (seen != posted)
		pthread_cond_wait(&changed, &lock);
	pthread_mutex_unlock(&lock);
	while (handled == signals || created == threads)
		usleep(1000);
}

/* Verifies the pattern of one turn, and writes that of the next. */
static void take_turn(struct shared *shared, unsigned long turn)
{
	for (int i = 0; i < WORDS; i++) {
		expect(!turn || shared->words[i] == probe_pattern(turn, i), "word %d of turn %lu is %#lx",
		       i, turn, shared->words[i]);
		shared->words[i] = probe_pattern(turn + 1, i);
	}
	check_threads();
}

int main(int argc, char **argv)
{
	bool is_family = argc > 1, is_attached = is_family && !strcmp(argv[1], "attached");
	int segment = is_attached ? must(shmget(IPC_PRIVATE, sizeof(struct shared), 0600)) : -1;
	int flags = (is_family ? MAP_SHARED : MAP_PRIVATE) | MAP_ANONYMOUS;
	struct shared *shared = must(is_attached ? shmat(segment, NULL, 0) :
				     mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, flags, -1, 0));
	unsigned long turn = 0;
	pid_t child = 0;

	signal(SIGUSR1, handle);
	if (is_family && !(child = probe_helper())) {
		start_threads();
		for (;; shared->answered = shared->asked) {
			while (shared->answered == shared->asked)
				usleep(1000);
			take_turn(shared, shared->asked);
		}
	}
	start_threads();
	probe_ready();
	while (probe_more()) {
		take_turn(shared, turn++);
		if (!is_family)
			continue;
		for (shared->asked = turn++; shared->answered != shared->asked; usleep(1000))
			expect(!waitpid(child, NULL, WNOHANG), "the child has ended");
	}
	if (is_family) {
		must(kill(child, SIGKILL));
		must(waitpid(child, NULL, 0));
	}
	if (is_attached)
		must(shmctl(segment, IPC_RMID, NULL));
	return probe_done();
}

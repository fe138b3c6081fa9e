// SPDX-License-Identifier: GPL-2.0-only
/*
 * probe-leader handover|attach COUNT: provokes a race with the exit of the leader thread COUNT
 * times, and verifies that the remaining thread carries out migration requests.
 *
 * handover	The leader and its successor exit at the same time.
 * attach	The main thread exits while another thread gives the process its openMosix state.
 */
#include "probe.h"

#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <x86intrin.h>

static long count;
static atomic_long arrivals;
static pthread_t pairs[2][2], main_thread;

static void put(const char *path, const char *text)
{
	int fd = must(open(path, O_WRONLY));

	must(write(fd, text, strlen(text)));
	close(fd);
}

/* The leader carries out its own request before write() returns, and goto then shows 0. */
static void expect_leadership(void)
{
	char text[16] = "";

	put("/proc/self/goto", "home");
	must(read(must(open("/proc/self/goto", O_RDONLY)), text, sizeof(text) - 1));
	expect(!strcmp(text, "0\n"), "no thread has carried out the request: %s", text);
}

static void start(pthread_t *thread, void *(*run)(void *), long argument)
{
	expect(!pthread_create(thread, NULL, run, (void *)argument), "a new thread");
}

static void meet(long total)
{
	arrivals++;
	for (int spins = 0; arrivals < total; spins++) {
		if (spins > 2000)
			sched_yield();
	}
}

/* Vary the distance between the racing threads, up to 2^@bits cycles. */
static void skew(int bits)
{
	uint64_t now = __rdtsc(), end = now + probe_pattern(0, now) % (1ULL << bits);

	while (__rdtsc() < end)
		;
}

/* The first thread of each pair joins the previous pair and starts the next one. */
static void *run_pair(void *argument)
{
	long number = (long)argument, generation = number / 2;
	pthread_t *others = pairs[(generation + 1) % 2];

	meet(4 * generation + 2);
	if (number % 2 == 0) {
		pthread_join(generation ? others[0] : main_thread, NULL);
		if (generation)
			pthread_join(others[1], NULL);
		if (generation == count) {
			expect_leadership();
			exit(probe_done());
		}
		start(&others[0], run_pair, number + 2);
		start(&others[1], run_pair, number + 3);
	}
	meet(4 * generation + 4);
	skew(8 + generation % 8);
	return NULL;
}

static void *attach(void *argument)
{
	int fd = must(open("/proc/self/lock", O_WRONLY));

	(void)argument;
	meet(2);
	/* This fails if the write has selected the main thread, which has exited since. */
	while (write(fd, "0", 1) < 0)
		expect(errno == ESRCH || errno == EPERM, "%s", strerror(errno));
	pthread_join(main_thread, NULL);
	expect_leadership();
	_exit(0);
}

int main(int argc, char **argv)
{
	expect(argc == 3, "usage: probe-leader handover|attach COUNT");
	count = atol(argv[2]);
	main_thread = pthread_self();
	if (!strcmp(argv[1], "handover")) {
		/* Give the process its state now. The lock also keeps the balancer's requests away. */
		put("/proc/self/lock", "1");
		start(&pairs[0][0], run_pair, 0);
		start(&pairs[0][1], run_pair, 1);
		pthread_exit(NULL);
	}
	for (; probe_round < (unsigned long)count; probe_round++) {
		pid_t child = must(fork());

		if (!child) {
			start(&pairs[0][0], attach, 0);
			meet(2);
			skew(14 + probe_round % 6);
			syscall(SYS_exit, 0);
		}
		probe_reap(child);
	}
	return probe_done();
}

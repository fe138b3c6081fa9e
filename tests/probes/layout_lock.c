// SPDX-License-Identifier: GPL-2.0-only
/* Threads that contend for the lock under which a guest forwards changes of its limits. */
#include "probe.h"
#include <pthread.h>
#include <stdatomic.h>
#include <sys/resource.h>

#define THREADS 3

static atomic_ulong calls[THREADS];

static void *contend(void *counter)
{
	struct rlimit limit;

	must(getrlimit(RLIMIT_STACK, &limit));
	for (;;) {
		must(setrlimit(RLIMIT_STACK, &limit));
		atomic_fetch_add((atomic_ulong *)counter, 1);
	}
	return NULL;
}

int main(void)
{
	pthread_t thread;

	for (int i = 0; i < THREADS; i++)
		expect(!pthread_create(&thread, NULL, contend, &calls[i]), "no thread");
	probe_ready();
	/* A round ends when any thread has completed a call: the lock need not be fair. */
	for (unsigned long seen = 0, sum; probe_more(); seen = sum) {
		do {
			usleep(20000);
			sum = 0;
			for (int i = 0; i < THREADS; i++)
				sum += calls[i];
		} while (sum == seen);
	}
	return probe_done();
}

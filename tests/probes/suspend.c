// SPDX-License-Identifier: GPL-2.0-only
/*
 * The clocks of a program whose home node sleeps.
 *
 * One thread reads the steady clocks all the time, one computes without any call, and one waits with
 * timeouts. At the end the probe prints the seconds that it has slept according to its clocks.
 */
#include "probe.h"

#include <pthread.h>
#include <semaphore.h>

#define SECOND (1000 * MILLISECOND)

static void *read_clocks(void *unused)
{
	static const clockid_t clocks[] = { CLOCK_MONOTONIC, CLOCK_BOOTTIME };
	int64_t last[2] = { 0 };

	for (unsigned long round = 0;; round++) {
		int64_t now = probe_now(clocks[round % 2]);

		expect(now >= last[round % 2], "clock %d went back by %lld ns", clocks[round % 2],
		       (long long)(last[round % 2] - now));
		last[round % 2] = now;
	}
	return unused;
}

static void *compute(void *unused)
{
	for (volatile unsigned long round = 0;; round++)
		;
	return unused;
}

static void *time_out(void *unused)
{
	sem_t never;

	must(sem_init(&never, 0, 0));
	for (;;) {
		int64_t end = probe_now(CLOCK_MONOTONIC) + 2 * SECOND;
		struct timespec time = { end / SECOND, end % SECOND };

		while (sem_clockwait(&never, CLOCK_MONOTONIC, &time) && errno == EINTR)
			;
		expect(probe_now(CLOCK_MONOTONIC) >= end - SECOND / 10, "a timeout expired early");
	}
	return unused;
}

/* Read CLOCK_BOOTTIME of the home node, to a hundredth of a second. */
static int64_t uptime(void)
{
	FILE *file = fopen("/proc/uptime", "r");
	double seconds;

	expect(file && fscanf(file, "%lf", &seconds) == 1, "cannot read /proc/uptime");
	fclose(file);
	return seconds * SECOND;
}

static int64_t slept(void)
{
	return probe_now(CLOCK_BOOTTIME) - probe_now(CLOCK_MONOTONIC);
}

int main(void)
{
	int64_t before = slept();
	pthread_t thread;

	expect(!pthread_create(&thread, NULL, read_clocks, NULL), "cannot create a thread");
	expect(!pthread_create(&thread, NULL, compute, NULL), "cannot create a thread");
	expect(!pthread_create(&thread, NULL, time_out, NULL), "cannot create a thread");
	probe_ready();
	while (probe_more()) {
		int64_t first = uptime(), own = probe_now(CLOCK_BOOTTIME), last = uptime();

		expect(first - SECOND <= own && own <= last + SECOND, "%lld ms off home's clock",
		       (long long)(own - first) / MILLISECOND);
	}
	printf("%lld\n", (long long)(slept() - before + SECOND / 2) / SECOND);
	return probe_done();
}

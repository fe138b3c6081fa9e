// SPDX-License-Identifier: GPL-2.0-only
/*
 * Real-time signals arrive in order, also if the first one interrupts the vDSO. A guest defers such
 * a signal, and the probe then makes a call that goes home while the others are pending there.
 */
#include "probe.h"

#include <x86intrin.h>

#define BATCHES		20
#define BATCH		4
/* A longer gap between two readings of the time-stamp counter suggests a pause by home. */
#define GAP_CYCLES	1000000

static volatile sig_atomic_t received, misplaced;

static void on_signal(int number, siginfo_t *info, void *context)
{
	(void)number;
	(void)context;
	if (info->si_value.sival_int != received++)
		misplaced++;
}

static void send_batches(int requests)
{
	union sigval value = { .sival_int = 0 };
	char byte;

	while (read(requests, &byte, 1) == 1) {
		/* Make it likely that the probe is back in the vDSO. */
		usleep(10000);
		for (int i = 0; i < BATCH; i++, value.sival_int++)
			must(sigqueue(getppid(), SIGRTMIN, value));
	}
	_exit(0);
}

static void spin_until_paused(int goal)
{
	uint64_t before, now = __rdtsc();

	do {
		for (int i = 0; i < 50; i++)
			probe_now(CLOCK_MONOTONIC_COARSE);
		before = now;
		now = __rdtsc();
	} while (received < goal && now - before < GAP_CYCLES);
}

int main(void)
{
	struct sigaction action = { .sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART };
	clockid_t home_clock;
	int ends[2];
	pid_t sender;

	must(sigaction(SIGRTMIN, &action, NULL));
	must(pipe(ends));
	sender = probe_helper();
	if (!sender)
		send_batches(ends[0]);
	expect(!clock_getcpuclockid(sender, &home_clock), "the CPU clock of the sender");

	probe_ready();
	while (probe_more()) {
		for (int i = 0; i < BATCHES; i++) {
			int goal = received + BATCH;

			must(write(ends[1], "", 1));
			while (received < goal) {
				spin_until_paused(goal);
				probe_now(home_clock);
			}
		}
		expect(!misplaced, "%d of %d signals were out of order", misplaced, received);
	}
	return probe_done();
}

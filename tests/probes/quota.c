// SPDX-License-Identifier: GPL-2.0-only
/*
 * probe-quota MS: after the end of its conversation, computes for MS milliseconds of CPU time and
 * keeps changing its signal mask. A guest reports each change in a frame without CPU time. Prints
 * how often the probe was paused meanwhile.
 */
#include "probe.h"

/* The shortest time off the CPU that counts as a pause. */
#define PAUSE	(20 * MILLISECOND)

int main(int argc, char **argv)
{
	int64_t end, used, waited, before;
	int pauses = 0;
	sigset_t set;

	expect(argc == 2, "usage: probe-quota MS");
	sigemptyset(&set);
	sigaddset(&set, SIGUSR1);
	probe_ready();
	while (probe_more())
		usleep(100000);

	used = probe_now(CLOCK_PROCESS_CPUTIME_ID);
	waited = probe_now(CLOCK_MONOTONIC) - used;
	for (end = used + atoi(argv[1]) * MILLISECOND; used < end;) {
		for (volatile int i = 0; i < 100000; i++)
			;
		must(sigprocmask(SIG_BLOCK, &set, NULL));
		must(sigprocmask(SIG_UNBLOCK, &set, NULL));
		before = waited;
		used = probe_now(CLOCK_PROCESS_CPUTIME_ID);
		waited = probe_now(CLOCK_MONOTONIC) - used;
		pauses += waited - before > PAUSE;
	}
	printf("%d\n", pauses);
	return 0;
}

// SPDX-License-Identifier: GPL-2.0-only
/*
 * probe-quota MS: after the end of its conversation, computes for MS milliseconds of CPU time and
 * changes its signal mask meanwhile. A guest reports each change in a frame that has no CPU time.
 *
 * The probe ends with SIGTRAP, because home delays an exit() until the CPU time has been paid for.
 */
#include "probe.h"

#include <sys/resource.h>

int main(int argc, char **argv)
{
	int64_t end;
	sigset_t set;

	expect(argc == 2, "usage: probe-quota MS");
	must(setrlimit(RLIMIT_CORE, &(struct rlimit){ 0, 0 }));
	sigemptyset(&set);
	sigaddset(&set, SIGUSR1);
	probe_ready();
	while (probe_more())
		usleep(100000);

	end = probe_now(CLOCK_THREAD_CPUTIME_ID) + atoi(argv[1]) * MILLISECOND;
	while (probe_now(CLOCK_THREAD_CPUTIME_ID) < end) {
		for (volatile int i = 0; i < 100000; i++)
			;
		must(sigprocmask(SIG_BLOCK, &set, NULL));
		must(sigprocmask(SIG_UNBLOCK, &set, NULL));
	}
	__asm__ volatile("int3");
	return 1;
}

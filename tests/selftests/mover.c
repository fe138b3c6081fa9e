// SPDX-License-Identifier: GPL-2.0-only
/*
 * A preloaded library that migrates a process to the node $MOVE_TO after it has installed a seccomp
 * filter. The cases of seccomp_bpf end too soon for a request from another process.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/prctl.h>
#include <linux/seccomp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Some cases install thousands of filters. */
#define MAX_MOVES 3

static long (*next_syscall)(long number, ...);
static int moves;

__attribute__((constructor))
static void find_syscall(void)
{
	next_syscall = dlsym(RTLD_NEXT, "syscall");
}

static bool installs_filter(long number, const long *args)
{
	if (number == SYS_prctl)
		return (int)args[0] == PR_SET_SECCOMP && (int)args[1] == SECCOMP_MODE_FILTER;
	/* A listener is a stay reason. */
	return number == SYS_seccomp && (int)args[0] == SECCOMP_SET_MODE_FILTER &&
	       !(args[1] & SECCOMP_FILTER_FLAG_NEW_LISTENER);
}

static long call(long number, const long *args)
{
	const char *node = installs_filter(number, args) && moves < MAX_MOVES ? getenv("MOVE_TO") : NULL;
	/* The new filter may forbid open() and close(). */
	int fd = node ? open("/proc/self/goto", O_WRONLY) : -1;
	long result = next_syscall(number, args[0], args[1], args[2], args[3], args[4], args[5]);
	int error = errno;

	if (fd >= 0 && result) {
		close(fd);
	} else if (fd >= 0) {
		/* A process with a stay reason continues at home. */
		moves++;
		next_syscall(SYS_write, fd, node, strlen(node));
	}
	errno = error;
	return result;
}

long syscall(long number, ...)
{
	long args[6];
	va_list list;

	va_start(list, number);
	for (int i = 0; i < 6; i++)
		args[i] = va_arg(list, long);
	va_end(list);
	return call(number, args);
}

int prctl(int option, long arg2, long arg3, long arg4, long arg5)
{
	return call(SYS_prctl, (long[]){ option, arg2, arg3, arg4, arg5, 0 });
}

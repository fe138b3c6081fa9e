// SPDX-License-Identifier: GPL-2.0-only
/*
 * Corner cases of a migration from node to node. The probe requests its own migrations to nodes 2
 * and 3.
 *
 *	probe-relay thread-exits|member-killed|member-stopped|temporary-mask [HOPS]
 */
#include "probe.h"
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>

struct shared {
	pthread_mutex_t mutex;
	atomic_bool locked;
};

static struct shared *shared;
static int gate[2];

static int read_number(const char *path)
{
	char text[16] = "";
	int fd = must(open(path, O_RDONLY));

	must(read(fd, text, sizeof(text) - 1));
	close(fd);
	return atoi(text);
}

/* Requests a migration, and returns the node on which the process runs when it has ended. */
static int go(int node)
{
	int fd = must(open("/proc/self/goto", O_WRONLY));

	expect(dprintf(fd, "%d", node) > 0, "goto: %s", strerror(errno));
	close(fd);
	while (read_number("/proc/self/goto"))
		usleep(1000);
	return read_number("/proc/self/where");
}

static void *hold_mutex(void *unused __attribute__((unused)))
{
	char byte;

	expect(!pthread_mutex_lock(&shared->mutex), "no lock");
	shared->locked = true;
	must(read(gate[0], &byte, 1));
	return NULL;
}

/* Starts the owner of the mutex, and returns when it blocks in read(). */
static pid_t start_owner(pthread_t *thread)
{
	pthread_mutexattr_t attributes;
	pid_t child = 0;

	shared = must(mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE,
			   MAP_SHARED | MAP_ANONYMOUS, -1, 0));
	pthread_mutexattr_init(&attributes);
	pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
	pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_mutex_init(&shared->mutex, &attributes);
	must(pipe(gate));
	if (thread) {
		expect(!pthread_create(thread, NULL, hold_mutex, NULL), "no thread");
	} else if (!(child = probe_helper())) {
		hold_mutex(NULL);
		_exit(0);
	}
	while (!shared->locked)
		usleep(1000);
	if (child)
		probe_await_call(child, SYS_read);
	return child;
}

static void owner_dies(bool is_thread)
{
	pthread_t thread;
	pid_t child = start_owner(is_thread ? &thread : NULL);
	int result;

	expect(go(2) == 2 && go(3) == 3, "no migration");
	if (is_thread) {
		must(write(gate[1], "x", 1));
		pthread_join(thread, NULL);
	} else {
		must(kill(child, SIGKILL));
		must(waitpid(child, NULL, 0));
	}
	result = pthread_mutex_trylock(&shared->mutex);
	expect(result == EOWNERDEAD, "the lock gives: %s", strerror(result));
}

static void member_stopped(void)
{
	pid_t child = start_owner(NULL);
	int unread;

	expect(go(2) == 2, "no migration");
	probe_await_call(child, SYS_read);
	must(kill(child, SIGSTOP));
	must(waitpid(child, NULL, WUNTRACED));
	must(write(gate[1], "x", 1));
	expect(go(3) != 3, "the family has migrated with a stopped member");
	must(ioctl(gate[0], FIONREAD, &unread));
	expect(unread == 1, "the stopped member has read from its pipe");
	must(kill(child, SIGCONT));
	probe_reap(child);
}

static atomic_ulong handled;

static void handle(int number __attribute__((unused)))
{
	handled++;
}

static void *wait_for_signals(void *unused __attribute__((unused)))
{
	int epoll = must(epoll_create1(0));
	struct epoll_event event;
	sigset_t none;

	sigemptyset(&none);
	for (;;) {
		unsigned long before = handled;

		expect(epoll_pwait(epoll, &event, 1, -1, &none) < 0 && errno == EINTR, "no EINTR");
		expect(handled != before, "EINTR without a handler");
	}
}

static void temporary_mask(int hops)
{
	pid_t parent = getpid();
	pthread_t thread;
	sigset_t usr1;

	sigemptyset(&usr1);
	sigaddset(&usr1, SIGUSR1);
	must(sigprocmask(SIG_BLOCK, &usr1, NULL));
	signal(SIGUSR1, handle);
	if (!probe_helper())
		for (;; usleep(500))
			kill(parent, SIGUSR1);
	expect(!pthread_create(&thread, NULL, wait_for_signals, NULL), "no thread");
	for (int hop = 0; hop < hops; hop++) {
		expect(go(2 + hop % 2) == 2 + hop % 2, "no migration in hop %d", hop);
		for (unsigned long before = handled; handled == before;)
			usleep(1000);
	}
}

int main(int argc, char **argv)
{
	const char *name = argc > 1 ? argv[1] : "";

	if (!strcmp(name, "thread-exits") || !strcmp(name, "member-killed"))
		owner_dies(name[0] == 't');
	else if (!strcmp(name, "member-stopped"))
		member_stopped();
	else if (!strcmp(name, "temporary-mask"))
		temporary_mask(argc > 2 ? atoi(argv[2]) : 24);
	else
		probe_fail("no such case: %s", name);
	return 0;
}

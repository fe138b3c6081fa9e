/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Common code of the integrity_*.c probes:
 *
 *	probe-integrity_x NODE CASE [ARGUMENT...]
 *
 * A case migrates itself to NODE, checks that it runs there at the critical moment, and compares
 * its results with those of stock Linux. With NODE 0 nothing migrates, which tests the case itself.
 */
#ifndef INTEGRITY_H
#define INTEGRITY_H

#include "probe.h"
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/stat.h>

#define PAGE 4096L
#define READ_WRITE (PROT_READ | PROT_WRITE)
#define ANONYMOUS (MAP_PRIVATE | MAP_ANONYMOUS)
#define ARRAY_SIZE(array) (sizeof(array) / sizeof(*(array)))

/* A wait that lasts longer is reported as a hang. */
#define TIMEOUT_MS 120000

/* A user and group that own no file and no other process. */
#define UNPRIVILEGED_ID 54321

/* The wait status of a process that called exit(). That of a killed one is the signal's number. */
#define EXITED(code) W_EXITCODE(code, 0)

static int target_node;
static char **case_arguments;

/* Polls until a condition holds. */
#define await(condition)								\
	do {										\
		int64_t end = probe_now(CLOCK_MONOTONIC) + TIMEOUT_MS * MILLISECOND;	\
											\
		for (bool late = false; !(condition); usleep(2000)) {			\
			if (late)							\
				probe_fail("%s: timed out: %s", __func__, #condition);	\
			late = probe_now(CLOCK_MONOTONIC) > end;			\
		}									\
	} while (0)

#define expect_equal(value, wanted)							\
	do {										\
		long is = (value), right = (wanted);					\
											\
		if (is != right)							\
			probe_fail("%s:%d: %s is %ld, expected %ld",			\
				   __func__, __LINE__, #value, is, right);		\
	} while (0)

static inline const char *next_argument(void)
{
	expect(*case_arguments, "an argument is missing");
	return *case_arguments++;
}

/* Consumes an argument, and returns the entry of @table that has this name. */
#define choose(table)									\
	({										\
		const char *name = next_argument();					\
		size_t at = 0;								\
											\
		while (strcmp(table[at].name, name))					\
			expect(++at < ARRAY_SIZE(table), "unknown name %s", name);	\
		&table[at];								\
	})

/* Returns the text of a task's file in /proc, valid until the calling thread's next call. */
static inline const char *proc_text(pid_t task, const char *name)
{
	static __thread char text[1024];
	int fd;

	snprintf(text, sizeof(text), "/proc/%d/%s", task, name);
	fd = must(open(text, O_RDONLY | O_CLOEXEC));
	text[must(read(fd, text, sizeof(text) - 1))] = 0;
	must(close(fd));
	return text;
}

static inline int node_of(pid_t pid)
{
	return target_node ? atoi(proc_text(pid, "where")) : 0;
}

#define expect_on(pid, node)								\
	expect(node_of(pid) == (node), "%s:%d: wrong node; last migration:\n%s",	\
	       __func__, __LINE__, proc_text(pid, "migration"))
#define expect_away() expect_on(getpid(), target_node)

static inline void touch(const volatile char *memory)
{
	if (memory)
		(void)*memory;
}

/*
 * Requests a migration with a single write, and waits for its success or failure. Keeps reading
 * @shared, if not NULL, because shared memory migrates only while it is in use.
 */
static inline void request_migration(int node, const void *shared)
{
	int fd;

	touch(shared);
	if (!target_node)
		return;
	fd = must(open("/proc/self/goto", O_WRONLY | O_CLOEXEC));
	expect((node ? dprintf(fd, "%d", node) : dprintf(fd, "home")) > 0, "%s", strerror(errno));
	must(close(fd));
	await((touch(shared), !strcmp(proc_text(getpid(), "goto"), "0\n")));
}

static inline void go_away_with(const void *shared)
{
	touch(shared);
	if (node_of(getpid()) != target_node)
		request_migration(target_node, shared);
	expect_away();
}

static inline void go_away(void)
{
	go_away_with(NULL);
}

static inline void go_home(void)
{
	request_migration(0, NULL);
	expect_on(getpid(), 0);
}

/* Tells whether a thread, or its deputy, sleeps in system call @nr. */
static inline bool is_in_call(pid_t tid, long nr)
{
	long found;

	return tid && sscanf(proc_text(tid, "syscall"), "%ld", &found) == 1 && found == nr;
}

static inline pthread_t start_thread(void *(*run)(void *), void *argument)
{
	pthread_attr_t attributes;
	pthread_t thread;

	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, 32 * PAGE);
	expect_equal(pthread_create(&thread, &attributes, run, argument), 0);
	pthread_attr_destroy(&attributes);
	return thread;
}

static inline void join_thread(pthread_t thread)
{
	expect_equal(pthread_join(thread, NULL), 0);
}

/* Waits on a futex for ever. */
static inline void *idle_thread(void *unused)
{
	pthread_barrier_t never;

	pthread_barrier_init(&never, NULL, 2);
	pthread_barrier_wait(&never);
	return unused;
}

static inline void start_idle_threads(int count)
{
	while (count--)
		start_thread(idle_thread, NULL);
}

/* Returns a system call's result, or the negated error number. */
static inline long or_errno(long result)
{
	return result == -1 ? -errno : result;
}

/* A system call that a thread of its own makes. */
struct call {
	long nr, args[6];
	long result;
	atomic_int tid;
	atomic_bool done;
	pthread_barrier_t finish;
	pthread_t thread;
};

#define CALL(number, ...) ((struct call){ .nr = number, .args = { __VA_ARGS__ } })

static inline void *call_thread(void *argument)
{
	struct call *call = argument;
	long *arg = call->args;

	call->tid = gettid();
	call->result = or_errno(syscall(call->nr, arg[0], arg[1], arg[2], arg[3], arg[4], arg[5]));
	call->done = true;
	/* Keep the thread's files in /proc, and any lock that the call took. */
	pthread_barrier_wait(&call->finish);
	return NULL;
}

static inline void start_call(struct call *call)
{
	pthread_barrier_init(&call->finish, NULL, 2);
	call->thread = start_thread(call_thread, call);
}

/* Waits for the call to return, ends its thread, and returns the result. */
static inline long finish_call(struct call *call)
{
	await(call->done);
	pthread_barrier_wait(&call->finish);
	join_thread(call->thread);
	return call->result;
}

static inline int wait_status(pid_t child)
{
	int status;

	must(waitpid(child, &status, 0));
	return status;
}

static inline void send_byte(int fd)
{
	must(write(fd, "x", 1));
}

static inline void receive_byte(int fd)
{
	char byte;

	expect_equal(read(fd, &byte, 1), 1);
}

static inline void drop_privileges(void)
{
	if (getuid())
		return;
	must(syscall(SYS_setgroups, 0, NULL));
	must(setgid(UNPRIVILEGED_ID));
	must(setuid(UNPRIVILEGED_ID));
	/* Otherwise /proc/self/goto would still belong to root. */
	must(prctl(PR_SET_DUMPABLE, 1));
}

struct named {
	const char *name;
	void (*run)(void);
};

#define NAMED(function) { #function, function }

#define CASES(...)									\
	int main(int argc, char **argv)							\
	{										\
		static const struct named cases[] = { __VA_ARGS__ };			\
											\
		expect(argc > 2, "usage: NODE CASE [ARGUMENT...]");			\
		setvbuf(stdout, NULL, _IOLBF, 0);					\
		target_node = atoi(argv[1]);						\
		case_arguments = argv + 2;						\
		choose(cases)->run();							\
		return probe_done();							\
	}

#endif

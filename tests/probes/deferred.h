/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * Common code of the probes for local descriptors and the journal:
 *
 *	probe-x NODE CASE DIRECTORY MODE [ARGUMENT...]
 *
 * The probe is the guest, and its child is an agent that stays at home. DIRECTORY is an empty
 * directory that every user can search. MODE is the cache mode of the guest's node; round trips are
 * limited only if it is "on". The probes need root.
 */
#ifndef DEFERRED_H
#define DEFERRED_H

#include "integrity.h"
#include <sys/mount.h>
#include <sys/resource.h>

/* The size of an ordinary test file, and of one read from it. */
#define FILE_SIZE (3 * PAGE + 100)
#define CHUNK 10

/* A slow host adds round trips, because cached answers expire 100 ms after the latest one. */
#define ATTEMPTS 50

/* The round trips of at_home(), or of ask_home() and compute(). */
#define AGENT_TRIPS 2

static pid_t guest;
static bool limits_trips;
static int migrations, requests[2], results[2];
static volatile sig_atomic_t is_told;

/* Returns the number that follows @label in @text. */
static inline long number_after(const char *text, const char *label, int base)
{
	const char *found = strstr(text, label);

	expect(found, "no %s in:\n%s", label, text);
	return strtoul(found + strlen(label), NULL, base);
}

/* Returns the start of a file, valid until the next call. Makes three system calls. */
static inline const char *text_of(const char *path)
{
	static char text[PAGE];
	int fd = must(open(path, O_RDONLY));

	text[must(read(fd, text, sizeof(text) - 1))] = 0;
	must(close(fd));
	return text;
}

/* Returns the calls forwarded since the previous call of this function, without its own. */
static inline long trips(void)
{
	static long previous;
	long before = previous;

	if (!target_node)
		return 0;
	previous = number_after(text_of("/proc/self/why"), "calls_forwarded:", 10);
	return previous - before - 3;
}

static inline bool needs_attempt(int attempt, long allowed, const char *function, int line)
{
	long used = trips();

	/* In the verify mode, the first attempt fills the cache. */
	if (!limits_trips)
		return attempt < 2;
	if (attempt && used <= allowed)
		return false;
	if (attempt == ATTEMPTS)
		probe_fail("%s:%d: %ld round trips, expected at most %ld",
			   function, line, used, allowed);
	return true;
}

/* Repeats the following statement until it forwards at most @allowed calls. Does not nest. */
#define with_trips(allowed) \
	for (int attempt = 0; needs_attempt(attempt, allowed, __func__, __LINE__); attempt++)

/* The agent. */

struct request {
	long (*run)(long argument);
	long argument;
	bool signals;
};

/* A guest that only computes would not notice that its agent has failed. */
static inline void end_guest(void)
{
	kill(guest, SIGKILL);
}

static inline void serve_requests(void)
{
	struct request request;
	long result;

	atexit(end_guest);
	must(close(requests[1]));
	while (must(read(requests[0], &request, sizeof(request)))) {
		result = request.run(request.argument);
		must(write(results[1], &result, sizeof(result)));
		if (request.signals)
			must(kill(guest, SIGUSR1));
	}
	_exit(0);
}

static inline long receive_result(void)
{
	long result;

	expect_equal(read(results[0], &result, sizeof(result)), sizeof(result));
	return result;
}

/* Runs a function in the agent. The guest learns of its end through a pipe. */
static inline long at_home(long (*run)(long), long argument)
{
	must(write(requests[1], &(struct request){ run, argument, false }, sizeof(struct request)));
	return receive_result();
}

/* Starts a function in the agent. compute() must follow. */
static inline void ask_home(long (*run)(long), long argument)
{
	is_told = false;
	must(write(requests[1], &(struct request){ run, argument, true }, sizeof(struct request)));
}

/* Makes no system call until the function of ask_home() has ended, and returns its result. */
static inline long compute(void)
{
	while (!is_told)
		;
	return receive_result();
}

static inline void on_told(__attribute__((unused)) int number)
{
	is_told = true;
}

/* For the agent: tells whether home knows a descriptor of the guest. */
static inline bool has_descriptor(int fd)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/fd/%d", guest, fd);
	return !faccessat(AT_FDCWD, path, F_OK, AT_SYMLINK_NOFOLLOW);
}

/*
 * For the agent: lets the guest make its next calls, and tells whether its open() of @fd is still
 * unknown at home. Nothing can announce that state, so the caller retries if the delay missed it.
 */
static inline bool is_open_pending(int fd)
{
	usleep(50000);
	return !has_descriptor(fd);
}

/* Consumes DIRECTORY and MODE, and starts the agent. */
static inline void begin(void)
{
	umask(022);
	must(chdir(next_argument()));
	limits_trips = !strcmp(next_argument(), "on") && target_node;
	guest = getpid();
	must(pipe2(requests, O_CLOEXEC));
	must(pipe2(results, O_CLOEXEC));
	if (!probe_helper())
		serve_requests();
	signal(SIGUSR1, on_told);
}

static inline int count_migrations(void)
{
	return target_node ? atoi(proc_text(getpid(), "nmigs")) : 0;
}

static inline void leave(void)
{
	go_away();
	migrations = count_migrations();
}

static inline void expect_stayed(void)
{
	expect_away();
	expect_equal(count_migrations(), migrations);
}

/* Files. */

/* Moves the atime into the future. A file whose atime a read would update is not read locally. */
static inline void settle(const char *path)
{
	struct timespec times[] = { { time(NULL) + 1000000, 0 }, { 0, UTIME_OMIT } };

	must(utimensat(AT_FDCWD, path, times, 0));
}

/* Creates a file that holds the pattern @seed. */
static inline void create_with(const char *path, size_t size, int seed)
{
	int fd = must(open(path, O_WRONLY | O_CREAT | O_EXCL, 0644));
	unsigned char block[PAGE];

	for (size_t at = 0; at < size; at += PAGE) {
		for (size_t i = 0; i < PAGE; i++)
			block[i] = probe_pattern(seed, at + i);
		must(write(fd, block, size - at < PAGE ? size - at : PAGE));
	}
	must(close(fd));
	settle(path);
}

static inline void create(const char *path)
{
	create_with(path, FILE_SIZE, 0);
}

/* Tells whether @data is the part of a file from create() that starts at @offset. */
static inline bool is_content(const void *data, size_t offset, size_t length)
{
	for (size_t i = 0; i < length; i++)
		if (((const unsigned char *)data)[i] != (unsigned char)probe_pattern(0, offset + i))
			return false;
	return true;
}

/* Reads one chunk, which must be the one with this number. */
#define expect_chunk(fd, number)							\
	do {										\
		char chunk[CHUNK];							\
											\
		expect_equal(or_errno(read(fd, chunk, CHUNK)), CHUNK);			\
		expect_equal(is_content(chunk, (number) * CHUNK, CHUNK), true);		\
	} while (0)

/* Opens a file and reads its first chunk. */
static inline int open_and_read(const char *path)
{
	int fd = must(open(path, O_RDONLY));

	expect_chunk(fd, 0);
	return fd;
}

/* Uses a file until that needs no round trip. The next use then leaves entries in the journal. */
#define warm(path)						\
	do {							\
		must(close(open_and_read(path)));		\
		with_trips(0)					\
			must(close(open_and_read(path)));	\
	} while (0)

/* Continues a hash. */
static inline uint64_t mix(uint64_t hash, const void *data, long length)
{
	for (long i = 0; i < length; i++)
		hash = hash * 1000003 + ((const unsigned char *)data)[i];
	return hash;
}

static inline int lowest_free_descriptor(void)
{
	int fd = must(dup(STDERR_FILENO));

	must(close(fd));
	return fd;
}

#endif

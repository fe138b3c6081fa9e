// SPDX-License-Identifier: GPL-2.0-only
/*
 * Seeded file exerciser. One instance per node works in a common directory.
 *
 *   exerciser init DIR SEED
 *   exerciser run  DIR SEED NODE POLICY LOG
 *   exerciser dump DIR SEED
 *
 * "run" forks one worker per workload. The workers verify what they read, and record acknowledged
 * steps in LOG. fixtures/file_exerciser.py compares the logs with the output of "dump".
 *
 * Commands on stdin, each answered with a line that starts with "=":
 *
 *   progress N   wait until every worker has completed N more rounds
 *   kill N       send SIGKILL to N random workers, and restart them
 *   errors       print the number of tolerated errors
 *   stop         let the workers finish their rounds
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#define NODES		3
#define MAX_SIZE	(256 << 10)
#define SLOTS		32	/* per node */
#define SLOT_STRIDE	512
#define MAX_BATCH	8	/* steps per round; less than SLOTS */
#define MAX_WORDS	4096	/* of a renamed file */

/* Which errors are tolerated, and what acknowledges a write. */
static enum {
	STRICT,		/* no errors; write() itself */
	SPACE,		/* ENOSPC; close() or fsync() */
	OUTAGE,		/* EIO and ESTALE; close() or fsync() */
	CRASH,		/* EIO and ESTALE; only fsync() */
	POLICIES
} policy;
static const char *const policy_names[] = { "strict", "space", "outage", "crash" };

static enum { TURNS, STORES, APPENDS, RENAMES, WORKLOADS } workload;
static const char *const workload_names[] = { "turns", "stores", "appends", "renames" };

/* Shared with the supervisor, so that it survives a killed worker. */
static volatile struct worker {
	long issued, acked, rounds, errors;
	pid_t pid;
	bool stop;
} *workers, *self;

static uint64_t seed, rng;
static int node, log_fd, data_fd = -1, lock_fd = -1;
static unsigned char *mapping;
static char temporary[32];
static sigjmp_buf round_failed;

#define corrupt(format, ...) errx(1, "%s: " format, workload_names[workload], __VA_ARGS__)
#define TRY(call) checked((call), #call)

/* SplitMix64 */
static long draw(uint64_t *state, long limit)
{
	uint64_t z = *state += 0x9e3779b97f4a7c15;

	z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
	z = (z ^ z >> 27) * 0x94d049bb133111eb;
	return (z ^ z >> 31) % limit;
}

static bool one_in(int n)
{
	return !draw(&rng, n);
}

/* A tolerated error abandons the round. Any other error ends the run. */
static long checked(long result, const char *call)
{
	if (result != -1)
		return result;
	if (policy == SPACE ? errno == ENOSPC :
	    policy != STRICT && (errno == EIO || errno == ESTALE))
		siglongjmp(round_failed, 1);
	err(1, "%s: %s", workload_names[workload], call);
}

static void on_signal(int sig)
{
	if (sig != SIGBUS)
		return;
	errno = policy == SPACE ? ENOSPC : EIO;
	checked(-1, "SIGBUS");
}

static void ensure_open(int *fd, const char *name, int flags)
{
	if (*fd < 0)
		*fd = TRY(open(name, flags, 0644));
}

static unsigned char *mapped(void)
{
	if (!mapping)
		mapping = (void *)TRY((long)mmap(NULL, MAX_SIZE, PROT_READ | PROT_WRITE,
						 MAP_SHARED, data_fd, 0));
	return mapping;
}

static int release(int *fd)
{
	int old = *fd;

	if (fd == &data_fd && mapping) {
		munmap(mapping, MAX_SIZE);
		mapping = NULL;
	}
	*fd = -1;
	return old < 0 ? 0 : close(old);
}

/* Make earlier writes as durable as the policy requires, and sometimes more. */
static void commit(int *fd)
{
	if (policy == STRICT && !one_in(4))
		return;
	if (policy == CRASH || one_in(2))
		TRY(fsync(*fd));
	else
		TRY(release(fd));
}

static void acknowledge(long first, long last)
{
	self->acked = last;
	if (dprintf(log_fd, "%s %ld %ld\n", workload_names[workload], first, last) < 0)
		err(1, "log");
}

static void write_at(int fd, const void *data, long len, long offset)
{
	for (long done = 0; done < len;)
		done += TRY(pwrite(fd, data + done, len - done, offset + done));
}

static long read_at(int fd, void *data, long len, long offset)
{
	long done = 0, part = 1;

	for (; part && done < len; done += part)
		part = TRY(pread(fd, data + done, len - done, offset + done));
	return done;
}

static long read_word(int fd, long offset)
{
	long word;

	if (read_at(fd, &word, sizeof(word), offset) != sizeof(word))
		corrupt("the file ends before offset %ld", offset);
	return word;
}

/*
 * Turns: under a lock, the nodes apply one seeded sequence of changes to the file "data". The file
 * "turn" counts the completed changes, so every node can compute the content. The next change may
 * be partly present, if its worker failed or was killed. It is then repeated.
 */
struct change {
	enum { WRITE, STORE, APPEND, TRUNCATE, PUNCH, KINDS } kind;
	long offset, len;
};

static struct model {
	long turn, size;
	struct change last;
	unsigned char bytes[MAX_SIZE];
} before, after;

static void advance(struct model *model)
{
	uint64_t state = (seed << 32) + model->turn++;
	struct change c;

	c.kind = draw(&state, KINDS);
	c.offset = draw(&state, MAX_SIZE);
	c.len = 1 + draw(&state, draw(&state, 4) ? 3000 : 60000);
	if (c.kind == STORE && model->size)
		c.offset %= model->size;
	if (c.kind == APPEND)
		c.offset = model->size;
	c.len = MIN(c.len, (c.kind == STORE ? model->size : MAX_SIZE) - c.offset);
	if (c.len <= 0)
		c.kind = TRUNCATE;

	if (c.kind == TRUNCATE) {
		model->size = draw(&state, 4) ? c.offset : 0;
		memset(model->bytes + model->size, 0, MAX_SIZE - model->size);
	} else if (c.kind == PUNCH) {
		memset(model->bytes + c.offset, 0, c.len);
	} else {
		for (long i = 0; i < c.len; i++)
			model->bytes[c.offset + i] = draw(&state, 256);
		model->size = MAX(model->size, c.offset + c.len);
	}
	model->last = c;
}

static void mismatch(long turn, const char *what, long value)
{
	/* If the lock was lost with the session, this reports it. */
	TRY(fsync(data_fd));
	corrupt("turn %ld: wrong %s %ld (model: size %ld, last change %d at %ld + %ld)", turn, what,
		value, before.size, before.last.kind, before.last.offset, before.last.len);
}

/* Compare "data", or a random part of it, with the model. Returns the file's size. */
static long verify_turn(bool whole)
{
	static unsigned char bytes[MAX_SIZE];
	long turn = read_word(lock_fd, 0), start, len;
	struct stat st;

	if (turn < before.turn || turn > 1 << 24)
		mismatch(turn, "count after turn", before.turn);
	while (before.turn < turn)
		advance(&before);
	while (after.turn <= turn)
		advance(&after);

	TRY(fstat(data_fd, &st));
	if (st.st_size < MIN(before.size, after.size) || st.st_size > MAX(before.size, after.size))
		mismatch(turn, "size", st.st_size);
	start = whole ? 0 : draw(&rng, st.st_size + 1);
	len = MIN(st.st_size - start, whole ? MAX_SIZE : 10000);
	if (one_in(2))
		memcpy(bytes + start, mapped() + start, len);
	else if (read_at(data_fd, bytes + start, len, start) != len)
		mismatch(turn, "length of the read at", start);
	for (long i = start; i < start + len; i++)
		if (bytes[i] != before.bytes[i] && bytes[i] != after.bytes[i])
			mismatch(turn, "byte at", i);
	return st.st_size;
}

static int set_lock(bool locked)
{
	struct flock range = { .l_type = locked ? F_WRLCK : F_UNLCK };

	if (seed & 1)
		return TEMP_FAILURE_RETRY(flock(lock_fd, locked ? LOCK_EX : LOCK_UN));
	return TEMP_FAILURE_RETRY(fcntl(lock_fd, F_SETLKW, &range));
}

static void turn_round(void)
{
	struct change c;
	long size;

	ensure_open(&data_fd, "data", O_RDWR);
	ensure_open(&lock_fd, "turn", O_RDWR);
	TRY(set_lock(true));
	size = verify_turn(one_in(2));
	c = after.last;
	if (c.kind == TRUNCATE) {
		TRY(ftruncate(data_fd, after.size));
	} else if (c.kind == PUNCH) {
		TRY(fallocate(data_fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
			      c.offset, c.len));
	} else if (c.kind == STORE) {
		memcpy(mapped() + c.offset, after.bytes + c.offset, c.len);
	} else {
		bool append = c.kind == APPEND && size == c.offset;

		/* On Linux, O_APPEND overrides the offset of pwrite(). */
		TRY(fcntl(data_fd, F_SETFL, append ? O_APPEND : 0));
		write_at(data_fd, after.bytes + c.offset, c.len, append ? 0 : c.offset);
	}
	commit(&data_fd);
	write_at(lock_fd, &after.turn, sizeof(after.turn), 0);
	commit(&lock_fd);
	acknowledge(after.turn, after.turn);
	if (lock_fd >= 0)
		TRY(set_lock(false));
}

/* Stores: without locks, each node writes step numbers to its own words of common pages. */
static long slot_offset(int owner, long step)
{
	return step % SLOTS * SLOT_STRIDE + owner * sizeof(long);
}

static void store_round(void)
{
	long first = self->acked + 1, last = first + draw(&rng, MAX_BATCH);

	ensure_open(&data_fd, "slots", O_RDWR);
	for (long step = first; step <= last; step++) {
		long at = slot_offset(node, step);
		long old = one_in(2) ? *(volatile long *)(mapped() + at) : read_word(data_fd, at);

		if (old != step && old != MAX(step - SLOTS, 0))
			corrupt("step %ld found %ld at offset %ld", step, old, at);
		if (one_in(2))
			*(volatile long *)(mapped() + at) = step;
		else
			write_at(data_fd, &step, sizeof(step), at);
	}
	commit(&data_fd);
	acknowledge(first, last);
}

/* Appends: without locks, all nodes append records to one file. No record is issued twice. */
static void append_round(void)
{
	long first = self->issued + 1;

	ensure_open(&data_fd, "records", O_WRONLY | O_APPEND);
	for (long left = draw(&rng, MAX_BATCH); left >= 0; left--) {
		long record[] = { node, ++self->issued };

		if (TRY(write(data_fd, record, sizeof(record))) != sizeof(record))
			corrupt("short write of record %ld", record[1]);
	}
	commit(&data_fd);
	acknowledge(first, self->issued);
}

/* Renames: each node replaces its file with new versions. Readers must find a complete one. */
static long fill_version(long *words, long version)
{
	uint64_t state = seed + version;
	long count = 1 + draw(&state, MAX_WORDS);

	for (long i = 0; i < count; i++)
		words[i] = version + i;
	return count * sizeof(long);
}

static const char *version_name(int owner)
{
	static char name[32];

	sprintf(name, "version-%d", owner);
	return name;
}

static long read_version(int owner)
{
	static long found[MAX_WORDS + 1], expected[MAX_WORDS];
	long len;

	ensure_open(&data_fd, version_name(owner), O_RDONLY);
	len = read_at(data_fd, found, sizeof(found), 0);
	TRY(release(&data_fd));
	if (len != fill_version(expected, found[0]) || memcmp(found, expected, len))
		corrupt("%s is damaged (%ld bytes)", version_name(owner), len);
	return found[0];
}

static void write_version(int owner, long version)
{
	static long words[MAX_WORDS];

	sprintf(temporary, "new-%d-%ld", owner, version);
	ensure_open(&data_fd, temporary, O_WRONLY | O_CREAT | O_EXCL);
	write_at(data_fd, words, fill_version(words, version), 0);
	commit(&data_fd);
	TRY(rename(temporary, version_name(owner)));
	TRY(release(&data_fd));
	if (policy == CRASH) {
		ensure_open(&data_fd, ".", O_RDONLY);
		TRY(fsync(data_fd));
		TRY(release(&data_fd));
	}
}

static void rename_round(void)
{
	int owner = 1 + draw(&rng, NODES);
	long version = read_version(owner);

	if (owner == node && version < self->acked)
		corrupt("found version %ld after %ld", version, self->acked);
	write_version(node, ++self->issued);
	acknowledge(self->issued, self->issued);
}

static void work(void)
{
	static void (*const rounds[])(void) = {
		turn_round, store_round, append_round, rename_round
	};
	/* No SA_RESTART: only the wait for a lock may fail with EINTR. */
	struct sigaction action = { .sa_handler = on_signal };
	struct itimerval timer = { { 0, 100000 }, { 0, 100000 } };

	sigaction(SIGBUS, &action, NULL);
	sigaction(SIGALRM, &action, NULL);
	setitimer(ITIMER_REAL, &timer, NULL);
	if (sigsetjmp(round_failed, 1)) {
		self->errors++;
		release(&data_fd);
		release(&lock_fd);
		if (workload == RENAMES)
			unlink(temporary);
	}
	while (!self->stop) {
		/* Vary the interleaving, and keep the server from starving the clients. */
		usleep(draw(&rng, 50000));
		rounds[workload]();
		self->rounds++;
	}
	TRY(release(&data_fd));
	TRY(release(&lock_fd));
	_exit(0);
}

static void spawn(int index)
{
	uint64_t child_rng = draw(&rng, INT64_MAX);
	pid_t pid = TRY(fork());

	if (!pid) {
		rng = child_rng;
		workload = index;
		self = &workers[index];
		work();
	}
	workers[index].pid = pid;
}

static void reap(int index, int expected)
{
	int status;

	TRY(waitpid(workers[index].pid, &status, 0));
	if (status != expected)
		errx(1, "%s: wait status %#x", workload_names[index], status);
}

static void await_progress(long rounds)
{
	long goal[WORKLOADS];
	int status;

	for (int i = 0; i < WORKLOADS; i++)
		goal[i] = workers[i].rounds + rounds;
	for (int i = 0; i < WORKLOADS; i++) {
		for (int polls = 1; workers[i].rounds < goal[i]; polls++) {
			if (waitpid(-1, &status, WNOHANG))
				errx(1, "a worker ended with wait status %#x", status);
			if (polls % 600 == 0)
				warnx("waiting for %s: pid %d, %ld rounds, %ld errors",
				      workload_names[i], workers[i].pid, workers[i].rounds,
				      workers[i].errors);
			usleep(50000);
		}
	}
}

static void supervise(void)
{
	char line[64];

	workers = (void *)TRY((long)mmap(NULL, WORKLOADS * sizeof(*workers), PROT_READ | PROT_WRITE,
					 MAP_SHARED | MAP_ANONYMOUS, -1, 0));
	rng = seed * NODES + node;
	for (int i = 0; i < WORKLOADS; i++)
		spawn(i);
	while (fgets(line, sizeof(line), stdin) && strcmp(line, "stop\n")) {
		long count, result = 0;

		if (sscanf(line, "progress %ld", &count) == 1) {
			await_progress(count);
		} else if (sscanf(line, "kill %ld", &count) == 1) {
			while (count--) {
				int victim = draw(&rng, WORKLOADS);

				usleep(draw(&rng, 100000));
				kill(workers[victim].pid, SIGKILL);
				reap(victim, SIGKILL);
				spawn(victim);
			}
		} else if (!strcmp(line, "errors\n")) {
			for (int i = 0; i < WORKLOADS; i++)
				result += workers[i].errors;
		} else {
			errx(2, "unknown command: %s", line);
		}
		dprintf(STDOUT_FILENO, "=%ld\n", result);
	}
	for (int i = 0; i < WORKLOADS; i++)
		workers[i].stop = true;
	for (int i = 0; i < WORKLOADS; i++)
		reap(i, 0);
	puts("=0");
}

static void create(const char *name, long size)
{
	ensure_open(&data_fd, name, O_WRONLY | O_CREAT | O_EXCL);
	TRY(ftruncate(data_fd, size));
	TRY(release(&data_fd));
}

static void init(void)
{
	create("data", 0);
	create("turn", sizeof(long));
	create("slots", SLOTS * SLOT_STRIDE);
	create("records", 0);
	for (int owner = 1; owner <= NODES; owner++)
		write_version(owner, 0);
	ensure_open(&data_fd, ".", O_RDONLY);
	TRY(syncfs(data_fd));
}

/* Print the files as lines of workload, node and value. */
static void dump(void)
{
	long record[2];
	FILE *records;

	ensure_open(&data_fd, "data", O_RDWR);
	ensure_open(&lock_fd, "turn", O_RDONLY);
	verify_turn(true);
	TRY(release(&data_fd));
	printf("turns 0 %ld\n", before.turn);
	for (int owner = 1; owner <= NODES; owner++) {
		workload = RENAMES;
		printf("renames %d %ld\n", owner, read_version(owner));
		workload = STORES;
		ensure_open(&data_fd, "slots", O_RDONLY);
		for (int slot = 0; slot < SLOTS; slot++)
			printf("stores %d %ld\n", owner,
			       read_word(data_fd, slot_offset(owner, slot)));
		TRY(release(&data_fd));
	}
	records = fopen("records", "r");
	while (records && fread(record, sizeof(record), 1, records))
		printf("appends %ld %ld\n", record[0], record[1]);
	if (!records || ferror(records))
		err(1, "records");
}

int main(int argc, char **argv)
{
	if (argc < 4)
		errx(2, "usage: init|run|dump DIR SEED [NODE POLICY LOG]");
	seed = strtoull(argv[3], NULL, 0);
	if (!strcmp(argv[1], "init"))
		TRY(mkdir(argv[2], 0755));
	TRY(chdir(argv[2]));
	if (!strcmp(argv[1], "init")) {
		init();
	} else if (!strcmp(argv[1], "dump")) {
		dump();
	} else if (!strcmp(argv[1], "run") && argc == 7) {
		node = atoi(argv[4]);
		log_fd = TRY(open(argv[6], O_WRONLY | O_CREAT | O_TRUNC | O_APPEND, 0644));
		while (strcmp(argv[5], policy_names[policy]))
			if (++policy == POLICIES)
				errx(2, "unknown policy: %s", argv[5]);
		supervise();
	} else {
		errx(2, "invalid arguments");
	}
	return 0;
}

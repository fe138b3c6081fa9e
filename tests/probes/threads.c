// SPDX-License-Identifier: GPL-2.0-only
/* The threads of a guest read files on its node. See deferred.h for the usage. */
#include "deferred.h"
#include <semaphore.h>
#include <sys/sendfile.h>
#include <sys/uio.h>

#define THREADS 4
#define READS 200
#define RECORDS 600
#define GENERATIONS 12
/* The reads after which a thread holds a descriptor, if the kernel is willing. */
#define HELD 8

static int shared_fd;

static void run_threads(void *(*run)(void *), void (*meanwhile)(void))
{
	pthread_t threads[THREADS];

	for (long i = 0; i < THREADS; i++)
		threads[i] = start_thread(run, (void *)i);
	if (meanwhile)
		meanwhile();
	for (int i = 0; i < THREADS; i++)
		join_thread(threads[i]);
}

/* Counts. */

static void *use_files(void *unused)
{
	struct stat status;
	int fd;

	with_trips(READS / 20) {
		fd = open_and_read("file");
		for (int i = 1; i < READS; i++) {
			expect_chunk(fd, i);
			expect_equal(lseek(fd, 0, SEEK_CUR), (i + 1) * CHUNK);
			must(fstat(fd, &status));
			expect_equal(status.st_size, FILE_SIZE);
		}
		must(close(fd));
	}
	return unused;
}

static void one_reader(void)
{
	begin();
	create("file");
	leave();
	join_thread(start_thread(use_files, NULL));
	start_idle_threads(1);
	use_files(NULL);
	expect_stayed();
}

static pthread_barrier_t together;

/* The barrier makes the threads alternate, even on one processor. */
static void *read_anywhere(void *number)
{
	char chunk[CHUNK];

	for (int i = 0; i < READS; i++) {
		long offset = probe_pattern((long)number, i) % (FILE_SIZE - CHUNK);

		if (i % 4 == 0)
			pthread_barrier_wait(&together);
		expect_equal(pread(shared_fd, chunk, CHUNK, offset), CHUNK);
		expect(is_content(chunk, offset, CHUNK), "other data at %ld", offset);
	}
	return NULL;
}

static void four_readers(void)
{
	begin();
	create("file");
	leave();
	shared_fd = must(open("file", O_RDONLY));
	pthread_barrier_init(&together, NULL, THREADS);
	/* This includes the calls that start and end the threads. */
	with_trips(THREADS * READS / 8)
		run_threads(read_anywhere, NULL);
	expect_chunk(shared_fd, 0);
	expect_stayed();
}

/* Races. */

static atomic_int times_read[RECORDS], records_read;

/* Creates a file of @count numbers, from @first on. */
static void create_records(const char *path, int first, int count)
{
	static int numbers[RECORDS];
	int fd = must(open(path, O_WRONLY | O_CREAT | O_EXCL, 0644));

	for (int i = 0; i < count; i++)
		numbers[i] = first + i;
	expect_equal(write(fd, numbers, count * sizeof(int)), count * sizeof(int));
	must(close(fd));
	settle(path);
}

/* The pauses let one thread read alone for a while, and the others take the position from it. */
static void *read_records(void *number)
{
	int record, previous = -1;
	long length;

	for (int i = 0; (length = must(read(shared_fd, &record, sizeof(record)))); i++) {
		uint64_t choice = probe_pattern(probe_round * THREADS + (long)number, i);

		expect_equal(length, sizeof(record));
		expect(record > previous && record < RECORDS, "%d after %d", record, previous);
		times_read[previous = record]++;
		records_read++;
		if (choice % 32 == 0)
			usleep(choice / 32 % 20000);
		else if (choice % 32 == 1)
			expect(lseek(shared_fd, 0, SEEK_CUR) > record * (long)sizeof(record),
			       "the position is before record %d", record);
	}
	return NULL;
}

static void migrate_twice(void)
{
	await(records_read > RECORDS / 4);
	go_home();
	leave();
}

/* shared_position ROUNDS: every second round has migrations. */
static void shared_position(void)
{
	unsigned long rounds;

	begin();
	rounds = atol(next_argument());
	create_records("records", 0, RECORDS);
	leave();
	for (probe_round = 0; probe_round < rounds; probe_round++) {
		shared_fd = must(open("records", O_RDONLY));
		records_read = 0;
		run_threads(read_records, probe_round & 1 ? migrate_twice : NULL);
		for (int i = 0; i < RECORDS; i++)
			expect(atomic_exchange(&times_read[i], 0) == 1, "record %d", i);
		must(close(shared_fd));
	}
	expect_stayed();
}

/* The latest generation that is known to be complete, and the reads that have followed it. */
static atomic_int generation, checks;

/* No read may return an older generation than was announced before it began. */
static void *watch_generations(void *number)
{
	struct stat status;
	int known, found;

	do {
		known = generation;
		if ((long)number & 1) {
			must(fstat(shared_fd, &status));
			found = status.st_size / sizeof(found) - 1;
		} else {
			expect_equal(pread(shared_fd, &found, sizeof(found), 0), sizeof(found));
		}
		expect(found >= known && found <= generation + 1, "thread %ld: %d after %d",
		       (long)number, found, known);
		checks++;
		sched_yield();
	} while (known < GENERATIONS);
	return NULL;
}

static void announce(int next)
{
	generation = next;
	checks = 0;
	await(next == GENERATIONS || checks > 2 * THREADS * HELD);
}

/* The file of a generation starts with its number, and has one more record than the previous. */
static const char *name_of(int number)
{
	static char name[16];

	snprintf(name, sizeof(name), "%d", number);
	return name;
}

static void replace_files(void)
{
	for (int next = 1; next <= GENERATIONS; next++) {
		int fd = must(open(name_of(next), O_RDONLY));

		must(dup2(fd, shared_fd));
		generation = next;
		must(close(fd));
		announce(next);
	}
}

static void replaced(void)
{
	begin();
	for (int i = 0; i <= GENERATIONS; i++)
		create_records(name_of(i), i, i + 1);
	leave();
	shared_fd = must(open(name_of(0), O_RDONLY));
	run_threads(watch_generations, replace_files);
	expect_stayed();
}

/* The number fits in a byte, so a concurrent read cannot see a torn value. */
static long write_generation(long next)
{
	int fd = must(open(name_of(0), O_WRONLY));

	must(pwrite(fd, &(int){ next }, sizeof(int), 0));
	must(ftruncate(fd, (next + 1) * sizeof(int)));
	return must(close(fd));
}

static void change_file(void)
{
	for (int next = 1; next <= GENERATIONS; next++) {
		at_home(write_generation, next);
		announce(next);
	}
}

static void changed(void)
{
	begin();
	create_records(name_of(0), 0, 1);
	leave();
	shared_fd = must(open(name_of(0), O_RDONLY));
	run_threads(watch_generations, change_file);
	expect_stayed();
}

/*
 * Each function by_*() runs in the main thread, after another thread has read HELD chunks. It
 * returns the number of the chunk that this thread must read next, or one of these values.
 */
enum { CLOSED = -1, OTHER_FILE = -2 };

static int by_read(void)
{
	expect_chunk(shared_fd, HELD);
	return HELD + 1;
}

static int by_readv(void)
{
	char chunk[CHUNK];

	expect_equal(readv(shared_fd, &(struct iovec){ chunk, CHUNK }, 1), CHUNK);
	expect(is_content(chunk, HELD * CHUNK, CHUNK), "other data");
	return HELD + 1;
}

static int by_lseek(void)
{
	expect_equal(lseek(shared_fd, CHUNK, SEEK_CUR), (HELD + 1) * CHUNK);
	return HELD + 1;
}

static int by_sendfile(void)
{
	int sink = must(open("/dev/null", O_WRONLY));

	expect_equal(sendfile(sink, shared_fd, NULL, CHUNK), CHUNK);
	must(close(sink));
	return HELD + 1;
}

static int by_dup(void)
{
	int copy = must(dup(shared_fd));

	expect_chunk(copy, HELD);
	must(close(copy));
	return HELD + 1;
}

static int by_fork(void)
{
	pid_t child = probe_helper();

	if (!child)
		_exit(by_read() != HELD + 1);
	probe_reap(child);
	return HELD + 1;
}

static long read_copy(long fd)
{
	int process = must(syscall(SYS_pidfd_open, guest, 0));
	int copy = must(syscall(SYS_pidfd_getfd, process, fd, 0));

	expect_chunk(copy, HELD);
	must(close(copy));
	return must(close(process));
}

static int by_pidfd(void)
{
	at_home(read_copy, shared_fd);
	return HELD + 1;
}

static int by_migration(void)
{
	go_home();
	by_read();
	leave();
	return HELD + 1;
}

static int by_close(void)
{
	must(close(shared_fd));
	return CLOSED;
}

static int by_close_range(void)
{
	must(close_range(shared_fd, shared_fd, 0));
	return CLOSED;
}

static int by_reopen(void)
{
	must(close(shared_fd));
	expect_equal(open("file", O_RDONLY), shared_fd);
	return 0;
}

static int by_open_other(void)
{
	must(close(shared_fd));
	expect_equal(open("records", O_RDONLY), shared_fd);
	return OTHER_FILE;
}

static int by_dup2(void)
{
	int other = must(open("records", O_RDONLY));

	must(dup2(other, shared_fd));
	must(close(other));
	return OTHER_FILE;
}

/* What the holder does while the main thread uses the descriptor. */
static enum { COMPUTES, SLEEPS, HAS_ENDED, STATES } holder_state;
static sem_t is_held, is_used;
static int next_chunk;

static void expect_next(void)
{
	int record;

	if (next_chunk >= 0) {
		for (int i = 0; i < HELD; i++)
			expect_chunk(shared_fd, next_chunk + i);
		return;
	}
	expect_equal(or_errno(read(shared_fd, &record, sizeof(record))),
		     next_chunk == CLOSED ? -EBADF : (long)sizeof(record));
	expect(next_chunk == CLOSED || record == RECORDS, "record %d", record);
}

static void *hold(void *unused)
{
	shared_fd = open_and_read("file");
	for (int i = 1; i < HELD; i++)
		expect_chunk(shared_fd, i);
	must(sem_post(&is_held));
	if (holder_state == HAS_ENDED)
		return unused;
	while ((holder_state == COMPUTES ? sem_trywait : sem_wait)(&is_used))
		;
	expect_next();
	return unused;
}

static void taken_back(void)
{
	static int (*const ways[])(void) = {
		by_read, by_readv, by_lseek, by_sendfile, by_dup, by_fork, by_pidfd, by_migration,
		by_close, by_close_range, by_reopen, by_open_other, by_dup2,
	};

	begin();
	create("file");
	create_records("records", RECORDS, 1);
	must(sem_init(&is_held, 0, 0));
	must(sem_init(&is_used, 0, 0));
	leave();
	for (probe_round = 0; probe_round < STATES * ARRAY_SIZE(ways); probe_round++) {
		pthread_t holder;

		holder_state = probe_round % STATES;
		holder = start_thread(hold, NULL);
		must(sem_wait(&is_held));
		if (holder_state == HAS_ENDED)
			join_thread(holder);
		next_chunk = ways[probe_round / STATES]();
		if (holder_state == HAS_ENDED) {
			expect_next();
		} else {
			must(sem_post(&is_used));
			join_thread(holder);
		}
		if (next_chunk != CLOSED)
			must(close(shared_fd));
		expect_stayed();
	}
}

CASES(NAMED(one_reader), NAMED(four_readers), NAMED(shared_position), NAMED(replaced),
      NAMED(changed), NAMED(taken_back))

// SPDX-License-Identifier: GPL-2.0-only
/* Local descriptors give the results and the numbers of home. See deferred.h for the usage. */
#include "deferred.h"
#include <dirent.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <termios.h>

#define CALLS 100
#define LARGEST 150000

static unsigned char buffer[LARGEST] __attribute__((aligned(8)));

/* The results of a series of calls, each with a hash of its output. */
struct transcript {
	int count;
	struct {
		const char *call;
		long result;
		uint64_t hash;
	} lines[CALLS + 3];
};

static void note(struct transcript *to, const char *call, long result, const void *data, long size)
{
	expect(to->count < (int)ARRAY_SIZE(to->lines), "too many calls");
	to->lines[to->count].call = call;
	to->lines[to->count].result = result;
	to->lines[to->count++].hash = mix(0, data, size);
}

/* Notes a call that returns the length of its output in the buffer. */
#define note_output(to, call)					\
	({							\
		long length = or_errno(call);			\
								\
		note(to, #call, length, buffer, length);	\
		length;						\
	})
#define note_result(to, call) note(to, #call, or_errno(call), NULL, 0)

static void note_status(struct transcript *to, int fd)
{
	struct stat status = {};

	note(to, "fstat", or_errno(fstat(fd, &status)), &status, sizeof(status));
}

static void note_mapping(struct transcript *to, int fd, long size, long offset)
{
	long length = size - offset < PAGE ? size - offset : PAGE;
	void *page = must(mmap(NULL, PAGE, PROT_READ, MAP_PRIVATE, fd, offset));

	note(to, "mmap", 0, page, length);
	must(munmap(page, PAGE));
}

/* Makes random calls that can all be local. Some of them reach beyond the end of the file. */
static void use_file(struct transcript *to, const char *path, long size)
{
	int fd = must(open(path, O_RDONLY));
	struct termios terminal;

	for (int i = 0; i < CALLS; i++) {
		long offset = probe_pattern(size, 3 * i) % (size + 10);
		long count = probe_pattern(size, 3 * i + 1) % (i % 16 ? 100 : 20000);

		switch (probe_pattern(size, 3 * i + 2) % 10) {
		case 0:
			note_output(to, pread(fd, buffer, count, offset));
			break;
		case 1:
			note_result(to, lseek(fd, offset, SEEK_SET));
			break;
		case 2:
			note_result(to, lseek(fd, count % 7, SEEK_CUR));
			break;
		case 3:
			note_result(to, lseek(fd, offset - size, SEEK_END));
			break;
		case 4:
			note_status(to, fd);
			break;
		case 5:
			note_result(to, ioctl(fd, TCGETS, &terminal));
			break;
		case 6:
			note_mapping(to, fd, size, offset & -PAGE);
			break;
		default:
			note_output(to, read(fd, buffer, count));
		}
	}
	note_output(to, pread(fd, buffer, sizeof(buffer), 0));
	must(close(fd));
}

/* The bytes after the names in the latest listing. */
static char padding[PAGE];
static size_t padding_length;

/* Calls getdents64(), and moves the padding, which is unspecified, out of the buffer. */
static long list(int fd, long size)
{
	long length = syscall(SYS_getdents64, fd, buffer, size);
	struct dirent64 *entry;
	char *end;

	padding_length = 0;
	for (long at = 0; at < length; at += entry->d_reclen) {
		entry = (void *)(buffer + at);
		end = (char *)entry + entry->d_reclen;
		for (char *byte = strchr(entry->d_name, 0); byte < end; byte++) {
			padding[padding_length++] = *byte;
			*byte = 0;
		}
	}
	return length;
}

static void create_directory(void)
{
	char path[64];

	must(mkdir("directory", 0755));
	for (int i = 0; i < 16; i++) {
		snprintf(path, sizeof(path), "directory/%0*d", i + 1, i);
		create_with(path, 0, 0);
	}
	settle("directory");
}

static void use_directory(struct transcript *to, const char *path, long size)
{
	int fd = must(open(path, O_RDONLY | O_DIRECTORY));

	note_status(to, fd);
	while (note_output(to, list(fd, size)) > 0)
		;
	must(close(fd));
}

static void use_cwd(struct transcript *to, __attribute__((unused)) const char *path, long size)
{
	for (int i = 0; i < 20; i++)
		note_output(to, syscall(SYS_getcwd, buffer, size));
}

/* Makes invalid calls, which must not move the offset, between valid ones. */
static void misuse(struct transcript *to, const char *path, long size)
{
	char *pages = must(mmap(NULL, 2 * PAGE, READ_WRITE, ANONYMOUS, -1, 0)), *bad = pages + PAGE;
	int fd = must(open(path, O_RDONLY));

	must(mprotect(bad, PAGE, PROT_READ));
#define between_reads(call) (note_result(to, call), note_output(to, read(fd, buffer, size)))
	between_reads(read(fd, bad, size));
	between_reads(pread(fd, buffer, size, -1));
	between_reads(lseek(fd, -1, SEEK_SET));
	between_reads(lseek(fd, -2 * FILE_SIZE, SEEK_END));
	between_reads(lseek(fd, 0, 77));
	between_reads(syscall(SYS_fstat, fd, bad));
	between_reads(syscall(SYS_getdents64, fd, buffer, 1));
	between_reads(syscall(SYS_getdents64, fd, bad, PAGE));
	between_reads(write(fd, buffer, 1));
	between_reads((long)mmap(NULL, 0, PROT_READ, MAP_PRIVATE, fd, 0));
	between_reads(syscall(SYS_getcwd, buffer, 2));
	between_reads(syscall(SYS_getcwd, bad, PAGE));
	must(close(fd));
	between_reads(close(fd));
	must(munmap(pages, 2 * PAGE));
}

static const struct use {
	void (*run)(struct transcript *to, const char *path, long size);
	const char *path;
	long size, trips;
} uses[] = {
	{ use_file, "empty", 0, CALLS / 10 }, { use_file, "byte", 1, CALLS / 10 },
	{ use_file, "page", PAGE, CALLS / 10 }, { use_file, "file", FILE_SIZE, CALLS / 10 },
	{ use_file, "large", LARGEST, CALLS / 10 },
	{ use_directory, "directory", 100, 0 }, { use_directory, "directory", 32768, 0 },
	{ use_cwd, ".", PATH_MAX, 0 },
	{ misuse, "file", CHUNK, LONG_MAX }, { misuse, "directory", CHUNK, LONG_MAX },
};

static void compare(const struct use *use, const struct transcript *native)
{
	struct transcript found = {};

	use->run(&found, use->path, use->size);
	for (int i = 0; i < found.count && i < native->count; i++)
		if (memcmp(&found.lines[i], &native->lines[i], sizeof(found.lines[i])))
			probe_fail("%s: call %d, %s: %ld with output %#lx, at home %ld with %#lx",
				   use->path, i, found.lines[i].call, found.lines[i].result,
				   found.lines[i].hash, native->lines[i].result,
				   native->lines[i].hash);
	expect_equal(found.count, native->count);
}

/* The calls that a guest answers itself give the results that they gave before its migration. */
static void results_equal(void)
{
	static struct transcript native[ARRAY_SIZE(uses)];

	begin();
	create_directory();
	for (size_t i = 0; i < ARRAY_SIZE(uses); i++)
		if (uses[i].run == use_file)
			create_with(uses[i].path, uses[i].size, 0);
	for (size_t i = 0; i < ARRAY_SIZE(uses); i++)
		uses[i].run(&native[i], uses[i].path, uses[i].size);
	leave();
	warm("file");
	for (size_t i = 0; i < ARRAY_SIZE(uses); i++)
		with_trips(uses[i].trips)
			compare(&uses[i], &native[i]);
	expect_stayed();
}

/* Descriptor numbers. */

#define NUMBERS 80

/* The kinds of the descriptors that the probe has opened. */
static enum { FREE, INHERITED, READABLE, OTHER } table[2 * NUMBERS];

static void expect_lowest(int fd, int kind)
{
	int lowest = 0;

	while (table[lowest] != FREE)
		lowest++;
	expect_equal(fd, lowest);
	table[fd] = kind;
}

static void close_number(int fd)
{
	if (table[fd] == INHERITED)
		return;
	if (table[fd] == READABLE)
		expect_chunk(fd, 1);
	expect_equal(or_errno(close(fd)), table[fd] == FREE ? -EBADF : 0);
	table[fd] = FREE;
}

/* Cached opens and calls at home take the lowest free number in turn, beyond 64 too. */
static void numbers(void)
{
	struct sockaddr_un address = { AF_UNIX, "socket" };
	int listener, ends[2], highest;

	begin();
	create("file");
	listener = must(socket(AF_UNIX, SOCK_STREAM, 0));
	must(bind(listener, &address, sizeof(address)));
	must(listen(listener, 1));
	for (size_t fd = 0; fd < ARRAY_SIZE(table); fd++)
		table[fd] = fcntl(fd, F_GETFD) < 0 ? FREE : INHERITED;
	leave();
	warm("file");
	for (probe_round = 0; probe_round < 30; probe_round++) {
		expect_lowest(open_and_read("file"), READABLE);
		if (probe_round % 3 == 0) {
			must(pipe(ends));
			expect_lowest(ends[0], OTHER);
			expect_lowest(ends[1], OTHER);
		} else if (probe_round % 3 == 1) {
			expect_lowest(ends[0] = must(socket(AF_UNIX, SOCK_STREAM, 0)), OTHER);
			must(connect(ends[0], &address, sizeof(address)));
			expect_lowest(open_and_read("file"), READABLE);
			expect_lowest(must(accept(listener, NULL, NULL)), OTHER);
		}
		expect_lowest(highest = open_and_read("file"), READABLE);
		expect_lowest(open_and_read("file"), READABLE);
		close_number(highest);
		if (probe_round & 1)
			close_number(probe_pattern(0, probe_round) % (highest + 3));
	}
	expect(highest > 64, "%d", highest);
	for (size_t fd = 0; fd < ARRAY_SIZE(table); fd++)
		if (table[fd] != FREE)
			close_number(fd);
	warm("file");
	expect_lowest(open_and_read("file"), READABLE);
	expect_stayed();
}

/* Home's copy of a cached open has the flags of the call. */
static void flags(void)
{
	static const int sets[] = { 0, O_CLOEXEC, O_NONBLOCK, O_NOFOLLOW | O_NOCTTY };
	int native[ARRAY_SIZE(sets)], fd;

	begin();
	create("file");
	for (size_t i = 0; i < ARRAY_SIZE(sets); i++) {
		fd = must(open("file", O_RDONLY | sets[i]));
		native[i] = must(fcntl(fd, F_GETFL));
		must(close(fd));
	}
	leave();
	for (size_t i = 0; i < ARRAY_SIZE(sets); i++) {
		with_trips(3) {
			fd = must(open("file", O_RDONLY | sets[i]));
			expect_equal(fcntl(fd, F_GETFL), native[i]);
			expect_equal(fcntl(fd, F_GETFD), sets[i] == O_CLOEXEC ? FD_CLOEXEC : 0);
			must(close(fd));
		}
	}
	expect_stayed();
}

/* Cached opens end at RLIMIT_NOFILE. */
static void limit(void)
{
	struct rlimit low;
	int first;

	begin();
	create("file");
	leave();
	first = lowest_free_descriptor();
	must(getrlimit(RLIMIT_NOFILE, &low));
	for (int room = 5; room > 0; room--) {
		low.rlim_cur = first + room;
		must(setrlimit(RLIMIT_NOFILE, &low));
		/* The last free number is always left to home. */
		if (room > 1)
			warm("file");
		for (int i = 0; i < room; i++)
			expect_equal(open_and_read("file"), first + i);
		expect_equal(or_errno(open("file", O_RDONLY)), -EMFILE);
		expect_equal(or_errno(open("missing", O_RDONLY)), -EMFILE);
		for (int i = 0; i < room; i++)
			must(close(first + i));
	}
	expect_stayed();
}

/* /proc/self/io counts local reads, and not the reads that only fill the cache. */
static void accounting(void)
{
	begin();
	create("file");
	leave();
	with_trips(6) {
		const char *text = text_of("/proc/self/io");
		long calls = number_after(text, "syscr:", 10) + 1;
		long bytes = number_after(text, "rchar:", 10) + strlen(text);
		int fd = open_and_read("file");

		for (int i = 1; i < 20; i++)
			expect_chunk(fd, i);
		must(close(fd));
		text = text_of("/proc/self/io");
		expect_equal(number_after(text, "syscr:", 10) - calls, 20);
		expect_equal(number_after(text, "rchar:", 10) - bytes, 20 * CHUNK);
	}
	expect_stayed();
}

/* Root's cached open serves neither another user's guest, nor root after setuid(). */
static void users(void)
{
	pid_t user;
	int fd;

	begin();
	create("public");
	create("secret");
	must(chmod("secret", 0600));
	leave();
	warm("secret");
	user = probe_helper();
	if (!user) {
		drop_privileges();
		expect_away();
		warm("public");
		for (int i = 0; i < 5; i++)
			expect_equal(or_errno(open("secret", O_RDONLY)), -EACCES);
		exit(0);
	}
	probe_reap(user);

	warm("secret");
	fd = open_and_read("secret");
	drop_privileges();
	for (int i = 1; i < 5; i++) {
		expect_equal(or_errno(open("secret", O_RDONLY)), -EACCES);
		expect_chunk(fd, i);
	}
	warm("public");
	expect_stayed();
}

/* A cached listing shows no data of the process that has listed the directory first. */
static void listing(void)
{
	int sink = must(open("/dev/null", O_WRONLY)), fd;
	pid_t user;

	begin();
	create_directory();
	leave();
	with_trips(2) {
		fd = must(open("directory", O_RDONLY | O_DIRECTORY));
		must(write(sink, memset(buffer, 'S', PAGE), PAGE));
		must(list(fd, PAGE));
		must(close(fd));
	}
	memset(buffer, 0, PAGE);
	user = probe_helper();
	if (!user) {
		drop_privileges();
		expect_away();
		with_trips(0) {
			fd = must(open("directory", O_RDONLY | O_DIRECTORY));
			must(list(fd, PAGE));
			must(close(fd));
			expect(!memchr(padding, 'S', padding_length),
			       "the padding has data that root has written");
		}
		exit(0);
	}
	probe_reap(user);
	expect_stayed();
}

/* With the cache off on either node, every call on a file or on the layout is forwarded. */
static void forwarded(void)
{
	begin();
	create("file");
	leave();
	for (int i = 0; i < 5; i++) {
		struct stat status;
		void *page;
		int fd;

		trips();
		fd = open_and_read("file");
		must(pread(fd, buffer, CHUNK, 0));
		must(lseek(fd, 0, SEEK_SET));
		must(fstat(fd, &status));
		page = must(mmap(NULL, PAGE, PROT_READ, MAP_PRIVATE, fd, 0));
		must(close(fd));
		must(mmap(page, PAGE, READ_WRITE, ANONYMOUS | MAP_FIXED, -1, 0));
		must(mprotect(page, PAGE, PROT_READ));
		must(munmap(page, PAGE));
		must(sbrk(PAGE));
		must(syscall(SYS_getcwd, buffer, PATH_MAX));
		expect_equal(trips(), 12);
	}
	expect_stayed();
}

CASES(NAMED(results_equal), NAMED(numbers), NAMED(flags), NAMED(limit), NAMED(accounting),
      NAMED(users), NAMED(listing), NAMED(forwarded))

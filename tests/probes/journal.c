// SPDX-License-Identifier: GPL-2.0-only
/* Home replays the changes that a guest has made alone. See deferred.h for the usage. */
#include "deferred.h"
#include <setjmp.h>

/* The mappings that home shows in /proc/PID/maps. */
static struct range {
	char *start, *end;
	int protection;
} ranges[1024];
static size_t range_count;

static void read_maps(pid_t pid)
{
	static char text[1 << 17];
	char path[64], letters[5], *rest;
	long length = 0, got;
	int fd;

	snprintf(path, sizeof(path), "/proc/%d/maps", pid);
	fd = must(open(path, O_RDONLY));
	while ((got = must(read(fd, text + length, sizeof(text) - 1 - length))))
		length += got;
	must(close(fd));
	text[length] = 0;
	range_count = 0;
	for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
		struct range *range = &ranges[range_count++];

		expect(range_count < ARRAY_SIZE(ranges), "too many mappings");
		expect_equal(sscanf(line, "%p-%p %4s", (void **)&range->start,
				    (void **)&range->end, letters), 3);
		range->protection = (letters[0] == 'r' ? PROT_READ : 0) |
				    (letters[1] == 'w' ? PROT_WRITE : 0);
	}
}

#define UNMAPPED (-1)

/* Returns the protection of an address according to the latest read_maps(). */
static int shown(const char *address)
{
	for (size_t i = 0; i < range_count; i++)
		if (ranges[i].start <= address && address < ranges[i].end)
			return ranges[i].protection;
	return UNMAPPED;
}

/* A model of the memory that random calls change. */

#define REGIONS 24
#define REGION_PAGES 8
#define HEAP_PAGES 32
#define STEPS 200

static struct region {
	char *start;
	struct page {
		int protection;
		uint64_t word;	/* the first word of the page */
	} pages[REGION_PAGES];
} regions[REGIONS];

static char *heap;
static long heap_pages;
static uint64_t heap_words[HEAP_PAGES], seed;

static uint64_t below(uint64_t limit)
{
	static uint64_t index;

	return probe_pattern(seed, index++) % limit;
}

static uint64_t *word_at(char *start, long page)
{
	return (uint64_t *)(start + page * PAGE);
}

static uint64_t word_of_file(long page)
{
	unsigned char bytes[sizeof(uint64_t)];

	for (size_t i = 0; i < sizeof(bytes); i++)
		bytes[i] = probe_pattern(0, page * PAGE + i);
	return *(uint64_t *)bytes;
}

/* Maps anonymous memory or the file, over pages of a region or, if it has none, as a new region. */
static void map(struct region *region, long first, long count, int protection)
{
	int fd = below(4) ? -1 : open_and_read("file");
	int flags = (fd < 0 ? ANONYMOUS : MAP_PRIVATE) | (region->start ? MAP_FIXED : 0);
	char *start = must(mmap(region->start ? region->start + first * PAGE : NULL, count * PAGE,
				protection, flags, fd, fd < 0 ? 0 : first * PAGE));

	if (fd >= 0)
		must(close(fd));
	region->start = start - first * PAGE;
	for (long i = first; i < first + count; i++)
		region->pages[i] = (struct page){ protection, fd < 0 ? 0 : word_of_file(i) };
}

static void move_break(void)
{
	long pages = below(HEAP_PAGES + 1);

	must(sbrk((pages - heap_pages) * PAGE));
	for (long i = heap_pages; i < pages; i++) {
		expect_equal(*word_at(heap, i), 0);
		*word_at(heap, i) = heap_words[i] = below(UINT64_MAX);
	}
	heap_pages = pages;
}

static void change_randomly(void)
{
	static const int protections[] = { PROT_NONE, PROT_READ, READ_WRITE, READ_WRITE };
	struct region *region = &regions[below(REGIONS)];
	long first = below(REGION_PAGES), most = 1 + below(REGION_PAGES), count = 0;
	int protection = protections[below(ARRAY_SIZE(protections))], kind = below(5);

	if (!region->start) {
		map(region, 0, REGION_PAGES, protection);
		return;
	}
	/* Another region may have taken the holes of this one. */
	while (count < most && first + count < REGION_PAGES &&
	       region->pages[first + count].protection != UNMAPPED)
		count++;
	if (!count) {
		for (long i = 0; i < REGION_PAGES; i++)
			if (region->pages[i].protection != UNMAPPED)
				must(munmap(region->start + i * PAGE, PAGE));
		region->start = NULL;
	} else if (kind == 0) {
		move_break();
	} else if (kind == 1) {
		map(region, first, count, protection);
	} else {
		char *start = region->start + first * PAGE;

		must(kind == 2 ? munmap(start, count * PAGE) :
				 mprotect(start, count * PAGE, protection));
		for (long i = first; i < first + count; i++) {
			struct page *page = &region->pages[i];

			page->protection = kind == 2 ? UNMAPPED : protection;
			if (page->protection == READ_WRITE && below(2))
				*word_at(region->start, i) = page->word = below(UINT64_MAX);
		}
	}
}

static int modelled(const char *address)
{
	for (struct region *region = regions; region < regions + REGIONS; region++)
		for (long i = 0; region->start && i < REGION_PAGES; i++)
			if (region->start + i * PAGE == address &&
			    region->pages[i].protection != UNMAPPED)
				return region->pages[i].protection;
	return UNMAPPED;
}

static sigjmp_buf before_fault;

static void on_fault(__attribute__((unused)) int number)
{
	siglongjmp(before_fault, 1);
}

/* Tells whether a store to a page of the given protection, or else a load, faults. */
static bool faults(volatile char *address, int protection)
{
	if (sigsetjmp(before_fault, 1))
		return true;
	if (protection == PROT_READ)
		*address = 0;
	else
		touch(address);
	return false;
}

/* Compares the model with the layout at home, and with the memory where the process runs. */
static void check_layout(void)
{
	signal(SIGSEGV, on_fault);
	read_maps(getpid());
	for (struct region *region = regions; region < regions + REGIONS; region++) {
		for (long i = 0; region->start && i < REGION_PAGES; i++) {
			char *address = region->start + i * PAGE;
			int protection = modelled(address);

			expect_equal(shown(address), protection);
			if (region->pages[i].protection >= PROT_READ)
				expect_equal(*word_at(region->start, i), region->pages[i].word);
			/* Each fault takes round trips. */
			if (protection != READ_WRITE && !below(16))
				expect_equal(faults(address, protection), true);
		}
	}
	signal(SIGSEGV, SIG_DFL);
	expect_equal(syscall(SYS_brk, 0), (long)heap + heap_pages * PAGE);
	for (long i = 0; i <= HEAP_PAGES; i++)
		expect_equal(shown(heap + i * PAGE), i < heap_pages ? READ_WRITE : UNMAPPED);
	for (long i = 0; i < heap_pages; i++)
		expect_equal(*word_at(heap, i), heap_words[i]);
}

static void begin_layout(void)
{
	begin();
	seed = strtoull(next_argument(), NULL, 0);
	create_with("file", REGION_PAGES * PAGE, 0);
	/* From now on the C library has enough memory, and leaves the break alone. */
	free(strdup(program_invocation_name));
	must(sbrk(-(long)sbrk(0) & (PAGE - 1)));
	heap = sbrk(0);
	leave();
	warm("file");
}

static void change_locally(void)
{
	with_trips(STEPS / 10)
		for (int i = 0; i < STEPS; i++)
			change_randomly();
}

/* layout SEED ROUNDS: after random changes, a child and home have the same memory. */
static void layout(void)
{
	begin_layout();
	for (int rounds = atoi(next_argument()); rounds--; probe_round++) {
		pid_t child;

		change_locally();
		check_layout();
		/* These changes are still in the journal at the fork. */
		for (int i = 0; i < 10; i++)
			change_randomly();
		child = probe_helper();
		if (!child) {
			check_layout();
			change_locally();
			go_home();
			check_layout();
			_exit(0);
		}
		probe_reap(child);
		expect_stayed();
		go_home();
		check_layout();
		for (int i = 0; i < 10; i++)
			change_randomly();
		leave();
	}
}

/* Tells whether home knows a handler of the guest for a signal. */
static bool is_caught(int number)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/status", guest);
	return number_after(text_of(path), "SigCgt:", 16) >> (number - 1) & 1;
}

static long arm_fault(long count)
{
	int fd = must(open("/proc/hpc/admin/fault", O_WRONLY));

	expect(dprintf(fd, "replay %ld", count) > 0, "%s", strerror(errno));
	return must(close(fd));
}

static long count_armed(__attribute__((unused)) long unused)
{
	return number_after(text_of("/proc/hpc/admin/fault"), "replay", 10);
}

/* no_memory SEED: a replay that fails with ENOMEM at first loses no entry of any kind. */
static void no_memory(void)
{
	begin_layout();
	for (probe_round = 0; probe_round < 16; probe_round++) {
		int fd;

		warm("file");
		fd = open_and_read("file");
		at_home(arm_fault, 3);
		/* The faults strike the first entry of the journal. */
		if (probe_round % 4 == 0)
			signal(SIGUSR2, probe_round % 8 ? SIG_DFL : on_told);
		else if (probe_round % 4 == 1)
			must(close(open_and_read("file")));
		for (int i = 0; i < 20; i++)
			change_randomly();
		expect_chunk(fd, 1);
		expect_equal(at_home(count_armed, 0), 0);
		expect_equal(lseek(must(dup2(fd, 50)), 0, SEEK_CUR), 2 * CHUNK);
		must(close(50));
		must(close(fd));
		expect_equal(lowest_free_descriptor(), fd);
		expect_equal(is_caught(SIGUSR2), probe_round % 8 < 4);
		if (probe_round % 4 == 3)
			check_layout();
	}
	expect_stayed();
	go_home();
	check_layout();
}

/* An address range that nothing else uses. */
#define AREA ((char *)0x200000000000)
#define AREA_SIZE (16L << 20)

static long shown_now(const char *address)
{
	read_maps(guest);
	return shown(address);
}

static long position_of(int fd)
{
	char name[32];

	snprintf(name, sizeof(name), "fdinfo/%d", fd);
	return has_descriptor(fd) ? number_after(proc_text(guest, name), "pos:", 10) : -1;
}

static long await_additions(long fd)
{
	await(shown_now(AREA) == PROT_READ && shown(AREA + PAGE) == READ_WRITE);
	await(position_of(fd) == CHUNK);
	return 0;
}

static long await_position(long fd)
{
	await(position_of(fd) == 2 * CHUNK);
	return 0;
}

static long await_removals(long fd)
{
	await(shown_now(AREA) == UNMAPPED && !has_descriptor(fd));
	return 0;
}

/* /proc/PID/maps, fd and fdinfo catch up with a guest that makes no further call. */
static void catch_up(void)
{
	int fd;

	begin();
	create("file");
	leave();
	fd = lowest_free_descriptor();
	warm("file");
	/* A signal returns the descriptor to home, and a forwarded fstat() makes it local again. */
	with_trips(3 * AGENT_TRIPS + 2) {
		struct stat status;

		ask_home(await_additions, fd);
		must(mmap(AREA, 2 * PAGE, READ_WRITE, ANONYMOUS | MAP_FIXED, -1, 0));
		must(mprotect(AREA, PAGE, PROT_READ));
		expect_equal(open_and_read("file"), fd);
		compute();

		must(syscall(SYS_fstat, fd, &status));
		ask_home(await_position, fd);
		expect_chunk(fd, 1);
		compute();

		must(syscall(SYS_fstat, fd, &status));
		ask_home(await_removals, fd);
		must(munmap(AREA, 2 * PAGE));
		must(close(fd));
		compute();
	}
	expect_stayed();
}

static const int resources[] = { RLIMIT_AS, RLIMIT_DATA, RLIMIT_NOFILE };
static struct rlimit usual[ARRAY_SIZE(resources)];

static long lower_limits(long fd)
{
	bool is_pending = is_open_pending(fd) && shown_now(AREA) == UNMAPPED;

	for (size_t i = 0; i < ARRAY_SIZE(resources); i++) {
		struct rlimit low = usual[i];

		low.rlim_cur = resources[i] == RLIMIT_NOFILE ? fd : AREA_SIZE / 2;
		must(prlimit(guest, resources[i], &low, NULL));
	}
	return is_pending;
}

static long restore_limits(__attribute__((unused)) long unused)
{
	for (size_t i = 0; i < ARRAY_SIZE(resources); i++)
		must(prlimit(guest, resources[i], &usual[i], NULL));
	return 0;
}

/* Limits that another process lowers spare the calls in the journal, and apply to later ones. */
static void limits(void)
{
	bool is_done = false;

	for (size_t i = 0; i < ARRAY_SIZE(resources); i++)
		must(getrlimit(resources[i], &usual[i]));
	begin();
	create("file");
	for (int attempt = 0; !is_done; attempt++) {
		int fd = lowest_free_descriptor();
		char *area, *more;
		bool is_pending;

		expect(attempt < ATTEMPTS, "the calls were never in the journal during prlimit()");
		/* A change of the memory limits from outside brings the process home. */
		leave();
		warm("file");
		ask_home(lower_limits, fd);
		area = mmap(AREA, AREA_SIZE, READ_WRITE, ANONYMOUS | MAP_FIXED, -1, 0);
		more = sbrk(AREA_SIZE);
		fd = open("file", O_RDONLY);
		is_pending = compute();

		expect_equal(or_errno((long)mmap(NULL, AREA_SIZE, READ_WRITE, ANONYMOUS, -1, 0)),
			     -ENOMEM);
		expect_equal(or_errno((long)sbrk(AREA_SIZE)), -ENOMEM);
		expect_equal(or_errno(open("file", O_RDONLY)), -EMFILE);
		at_home(restore_limits, 0);
		/* If the agent was first, some of the calls have failed. */
		is_done = area == AREA && more != (void *)-1 && fd >= 0 &&
			  (is_pending || !limits_trips);
		if (is_done) {
			area[AREA_SIZE - 1] = more[AREA_SIZE - 1] = 'x';
			go_home();
			expect_equal(area[AREA_SIZE - 1] + more[AREA_SIZE - 1], 2 * 'x');
			expect_chunk(fd, 0);
		}
		must(munmap(AREA, AREA_SIZE));
		if (fd >= 0)
			must(close(fd));
	}
}

#define FILE_MAX "/proc/sys/fs/file-max"

static long set_file_max(long limit)
{
	char text[24];
	int fd = must(open(FILE_MAX, O_WRONLY));

	snprintf(text, sizeof(text), "%ld", limit);
	must(write(fd, text, strlen(text)));
	return must(close(fd));
}

static long exhaust_files(long fd)
{
	bool is_pending = is_open_pending(fd);

	set_file_max(0);
	return is_pending && !has_descriptor(fd);
}

/* An exhausted fs.file-max spares the open() in the journal, and fails the later ones. */
static void file_max(void)
{
	long limit = atol(text_of(FILE_MAX));
	bool is_done = false;

	begin();
	create("file");
	leave();
	/* The limit does not apply to root. */
	must(setresuid(1000, 1000, 1000));
	must(prctl(PR_SET_DUMPABLE, 1));
	for (int attempt = 0; !is_done; attempt++) {
		int fd = lowest_free_descriptor();
		bool is_pending;

		expect(attempt < ATTEMPTS, "the open() was never in the journal");
		warm("file");
		ask_home(exhaust_files, fd);
		fd = open("file", O_RDONLY);
		is_pending = compute();

		expect_equal(or_errno(open("file", O_RDONLY)), -ENFILE);
		at_home(set_file_max, limit);
		/* If the agent was first, the open() has failed. */
		is_done = fd >= 0 && (is_pending || !limits_trips);
		if (fd >= 0) {
			expect_equal(has_descriptor(fd), true);
			expect_chunk(fd, 0);
			must(close(fd));
		}
	}
	expect_stayed();
}

static volatile sig_atomic_t caught;

static void on_signal(int number)
{
	caught = number;
}

static long send_signal(long number)
{
	return must(kill(guest, number));
}

static long send_when_caught(long number)
{
	await(is_caught(number));
	return send_signal(number);
}

static void await_signal(int number)
{
	while (caught != number)
		;
	caught = 0;
}

/* A guest that installs a handler or unblocks a signal gets it, although it only computes. */
static void signals(void)
{
	/* By default, the first one kills the process and the second one is discarded. */
	static const int numbers[] = { SIGUSR2, SIGURG };

	begin();
	create("file");
	leave();
	warm("file");
	for (size_t i = 0; i < ARRAY_SIZE(numbers); i++) {
		int number = numbers[i];
		sigset_t set;

		with_trips(AGENT_TRIPS) {
			ask_home(send_when_caught, number);
			signal(number, on_signal);
			await_signal(number);
			compute();
			signal(number, SIG_DFL);
		}
		/* Here the agent does not wait until home shows the handler. */
		signal(number, on_signal);
		at_home(send_signal, number);
		await_signal(number);

		sigemptyset(&set);
		sigaddset(&set, number);
		must(sigprocmask(SIG_BLOCK, &set, NULL));
		at_home(send_signal, number);
		expect_equal(caught, 0);
		must(sigprocmask(SIG_UNBLOCK, &set, NULL));
		await_signal(number);
	}
	expect_stayed();
}

CASES(NAMED(layout), NAMED(no_memory), NAMED(catch_up), NAMED(limits), NAMED(file_max),
      NAMED(signals))

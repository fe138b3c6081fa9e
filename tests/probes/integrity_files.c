// SPDX-License-Identifier: GPL-2.0-only
/*
 * Mapped files and System V segments outlive the process that takes them to another node.
 *
 * The first argument of a case names the kind of object. A child maps the object and migrates. The
 * parent stays at home, holds no reference to the object, and checks it.
 */
#include "integrity.h"
#include <spawn.h>
#include <sys/shm.h>
#include <sys/socket.h>

#define OLD_MTIME 1000000000

/* What a page holds. Except for zeros, the content also depends on the position. */
enum content { ZEROS, OLD, NEW };

static const struct kind {
	const char *name;
	const char *directory;	/* NULL for a System V segment */
	long pages;
} kinds[] = {
	{ "disk", "/var/tmp", 16 },
	{ "tmpfs", "/dev/shm", 256 },
	{ "huge", "/dev/shm", 65536 },
	{ "sysv", NULL, 256 },
};

static char path[64];
static int segment = -1;
static long pages;
static char *memory;
static pid_t creator, child;
/* This process's end of a socket between parent and child. */
static int channel;

static void fill_page(void *page, long index, enum content content)
{
	uint64_t *words = page, first = probe_pattern(content, index);

	for (int i = 0; i < PAGE / 8; i++)
		words[i] = content == ZEROS ? 0 : first + i;
}

static void store(long from, long to, enum content content)
{
	for (long i = from; i < to; i++)
		fill_page(memory + i * PAGE, i, content);
}

/* Counts the mapped pages in [from, to) that do not hold @content. */
static long wrong_pages(long from, long to, enum content content)
{
	uint64_t page[PAGE / 8];
	long wrong = 0;

	for (long i = from; i < to; i++) {
		fill_page(page, i, content);
		wrong += !!memcmp(memory + i * PAGE, page, PAGE);
	}
	return wrong;
}

static void map_file(int protection, int flags)
{
	int fd = must(open(path, protection & PROT_WRITE ? O_RDWR : O_RDONLY));

	memory = must(mmap(NULL, pages * PAGE, protection, flags, fd, 0));
	must(close(fd));
}

static void map(int protection)
{
	if (*path)
		map_file(protection, MAP_SHARED);
	else
		memory = must(shmat(segment, NULL, protection & PROT_WRITE ? 0 : SHM_RDONLY));
}

static void unmap(void)
{
	must(munmap(memory, pages * PAGE));
}

static struct stat attributes(void)
{
	struct stat found;

	must(stat(path, &found));
	return found;
}

static void reset_mtime(void)
{
	struct timespec times[2] = { { OLD_MTIME, 0 }, { OLD_MTIME, 0 } };

	must(utimensat(AT_FDCWD, path, times, 0));
}

static void remove_object(void)
{
	if (getpid() != creator)
		return;
	if (*path)
		unlink(path);
	else
		shmctl(segment, IPC_RMID, NULL);
}

/* Creates the object that the next argument names, as one hole. */
static void create_empty(void)
{
	const struct kind *kind = choose(kinds);

	pages = kind->pages;
	creator = getpid();
	atexit(remove_object);
	if (!kind->directory) {
		segment = must(shmget(IPC_PRIVATE, pages * PAGE, 0644));
		return;
	}
	snprintf(path, sizeof(path), "%s/integrity.XXXXXX", kind->directory);
	must(close(must(mkstemp(path))));
	must(chmod(path, 0644));
	must(truncate(path, pages * PAGE));
}

static void create(void)
{
	create_empty();
	map(READ_WRITE);
	store(0, pages, OLD);
	unmap();
	if (*path)
		reset_mtime();
}

/* Forks, and returns true in the child. */
static bool in_child(void)
{
	int ends[2];

	must(socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
	child = probe_helper();
	channel = ends[!child];
	must(close(ends[!!child]));
	return !child;
}

/* Maps the object, migrates, and overwrites the pages below @end there. */
static void store_away(long end)
{
	map(READ_WRITE);
	go_away_with(memory);
	store(0, end, NEW);
	expect_away();
}

/* Blocks the child from the parent's await_child() until its finish_child(). */
static void yield_to_parent(void)
{
	send_byte(channel);
	receive_byte(channel);
}

static void await_child(void)
{
	receive_byte(channel);
	expect_on(child, target_node);
}

static void finish_child(void)
{
	send_byte(channel);
	probe_reap(child);
}

/* The ways in which a guest gives up its mapping. */

static void by_exit(void)
{
	exit(0);
}

static void by_threaded_exit(void)
{
	start_idle_threads(3);
	expect_away();
	exit(0);
}

static void by_exec(void)
{
	must(execl("/bin/true", "true", NULL));
}

static void by_map_fixed(void)
{
	must(mmap(memory, pages * PAGE, READ_WRITE, ANONYMOUS | MAP_FIXED, -1, 0));
	expect_equal(wrong_pages(0, pages, ZEROS), 0);
}

static void by_mremap(void)
{
	long size = pages * PAGE;
	void *other = must(mmap(NULL, size, READ_WRITE, ANONYMOUS, -1, 0));

	expect_away();
	must(mremap(other, size, size, MREMAP_MAYMOVE | MREMAP_FIXED, memory));
	expect_equal(wrong_pages(0, pages, ZEROS), 0);
}

/* Discards the page table entries, and with them their dirty bits. */
static void by_madvise(void)
{
	must(madvise(memory, pages * PAGE, MADV_DONTNEED));
}

static void by_mprotect(void)
{
	must(mprotect(memory, pages * PAGE, PROT_READ));
}

static const struct named endings[] = {
	{ "exit", by_exit },
	{ "threads", by_threaded_exit },
	{ "kill", yield_to_parent },
	{ "exec", by_exec },
	{ "munmap", unmap },
	{ "mmap", by_map_fixed },
	{ "mremap", by_mremap },
	{ "madvise", by_madvise },
	{ "mprotect", by_mprotect },
	{ "home", go_home },
};

/* Has a child call @work and end as the next argument says. Returns when the child is reaped. */
static void run_child(void (*work)(void))
{
	const struct named *ending = choose(endings);
	bool killed = ending->run == yield_to_parent;

	if (in_child()) {
		work();
		expect_away();
		ending->run();
		exit(0);
	}
	if (killed) {
		await_child();
		must(kill(child, SIGKILL));
	}
	expect_equal(wait_status(child), killed ? SIGKILL : EXITED(0));
}

static void store_all_but_last(void)
{
	store_away(pages - 1);
}

static void stores(void)
{
	create();
	run_child(store_all_but_last);
	/* Before open(), which could wait for a late write-back and so hide it. */
	if (*path)
		expect(attributes().st_mtime > OLD_MTIME, "the file has its old mtime");
	map(PROT_READ);
	expect_equal(wrong_pages(0, pages - 1, NEW), 0);
	expect_equal(wrong_pages(pages - 1, pages, OLD), 0);
}

static void read_away(int protection)
{
	map(protection);
	go_away_with(memory);
	expect_equal(wrong_pages(0, pages, OLD), 0);
}

static void read_unprivileged(void)
{
	drop_privileges();
	read_away(PROT_READ);
}

static void read_writable(void)
{
	read_away(READ_WRITE);
}

static void expect_unchanged_by(void (*work)(void))
{
	create();
	run_child(work);
	map(PROT_READ);
	expect_equal(wrong_pages(0, pages, OLD), 0);
	if (*path)
		expect_equal(attributes().st_mtime, OLD_MTIME);
}

static void read_only(void)
{
	expect_unchanged_by(read_unprivileged);
}

static void unchanged(void)
{
	expect_unchanged_by(read_writable);
}

static void store_first(void)
{
	store_away(1);
}

static void holes(void)
{
	create_empty();
	run_child(store_first);
	map(PROT_READ);
	expect_equal(attributes().st_blocks, PAGE / 512);
	expect_equal(wrong_pages(0, 1, NEW), 0);
	expect_equal(wrong_pages(1, pages, ZEROS), 0);
}

/* The scenario destroys the guest after the line "stored". */
static void node_lost(void)
{
	long synced, half;

	create();
	synced = *path ? pages / 4 : 0;
	half = pages / 2;
	if (in_child()) {
		store_away(synced);
		must(msync(memory, synced * PAGE, MS_SYNC));
		/* msync() may bring the process home. */
		go_away_with(memory);
		store(synced, half, NEW);
		yield_to_parent();
		exit(1);
	}
	await_child();
	puts("stored");
	if (!target_node)
		must(kill(child, SIGKILL));
	expect_equal(wait_status(child), SIGKILL);
	map(PROT_READ);
	expect_equal(wrong_pages(half, pages, OLD), 0);
	expect_equal(wrong_pages(0, synced, NEW), 0);
	/* Each of the other pages is either old or new. */
	expect_equal(wrong_pages(synced, half, OLD) + wrong_pages(synced, half, NEW),
		     half - synced);
}

static void fork_worker(void)
{
	pid_t worker;

	store_away(pages / 2);
	worker = must(fork());
	if (!worker) {
		receive_byte(channel);
		store(pages / 2, pages, NEW);
		send_byte(channel);
		exit(0);
	}
	expect_on(worker, target_node);
}

static void founder_leaves(void)
{
	must(prctl(PR_SET_CHILD_SUBREAPER, 1));
	create();
	run_child(fork_worker);
	map(PROT_READ);
	expect_equal(wrong_pages(0, pages / 2, NEW), 0);
	expect_equal(wrong_pages(pages / 2, pages, OLD), 0);
	send_byte(channel);
	receive_byte(channel);
	expect_equal(wrong_pages(0, pages, NEW), 0);
	expect_equal(wait_status(-1), EXITED(0));
}

static void init_robust(pthread_mutex_t *mutex)
{
	pthread_mutexattr_t robust;

	pthread_mutexattr_init(&robust);
	pthread_mutexattr_setrobust(&robust, PTHREAD_MUTEX_ROBUST);
	pthread_mutexattr_setpshared(&robust, PTHREAD_PROCESS_SHARED);
	expect_equal(pthread_mutex_init(mutex, &robust), 0);
}

static void lock_away(void)
{
	map(READ_WRITE);
	init_robust((void *)memory);
	go_away_with(memory);
	expect_equal(pthread_mutex_lock((void *)memory), 0);
}

static void dead_owner(void)
{
	create();
	run_child(lock_away);
	map(READ_WRITE);
	expect_equal(pthread_mutex_trylock((void *)memory), EOWNERDEAD);
}

/* Here the parent is away, too, and the shared memory is anonymous. */
static void member_dies(void)
{
	pthread_mutex_t *mutex = must(mmap(NULL, PAGE, READ_WRITE,
					   MAP_SHARED | MAP_ANONYMOUS, -1, 0));
	atomic_bool *running = (void *)(mutex + 1);
	unsigned long rounds = atoi(next_argument());

	init_robust(mutex);
	for (probe_round = 0; probe_round < rounds; probe_round++) {
		go_away_with(mutex);
		child = probe_helper();
		if (!child) {
			expect_equal(pthread_mutex_lock(mutex), 0);
			for (;;)
				*running = true;
		}
		await(*running);
		expect_on(child, target_node);
		must(kill(child, SIGKILL));
		expect_equal(wait_status(child), SIGKILL);
		*running = false;
		expect_equal(pthread_mutex_trylock(mutex), EOWNERDEAD);
		expect_equal(pthread_mutex_consistent(mutex), 0);
		expect_equal(pthread_mutex_unlock(mutex), 0);
		expect_equal(*running, false);
	}
}

/* Reads a descriptor into private memory, for wrong_pages(). */
static void read_file(int fd)
{
	memory = must(mmap(NULL, pages * PAGE, READ_WRITE, ANONYMOUS, -1, 0));
	expect_equal(pread(fd, memory, pages * PAGE, 0), pages * PAGE);
}

/* The parent must read the child's stores through @fd, and then overwrites the first page. */
static void exchange_through(int fd)
{
	read_file(fd);
	expect_equal(wrong_pages(0, pages, NEW), 0);
	store(0, 1, OLD);
	expect_equal(pwrite(fd, memory, PAGE, 0), PAGE);
	finish_child();
	read_file(fd);
	expect_equal(wrong_pages(0, 1, OLD) + wrong_pages(1, pages, NEW), 0);
}

static void exchange_with_parent(void)
{
	go_away_with(memory);
	store(0, pages, NEW);
	yield_to_parent();
	expect_equal(wrong_pages(0, 1, OLD), 0);
	exit(0);
}

static void open_nonblock(void)
{
	create();
	if (in_child()) {
		map(READ_WRITE);
		exchange_with_parent();
	}
	await_child();
	exchange_through(must(open(path, O_RDWR | O_NONBLOCK)));
}

static void getfd(void)
{
	const int fd = 50;
	int pidfd;

	create();
	if (in_child()) {
		int opened = must(open(path, O_RDWR));

		must(dup2(opened, fd));
		must(close(opened));
		memory = must(mmap(NULL, pages * PAGE, READ_WRITE, MAP_SHARED, fd, 0));
		exchange_with_parent();
	}
	pidfd = must(syscall(SYS_pidfd_open, child, 0));
	await_child();
	exchange_through(must(syscall(SYS_pidfd_getfd, pidfd, fd, 0)));
}

static void truncated(void)
{
	create();
	if (in_child()) {
		store_away(pages);
		yield_to_parent();
		expect_equal(wrong_pages(pages / 2, pages - 1, ZEROS), 0);
		exit(0);
	}
	await_child();
	must(truncate(path, pages / 2 * PAGE));
	must(truncate(path, (pages - 1) * PAGE));
	finish_child();
	expect_equal(attributes().st_size, (pages - 1) * PAGE);
	map(PROT_READ);
	expect_equal(wrong_pages(0, pages / 2, NEW), 0);
	expect_equal(wrong_pages(pages / 2, pages - 1, ZEROS), 0);
}

/* The child of posix_spawn() opens the mapped file while its parent is blocked in vfork(). */
static void spawn_with(int flags, char *line)
{
	char *argv[] = { "sh", "-c", "read -r line && test \"$line\" = \"$0\"", line, NULL };
	posix_spawn_file_actions_t actions;

	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, path, flags, 0);
	go_away_with(memory);
	sprintf(memory, "%s\n", line);
	expect_away();
	expect_equal(posix_spawn(&child, "/bin/sh", &actions, NULL, argv, environ), 0);
	expect_equal(wait_status(child), EXITED(0));
	posix_spawn_file_actions_destroy(&actions);
}

static void spawn_opens(void)
{
	create();
	map(READ_WRITE);
	spawn_with(O_RDONLY, "first");
	spawn_with(O_RDWR, "second");
}

static void stale_cache(void)
{
	enum content content = OLD;

	create();
	for (probe_round = 0; probe_round < 3; probe_round++) {
		if (in_child()) {
			go_away();
			map_file(PROT_READ, MAP_PRIVATE);
			expect_equal(wrong_pages(0, 4, content), 0);
			expect_away();
			exit(0);
		}
		probe_reap(child);
		map(READ_WRITE);
		/* After a read fault on tmpfs, a store neither faults nor changes a time stamp. */
		expect_equal(wrong_pages(0, 4, content), 0);
		content = content == OLD ? NEW : ZEROS;
		store(0, 4, content);
		unmap();
	}
}

static void own_request(void)
{
	create();
	map(READ_WRITE);
	request_migration(target_node, memory);
	expect_equal(wrong_pages(0, pages, OLD), 0);
	expect_away();
}

CASES(NAMED(stores), NAMED(read_only), NAMED(unchanged), NAMED(holes), NAMED(node_lost),
      NAMED(founder_leaves), NAMED(dead_owner), NAMED(member_dies), NAMED(open_nonblock),
      NAMED(getfd), NAMED(truncated), NAMED(spawn_opens), NAMED(stale_cache), NAMED(own_request))

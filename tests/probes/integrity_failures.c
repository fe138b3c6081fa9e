// SPDX-License-Identifier: GPL-2.0-only
/*
 * Data and results when writeback fails, a process is killed, or a call is restarted.
 *
 * The cases need root, to mount a small tmpfs in their own mount namespace and to arm a fault
 * point. A child maps the files and migrates; the parent stays at home and checks them.
 */
#include "integrity.h"
#include <linux/futex.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/uio.h>

#define FAULT "/proc/hpc/admin/fault"
#define FILLER "/mnt/filler"
#define OLD 'o'
#define NEW 'n'

static const struct kind {
	const char *name, *directory;
	long size;
} kinds[] = {
	{ "disk", "/var/tmp", 16 * PAGE },
	{ "small", "/mnt", 16 * PAGE },
	{ "family", "/mnt", 128 * PAGE },
};

static char path[64], *memory;
static long size;
static pid_t creator, child;
/* This process's end of a socket between parent and child. */
static int channel;

static void remove_file(void)
{
	if (getpid() == creator)
		unlink(path);
}

static char *map(const char *name)
{
	int fd = must(open(name, O_RDWR | O_CREAT, 0600));
	char *mapped;

	if (!must(lseek(fd, 0, SEEK_END)))
		must(ftruncate(fd, size));
	mapped = must(mmap(NULL, size, READ_WRITE, MAP_SHARED, fd, 0));
	must(close(fd));
	return mapped;
}

/* Creates the file that the next argument names. Its second page is a hole; the rest is OLD. */
static void create(void)
{
	const struct kind *kind = choose(kinds);

	must(unshare(CLONE_NEWNS));
	must(mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL));
	must(mount("small", "/mnt", "tmpfs", 0, "size=2m,huge=never"));
	size = kind->size;
	creator = getpid();
	snprintf(path, sizeof(path), "%s/failures.%d", kind->directory, creator);
	atexit(remove_file);
	memory = map(path);
	memset(memory, OLD, PAGE);
	memset(memory + 2 * PAGE, OLD, size - 2 * PAGE);
	must(munmap(memory, size));
}

static long count(const char *bytes, char value)
{
	long found = 0;

	for (long i = 0; i < size; i++)
		found += bytes[i] == value;
	return found;
}

/* Uses read(), because a fault on a hole would need space. */
static long count_in_file(const char *name, char value)
{
	int fd = must(open(name, O_RDONLY));
	char bytes[size];

	expect_equal(read(fd, bytes, size), size);
	must(close(fd));
	return count(bytes, value);
}

static void fill_file_system(void)
{
	static const char page[PAGE];
	int fd = must(creat(FILLER, 0600));

	while (write(fd, page, PAGE) > 0)
		;
	expect_equal(errno, ENOSPC);
	must(close(fd));
}

static void write_text(const char *name, const char *text)
{
	int fd = must(open(name, O_WRONLY));

	must(write(fd, text, strlen(text)));
	must(close(fd));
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

static void store_away(void)
{
	memory = map(path);
	go_away_with(memory);
	memset(memory, NEW, size);
	expect_away();
}

static void yield_to_parent(void)
{
	send_byte(channel);
	receive_byte(channel);
}

/* Leaves a child blocked on the other node, with stores that home does not have. */
static void start_writer(void)
{
	if (in_child()) {
		store_away();
		yield_to_parent();
		exit(0);
	}
	receive_byte(channel);
	expect_on(child, target_node);
}

static void expect_stored(int status)
{
	expect_equal(wait_status(child), status);
	expect_equal(count_in_file(path, NEW), size);
}

/* A full file system. */

static void full_exit(void)
{
	const char *others[] = { "/mnt/above", "/mnt/below" };

	create();
	if (in_child()) {
		char *above = memset(map(others[0]), OLD, size), *below;

		memory = map(path);
		below = memset(map(others[1]), OLD, size);
		go_away_with(memory);
		memset(above, NEW, size);
		memset(memory, NEW, size);
		memset(below, NEW, size);
		fill_file_system();
		expect_away();
		exit(0);
	}
	expect_equal(wait_status(child), SIGBUS);
	for (size_t i = 0; i < ARRAY_SIZE(others); i++)
		expect_equal(count_in_file(others[i], NEW), size);
}

static void full_allocated(void)
{
	siginfo_t info;
	sigset_t set;

	create();
	start_writer();
	fill_file_system();
	sigemptyset(&set);
	sigaddset(&set, SIGCHLD);
	must(sigprocmask(SIG_BLOCK, &set, NULL));
	send_byte(channel);
	must(sigwaitinfo(&set, &info));
	expect_equal(info.si_code, CLD_KILLED);
	expect_equal(info.si_status, SIGBUS);
	expect_equal(wait_status(child), SIGBUS);
	expect_equal(count_in_file(path, NEW), size - PAGE);
}

static void full_msync(void)
{
	create();
	store_away();
	fill_file_system();
	expect_equal(or_errno(msync(memory, size, MS_SYNC)), -ENOSPC);
	must(unlink(FILLER));
	must(msync(memory, size, MS_SYNC));
	expect_away();
	expect_equal(count_in_file(path, NEW), size);
}

static void full_sync(void)
{
	create();
	store_away();
	fill_file_system();
	expect_equal(or_errno(syscall(SYS_sync)), 0);
	must(unlink(FILLER));
}

static void full_return(void)
{
	struct call opener = CALL(SYS_open, (long)path, O_RDONLY);

	create();
	if (in_child()) {
		store_away();
		fill_file_system();
		expect_equal(or_errno(munmap(memory, size)), -ENOMEM);
		expect_equal(count(memory, NEW), size);
		yield_to_parent();
		exit(0);
	}
	receive_byte(channel);
	start_call(&opener);
	await(opener.done || is_in_call(opener.tid, SYS_open));
	expect_on(child, target_node);
	expect_equal(opener.done, false);
	must(unlink(FILLER));
	expect(finish_call(&opener) >= 0, "open() returned %ld", opener.result);
	expect_equal(count_in_file(path, NEW), size);
	send_byte(channel);
	expect_stored(EXITED(0));
}

/* The fault point "writeback". */

static void fault_exit(void)
{
	create();
	start_writer();
	write_text(FAULT, "writeback");
	send_byte(channel);
	expect_equal(wait_status(child), SIGKILL);
	expect_equal(count_in_file(path, OLD), size - PAGE);
}

static void fault_exec(void)
{
	create();
	if (in_child()) {
		store_away();
		write_text(FAULT, "writeback");
		must(execl("/bin/true", "true", NULL));
	}
	expect_stored(SIGKILL);
}

static void fault_survived(void)
{
	create();
	store_away();
	write_text(FAULT, "writeback");
	expect_equal(or_errno(msync(memory, size, MS_SYNC)), -EIO);
	write_text(FAULT, "writeback");
	expect_equal(or_errno(munmap(memory, size)), -ENOMEM);
	expect_away();
	expect_equal(count_in_file(path, NEW), size);
}

/* The scenario acts on the other node after the line "stored", and then sends SIGUSR1. */

static void await_scenario(void)
{
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, SIGUSR1);
	must(sigprocmask(SIG_BLOCK, &set, NULL));
	puts("stored");
	must(sigwaitinfo(&set, NULL));
}

static void guest_killed(void)
{
	create();
	start_writer();
	await_scenario();
	expect_stored(SIGKILL);
}

static void outage(void)
{
	create();
	start_writer();
	await_scenario();
	must(kill(child, SIGKILL));
	await(strstr(proc_text(child, "stack"), "terminate"));
	expect_equal(waitpid(child, NULL, WNOHANG), 0);
	puts("exiting");
	expect_stored(SIGKILL);
}

static void node_lost(void)
{
	create();
	start_writer();
	await_scenario();
	expect_equal(count_in_file(path, OLD), size - PAGE);
	expect_equal(wait_status(child), SIGKILL);
}

/* Other processes, and calls that use the mapping. */

/* A member exits without page table entries; then the writeback of the last member fails. */
static void member_exit(void)
{
	create();
	if (in_child()) {
		memory = map(path);
		go_away_with(memory);
		if (in_child()) {
			memset(memory, NEW, size);
			must(madvise(memory, size, MADV_DONTNEED));
			exit(0);
		}
		probe_reap(child);
		expect_away();
		write_text(FAULT, "writeback");
		exit(0);
	}
	expect_stored(SIGKILL);
}

static void size_limit(void)
{
	create();
	start_writer();
	must(prlimit(child, RLIMIT_FSIZE, &(struct rlimit){ PAGE, PAGE }, NULL));
	send_byte(channel);
	expect_stored(EXITED(0));
}

static void set_times(void)
{
	const struct timespec times[] = { { .tv_sec = 1000 }, { .tv_sec = 1000 } };
	struct stat status;

	create();
	if (in_child()) {
		store_away();
		must(utimensat(AT_FDCWD, path, times, 0));
		expect_away();
		exit(0);
	}
	expect_stored(EXITED(0));
	must(stat(path, &status));
	expect_equal(status.st_mtime, times[1].tv_sec);
}

static void stop_child(void)
{
	must(kill(child, SIGSTOP));
	must(waitpid(child, NULL, WUNTRACED));
}

static void second_writer(void)
{
	create();
	start_writer();
	stop_child();
	memory = map(path);
	expect_equal(count(memory, NEW), size);
	memset(memory, OLD, size);
	must(kill(child, SIGKILL));
	expect_equal(wait_status(child), SIGKILL);
	expect_equal(count_in_file(path, OLD), size);
}

/* The delay varies the stage of the return. Every stage must give the same result. */
static void killed_returning(void)
{
	char request[32];

	create();
	for (probe_round = 0; probe_round < 8; probe_round++) {
		must(truncate(path, 0));
		if (in_child()) {
			start_idle_threads(3);
			store_away();
			yield_to_parent();
			exit(0);
		}
		receive_byte(channel);
		snprintf(request, sizeof(request), "/proc/%d/goto", child);
		write_text(request, "home");
		usleep(1000 << probe_round);
		must(probe_round & 1 ? write(channel, "x", 1) : kill(child, SIGKILL));
		expect_stored(probe_round & 1 ? EXITED(0) : SIGKILL);
	}
}

/* The arguments are too large to travel with the call, so the deputy faults on the mapping. */
static void large_call(void)
{
	static char buffer[2 << 20];
	struct iovec parts[2] = { [1] = { buffer, sizeof(buffer) } };
	int fd = must(memfd_create("copy", 0));

	create();
	store_away();
	parts[0] = (struct iovec){ memory, size };
	expect_equal(writev(fd, parts, 2), size + sizeof(buffer));
	expect_equal(pread(fd, buffer, size, 0), size);
	expect_equal(count(buffer, NEW), size);
	go_away_with(memory);
	memset(memory, OLD, size);
	expect_equal(preadv(fd, parts, 2, 0), size + sizeof(buffer));
	expect_equal(count(memory, NEW), size);
}

/* Restarted calls. */

/* Starts a poll() for a new pipe, and returns the end to write to. */
static int start_poll(struct call *call, struct pollfd *entry)
{
	int ends[2];

	must(pipe(ends));
	*entry = (struct pollfd){ .fd = ends[0], .events = POLLIN };
	*call = CALL(SYS_poll, (long)entry, 1, 2 * TIMEOUT_MS);
	start_call(call);
	await(is_in_call(call->tid, SYS_poll));
	return ends[1];
}

static void two_polls(void)
{
	struct pollfd *entries = must(mmap(NULL, PAGE, READ_WRITE, ANONYMOUS, -1, 0));
	volatile int *counter = (void *)(entries + 2);
	struct call calls[2];
	int wake[2];

	for (probe_round = 0; probe_round < 3; probe_round++) {
		for (int i = 0; i < 2; i++)
			wake[i] = start_poll(&calls[i], &entries[i]);
		go_away();
		for (int i = 0; i < 2; i++)
			await(is_in_call(calls[i].tid, SYS_restart_syscall));
		for (int i = 0; i < 2; i++)
			send_byte(wake[i]);
		for (int i = *counter; !calls[0].done || !calls[1].done; i++)
			expect_equal((*counter)++, i);
		for (int i = 0; i < 2; i++) {
			expect_equal(finish_call(&calls[i]), 1);
			expect_equal(entries[i].revents, POLLIN);
		}
		expect_away();
		go_home();
	}
}

/* One member's poll() array shares a page with a byte that another member changes. */
static void family_poll(void)
{
	create();
	store_away();
	if (in_child()) {
		struct pollfd *entry = (void *)(memory + 64);

		*entry = (struct pollfd){ .fd = channel, .events = POLLIN };
		expect_equal(poll(entry, 1, 2 * TIMEOUT_MS), 1);
		expect_equal(entry->revents, POLLIN);
		exit(0);
	}
	await(is_in_call(child, SYS_poll));
	expect_on(child, target_node);
	stop_child();
	must(kill(child, SIGCONT));
	await(is_in_call(child, SYS_restart_syscall) && strstr(proc_text(child, "wchan"), "poll"));
	*memory = 1;
	must(msync(memory, PAGE, MS_SYNC));
	*memory = 2;
	send_byte(channel);
	probe_reap(child);
	expect_equal(*memory, 2);
}

static void continued_futex(void)
{
	if (in_child()) {
		struct timespec timeout = { .tv_sec = 2 * TIMEOUT_MS / 1000 };
		int word = 0;
		struct call wait = CALL(SYS_futex, (long)&word, FUTEX_WAIT_PRIVATE, 0,
					(long)&timeout);

		start_call(&wait);
		await(is_in_call(wait.tid, SYS_futex));
		yield_to_parent();
		await(is_in_call(wait.tid, SYS_restart_syscall));
		go_away();
		/* The kernel holds this thread for at most 100 ms until the other one waits again. */
		await(syscall(SYS_futex, &word, FUTEX_WAKE_PRIVATE, 1, 0, 0, 0) == 1);
		expect_equal(finish_call(&wait), 0);
		expect_away();
		exit(0);
	}
	receive_byte(channel);
	stop_child();
	must(kill(child, SIGCONT));
	send_byte(channel);
	probe_reap(child);
}

/* vfork() children that need their home. */

static int needs_home(void *finished)
{
	long result;

	yield_to_parent();
	result = or_errno(syscall(SYS_shmdt, NULL));
	*(bool *)finished = true;
	return result == -EINVAL ? 0 : 100 - result;
}

static void *spawn(void *unused)
{
	char *stack = must(mmap(NULL, 16 * PAGE, READ_WRITE, ANONYMOUS, -1, 0));
	bool finished = false;
	pid_t pid = must(clone(needs_home, stack + 16 * PAGE, CLONE_VM | CLONE_VFORK | SIGCHLD,
			       &finished));

	expect_equal(finished, true);
	probe_reap(pid);
	return unused;
}

/* Leaves the threads of a guest blocked in vfork(), and returns their number. */
static int start_vforks(void)
{
	int children = atoi(next_argument());

	if (in_child()) {
		pthread_t threads[children];

		go_away();
		for (int i = 0; i < children; i++)
			threads[i] = start_thread(spawn, NULL);
		for (int i = 0; i < children; i++)
			join_thread(threads[i]);
		expect_on(getpid(), 0);
		exit(0);
	}
	for (int i = 0; i < children; i++)
		receive_byte(channel);
	expect_on(child, target_node);
	return children;
}

/* One child needs its home while the others are blocked. */
static void vforks(void)
{
	for (int left = start_vforks(); left; left--) {
		send_byte(channel);
		if (left > 1)
			await(!node_of(child));
	}
	probe_reap(child);
}

static void orphans(void)
{
	int children;

	must(prctl(PR_SET_CHILD_SUBREAPER, 1));
	children = start_vforks();
	must(kill(child, SIGKILL));
	expect_equal(wait_status(child), SIGKILL);
	while (children--) {
		send_byte(channel);
		expect_equal(wait_status(-1), EXITED(0));
	}
}

CASES(NAMED(full_exit), NAMED(full_allocated), NAMED(full_msync), NAMED(full_sync),
      NAMED(full_return), NAMED(fault_exit), NAMED(fault_exec), NAMED(fault_survived),
      NAMED(guest_killed), NAMED(outage), NAMED(node_lost), NAMED(member_exit), NAMED(size_limit),
      NAMED(second_writer), NAMED(killed_returning), NAMED(large_call), NAMED(two_polls),
      NAMED(family_poll), NAMED(continued_futex), NAMED(vforks), NAMED(orphans),
      NAMED(set_times))

// SPDX-License-Identifier: GPL-2.0-only
/* System calls and migrations during which the other threads of the process keep running. */
#include "integrity.h"
#include <sys/epoll.h>
#include <sys/socket.h>

static atomic_bool stop;
static atomic_long progress;

/* A blocked call waits for input on ends[0]. */
static int ends[2];

static void block(struct call *call)
{
	start_call(call);
	await(is_in_call(call->tid, call->nr));
}

static long unblock(struct call *call)
{
	send_byte(ends[1]);
	return finish_call(call);
}

static void change_pollfds(long nr, long no_timeout)
{
	struct pollfd fds[] = { { ends[0], POLLIN, 0 }, { -1, 0, POLLERR } };
	struct call call = CALL(nr, (long)fds, 2, no_timeout);

	block(&call);
	fds[0].events = POLLPRI;
	fds[1].fd = ends[1];
	fds[1].events = POLLOUT;
	expect_away();
	expect_equal(unblock(&call), 1);
	expect_equal(fds[0].events, POLLPRI);
	expect_equal(fds[0].revents, POLLIN);
	expect_equal(fds[1].fd, ends[1]);
	expect_equal(fds[1].events, POLLOUT);
	expect_equal(fds[1].revents, 0);
}

static void during_poll(void)
{
	change_pollfds(SYS_poll, -1);
}

static void during_ppoll(void)
{
	change_pollfds(SYS_ppoll, 0);
}

static void during_recvmsg(void)
{
	char data[4] = "...", other[4] = "...";
	struct iovec vector = { data, 3 };
	struct msghdr header = { .msg_iov = &vector, .msg_iovlen = 1 };
	struct call call = CALL(SYS_recvmsg, ends[0], (long)&header);

	block(&call);
	data[2] = '!';
	vector.iov_base = other;
	header = (struct msghdr){ other, 5, NULL, 7, other, 9, MSG_OOB };
	expect_away();
	expect_equal(unblock(&call), 1);
	expect(!strcmp(data, "x.!") && !strcmp(other, "..."), "found %s and %s", data, other);
	expect(header.msg_name == other && header.msg_control == other && !header.msg_iov &&
	       vector.iov_base == other, "a pointer has its old value");
	expect_equal(header.msg_namelen, 5);
	expect_equal(header.msg_iovlen, 7);
	expect_equal(header.msg_controllen, 0);
	expect_equal(header.msg_flags, 0);
}

static void during_read(void)
{
	char data[4] = "...";
	struct call call = CALL(SYS_read, ends[0], (long)data, 3);

	block(&call);
	strcpy(data, "!!!");
	expect_away();
	expect_equal(unblock(&call), 1);
	expect(!strcmp(data, "x!!"), "found %s", data);
}

static void during_epoll_wait(void)
{
	struct epoll_event wanted = { EPOLLIN, { .u64 = 5 } }, events[2] = {};
	int epoll = must(epoll_create1(0));
	struct call call = CALL(SYS_epoll_wait, epoll, (long)events, 2, -1);

	must(epoll_ctl(epoll, EPOLL_CTL_ADD, ends[0], &wanted));
	block(&call);
	events[1].data.u64 = 7;
	expect_away();
	expect_equal(unblock(&call), 1);
	expect_equal(events[0].data.u64, 5);
	expect_equal(events[1].data.u64, 7);
}

/* waitid() writes single fields, even unchanged ones, and skips the padding after si_code. */
static void during_waitid(void)
{
	pid_t child = probe_helper();
	siginfo_t info = {};
	int *padding = (int *)&info + 3;
	struct call call = CALL(SYS_waitid, P_PID, child, (long)&info, WEXITED);

	if (!child) {
		receive_byte(ends[0]);
		exit(3);
	}
	block(&call);
	*padding = info.si_errno = 7;
	expect_away();
	expect_equal(unblock(&call), 0);
	expect_equal(info.si_status, 3);
	expect_equal(info.si_errno, 0);
	expect_equal(*padding, 7);
}

/* A completed sleep does not write the remaining time. Sleeps grow until one spans the store. */
static void during_nanosleep(void)
{
	bool spanned = false;

	for (long ms = 100; !spanned; ms *= 2) {
		struct timespec length = { ms / 1000, ms % 1000 * MILLISECOND }, remaining = {};
		struct call call = CALL(SYS_nanosleep, (long)&length, (long)&remaining);

		start_call(&call);
		await(call.done || is_in_call(call.tid, call.nr));
		remaining.tv_sec = 7;
		spanned = is_in_call(call.tid, call.nr);
		expect_away();
		expect_equal(finish_call(&call), 0);
		expect_equal(remaining.tv_sec, 7);
	}
}

static void argument(void)
{
	static const struct named calls[] = {
		{ "poll", during_poll },
		{ "ppoll", during_ppoll },
		{ "recvmsg", during_recvmsg },
		{ "read", during_read },
		{ "epoll_wait", during_epoll_wait },
		{ "waitid", during_waitid },
		{ "nanosleep", during_nanosleep },
	};

	must(socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
	go_away();
	choose(calls)->run();
}

static void closed_fd(void)
{
	struct call call;
	char byte = 0;
	int other[2];

	signal(SIGPIPE, SIG_IGN);
	must(pipe(ends));
	call = CALL(SYS_read, ends[0], (long)&byte, 1);
	block(&call);
	must(close(ends[0]));
	must(pipe(other));
	expect_equal(other[0], ends[0]);
	must(write(other[1], "y", 1));
	request_migration(target_node, NULL);
	if (node_of(getpid()) != target_node) {
		const char *record = proc_text(getpid(), "migration");

		expect(strstr(record, "reason: closed_fd\n"), "%s", record);
	}
	expect_equal(unblock(&call), 1);
	expect_equal(byte, 'x');
	/* The stay reason ends with the call. */
	go_away();
}

static void same_fd(void)
{
	struct call call;
	char byte = 0;

	must(pipe(ends));
	call = CALL(SYS_read, ends[0], (long)&byte, 1);
	go_away();
	block(&call);
	must(dup2(must(dup(ends[0])), ends[0]));
	go_home();
	expect_equal(unblock(&call), 1);
}

static atomic_int ticks[2];

static void count_tick(int sig)
{
	ticks[sig == SIGUSR2]++;
}

/* Both timers are faster than a round trip, so their handlers nest. */
static void fast_timers(void)
{
	const struct itimerspec period = { { .tv_nsec = 400000 }, { .tv_nsec = 400000 } };
	timer_t timers[2];

	go_away();
	for (int i = 0; i < 2; i++) {
		struct sigevent event = { .sigev_signo = i ? SIGUSR2 : SIGUSR1 };

		signal(event.sigev_signo, count_tick);
		must(timer_create(CLOCK_MONOTONIC, &event, &timers[i]));
		must(timer_settime(timers[i], 0, &period, NULL));
	}
	while (ticks[0] < 10 || ticks[1] < 10)
		;
	for (int i = 0; i < 2; i++)
		must(timer_delete(timers[i]));
	expect_away();
}

static void *call_until_stopped(void *unused)
{
	while (!stop)
		syscall(SYS_getppid);
	return unused;
}

static void own_memory(void)
{
	static char text[3 * PAGE], copy[3 * PAGE];
	int fd = must(open("/proc/self/mem", O_RDONLY));
	pthread_t callers[3];

	memset(text, 'x', sizeof(text));
	for (size_t i = 0; i < ARRAY_SIZE(callers); i++)
		callers[i] = start_thread(call_until_stopped, NULL);
	go_away();
	for (probe_round = 0; probe_round < 400; probe_round++) {
		expect_equal(or_errno(pread(fd, copy, sizeof(copy), (long)text)), sizeof(copy));
		expect_equal(memcmp(copy, text, sizeof(text)), 0);
	}
	stop = true;
	for (size_t i = 0; i < ARRAY_SIZE(callers); i++)
		join_thread(callers[i]);
}

static void *read_until_stopped(void *memory)
{
	volatile char *byte = memory, first = *byte;

	for (; !stop; progress++)
		expect_equal(*byte, first);
	return NULL;
}

static void replace_under_reader(int flags, int fd)
{
	void *memory = must(mmap(NULL, 4 * PAGE, PROT_READ, flags, fd, 0));
	pthread_t reader;

	stop = false;
	reader = start_thread(read_until_stopped, memory);
	for (probe_round = 0; probe_round < 100; probe_round++) {
		progress = 0;
		await(progress);
		must(mmap(memory, 4 * PAGE, PROT_READ, flags | MAP_FIXED, fd, 0));
	}
	stop = true;
	join_thread(reader);
	expect_away();
}

static void map_fixed(void)
{
	go_away();
	replace_under_reader(MAP_PRIVATE, must(open("/bin/sh", O_RDONLY)));
	replace_under_reader(ANONYMOUS, -1);
}

static void unknown_call(void)
{
	static const long numbers[] = { 400, 4000, INT_MAX, INT_MIN, -513, -2, -1 };

	for (int threads = 0; threads < 2; threads++) {
		start_idle_threads(threads);
		for (probe_round = 0; probe_round < ARRAY_SIZE(numbers); probe_round++) {
			go_away();
			expect_equal(or_errno(syscall(numbers[probe_round])), -ENOSYS);
		}
	}
}

static void *count_after_barrier(void *barrier)
{
	pthread_barrier_wait(barrier);
	progress++;
	pthread_barrier_wait(barrier);
	return NULL;
}

static void many_threads(void)
{
	pthread_barrier_t barrier;
	pthread_t threads[1000];

	pthread_barrier_init(&barrier, NULL, ARRAY_SIZE(threads) + 1);
	for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
		threads[i] = start_thread(count_after_barrier, &barrier);
	go_away();
	pthread_barrier_wait(&barrier);
	await(progress == ARRAY_SIZE(threads));
	expect_away();
	go_home();
	pthread_barrier_wait(&barrier);
	for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
		join_thread(threads[i]);
}

/* Other processes keep the threads waiting for a processor when they should quiesce. */
static void loaded_home(void)
{
	for (int i = 0; i < 24; i++)
		if (!probe_helper())
			read_until_stopped("");
	for (int i = 0; i < 4; i++)
		start_thread(read_until_stopped, "");
	for (probe_round = 0; probe_round < 3; probe_round++) {
		go_away();
		go_home();
	}
}

/* Remains a threaded guest until the scenario hangs up. */
static void resident(void)
{
	start_idle_threads(2);
	go_away();
	probe_ready();
	while (probe_more())
		expect_away();
}

CASES(NAMED(argument), NAMED(closed_fd), NAMED(map_fixed), NAMED(unknown_call),
      NAMED(many_threads), NAMED(loaded_home), NAMED(resident), NAMED(same_fd), NAMED(own_memory),
      NAMED(fast_timers))

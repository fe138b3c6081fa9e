// SPDX-License-Identifier: GPL-2.0-only
/*
 * Chains of processes pass a known stream through pipes, and verify every byte.
 *
 *	probe-pipes_exerciser NODE exercise CHAINS MEBIBYTES SEED
 *
 * A stage alternates long runs of read() and write() with other uses of its pipes. The parent
 * stays at home, and signals, stops, inspects and migrates the stages as they progress. It uses
 * NODE and the next node. Every second chain ends with SIGPIPE instead of the end of the stream.
 */
#include "integrity.h"
#include <sys/ioctl.h>
#include <sys/uio.h>

#define MAX_STAGES 4
#define LARGEST (64 * PAGE)
/* The stream repeats after this prime number of bytes. */
#define PERIOD 300007
/* The descriptors of a stage. */
#define INPUT 20
#define OUTPUT 21

static union {
	uint64_t words[(PERIOD + LARGEST) / 8 + 1];
	unsigned char bytes[PERIOD + LARGEST];
} stream;
static unsigned char buffer[LARGEST];

static uint64_t seed, draws;
static int stages, common_node, progress[2];
static pid_t pids[MAX_STAGES], stray;
static long stream_length;
static bool breaks;

/* The state of a stage. */
static int stage;
static long received, sent, usual_size;
static volatile sig_atomic_t handled, interrupts, is_broken;

static long draw(long limit)
{
	return probe_pattern(seed, draws++) % limit;
}

static long smaller(long one, long other)
{
	return one < other ? one : other;
}

static long draw_size(void)
{
	if (usual_size > PAGE && !draw(12))
		return 1 + draw(LARGEST);
	return draw(16) ? 1 + draw(usual_size) : PAGE - 1 + draw(3);
}

static bool is_first(void)
{
	return !stage;
}

static bool is_last(void)
{
	return stage == stages - 1;
}

/* In a chain that breaks, only the last stage ends of its own accord. */
static long limit(void)
{
	return breaks && !is_last() ? LONG_MAX : stream_length;
}

static void on_signal(int number)
{
	handled++;
	interrupts += number == SIGUSR1;
	is_broken |= number == SIGPIPE;
}

static void handle(int number, int flags)
{
	struct sigaction action = { .sa_handler = on_signal, .sa_flags = flags };

	must(sigaction(number, &action, NULL));
}

static void receive(int fd, long size, bool as_vector)
{
	struct iovec parts[] = { { buffer, size / 2 }, { buffer + size / 2, size - size / 2 } };
	int before = interrupts;
	long length = or_errno(as_vector ? readv(fd, parts, 2) : read(fd, buffer, size));

	if (length == -EINTR && interrupts != before)
		return;
	expect(length > 0 && length <= size, "stage %d: %ld for a read of %ld at %ld", stage,
	       length, size, received);
	expect(!memcmp(buffer, stream.bytes + received % PERIOD, length),
	       "stage %d: other data in %ld bytes at %ld", stage, length, received);
	received += length;
}

static void send_bytes(int fd, long size, bool as_vector)
{
	unsigned char *data = stream.bytes + sent % PERIOD;
	struct iovec parts[] = { { data, size / 2 }, { data + size / 2, size - size / 2 } };
	int handled_before = handled, before = interrupts;
	long length = or_errno(as_vector ? writev(fd, parts, 2) : write(fd, data, size));

	if (length == -EINTR && interrupts != before)
		return;
	if (length == -EPIPE && breaks && is_broken)
		_exit(0);
	expect(length == size || (length > 0 && size > PIPE_BUF && handled != handled_before),
	       "stage %d: %ld for a write of %ld at %ld", stage, length, size, sent);
	sent += length;
}

static bool is_done(void)
{
	return (is_last() ? received : sent) >= limit();
}

/* Makes one write with the reads that it needs, or one read in the last stage. */
static void step(int input, int output, bool as_vector)
{
	long size = smaller(draw_size(), limit() - (is_last() ? received : sent));

	if (is_done())
		return;
	if (is_last()) {
		receive(input, size, as_vector);
		return;
	}
	while (!is_first() && received < sent + size)
		receive(input, draw_size(), as_vector);
	send_bytes(output, size, as_vector);
}

/* Other uses, of the input or the output @fd. */

static void by_poll(int fd)
{
	struct pollfd wanted = { fd, fd == INPUT ? POLLIN : POLLOUT, 0 };

	while (poll(&wanted, 1, -1) < 0)
		expect(errno == EINTR, "%s", strerror(errno));
	expect(wanted.revents & (wanted.events | POLLHUP | POLLERR), "%#x", wanted.revents);
}

/* A read returns what FIONREAD has counted, as far as it fits. */
static void by_fionread(int fd)
{
	long before = received;
	int count;

	must(ioctl(fd, FIONREAD, &count));
	if (fd == OUTPUT || !count)
		return;
	receive(fd, smaller(count, LARGEST), false);
	expect_equal(received - before, smaller(count, LARGEST));
}

/* The largest capacity is too large to be lent. */
static void by_resize(int fd)
{
	long size = PAGE << draw(8), result = or_errno(fcntl(fd, F_SETPIPE_SZ, size));

	expect(result == size || result == -EBUSY, "%ld for a capacity of %ld", result, size);
}

static void by_dup(int fd)
{
	int copy = must(dup(fd));

	step(fd == INPUT ? copy : INPUT, fd == OUTPUT ? copy : OUTPUT, false);
	step(INPUT, OUTPUT, false);
	must(dup2(copy, fd));
	must(close(copy));
}

static void by_vector(__attribute__((unused)) int fd)
{
	step(INPUT, OUTPUT, true);
}

/* The child transfers the next bytes, unless a write could end it with SIGPIPE. */
static void by_fork(int fd)
{
	long *position = fd == INPUT ? &received : &sent;
	long end = fd == INPUT || is_first() ? limit() : received;
	pid_t child;

	end = fd == OUTPUT && breaks ? sent : smaller(*position + draw_size(), end);
	child = probe_helper();
	if (!child) {
		while (*position < end)
			(fd == INPUT ? receive : send_bytes)(fd, end - *position, false);
		_exit(0);
	}
	probe_reap(child);
	*position = end;
}

static void work(void)
{
	static void (*const uses[])(int fd) = {
		by_poll, by_fionread, by_resize, by_dup, by_vector, by_fork,
	};
	static const long sizes[] = { 16, 512, PAGE, 2 * PAGE, 4 * PAGE };
	long length;
	int fd;

	if (draw(2))
		handle(SIGPIPE, SA_RESTART);
	go_away();
	while (!is_done()) {
		usual_size = sizes[draw(ARRAY_SIZE(sizes))];
		for (long steps = 30 + draw(120); steps; steps--)
			step(INPUT, OUTPUT, false);
		fd = is_last() || (!is_first() && draw(2)) ? INPUT : OUTPUT;
		if (!is_done())
			uses[draw(ARRAY_SIZE(uses))](fd);
		must(write(progress[1], &(char){ stage }, 1));
	}
	if (!is_first() && !breaks) {
		while ((length = or_errno(read(INPUT, buffer, 1))) == -EINTR)
			;
		expect(!length && received == stream_length, "stage %d: %ld at %ld", stage, length,
		       received);
	}
	_exit(0);
}

/* The parent. A stage may have ended at any time, so these requests may fail. */

static void move(pid_t pid, int node)
{
	char path[64];
	int fd;

	snprintf(path, sizeof(path), "/proc/%d/goto", pid);
	fd = target_node ? open(path, O_WRONLY) : -1;
	if (fd < 0)
		return;
	dprintf(fd, "%d", node);
	must(close(fd));
}

static void stop(pid_t pid)
{
	siginfo_t event;

	must(kill(pid, SIGSTOP));
	must(waitid(P_PID, pid, &event, WSTOPPED | WEXITED | WNOWAIT));
	must(kill(pid, SIGCONT));
}

static void inspect(pid_t pid, int number)
{
	int process = must(syscall(SYS_pidfd_open, pid, 0)), fd, count;
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/fd/%d", pid, number);
	fd = draw(2) ? open(path, O_RDONLY | O_NONBLOCK) :
		       syscall(SYS_pidfd_getfd, process, number, 0);
	must(close(process));
	if (fd < 0)
		return;
	must(ioctl(fd, FIONREAD, &count));
	must(close(fd));
}

/* A stage that leaves the others returns at the next call, so that most pipes can be lent. */
static void disturb(void)
{
	pid_t pid = pids[draw(stages)];

	if (stray)
		move(stray, common_node);
	stray = 0;
	switch (draw(12)) {
	case 0:
		must(kill(pid, SIGUSR1));
		break;
	case 1:
		must(kill(pid, SIGUSR2));
		break;
	case 2:
		stop(pid);
		break;
	case 3:
		inspect(pid, draw(2) ? INPUT : OUTPUT);
		break;
	case 4:
		move(stray = pid, draw(2) ? 1 : 2 * target_node + 1 - common_node);
		break;
	case 5:
		common_node = target_node + draw(2);
		for (int i = 0; i < stages; i++)
			move(pids[i], common_node);
	}
}

static void start_stages(void)
{
	int ends[2];

	for (stage = 0; stage < stages; stage++) {
		uint64_t own_seed = draw(LONG_MAX);

		if (!is_last()) {
			must(pipe(ends));
			must(dup2(ends[1], OUTPUT));
			must(close(ends[1]));
		}
		pids[stage] = probe_helper();
		if (!pids[stage]) {
			if (!is_last())
				must(close(ends[0]));
			seed = own_seed;
			work();
		}
		if (is_last()) {
			must(close(INPUT));
		} else {
			must(close(OUTPUT));
			must(dup2(ends[0], INPUT));
			must(close(ends[0]));
		}
	}
}

static void run_chain(void)
{
	struct pollfd news = { .events = POLLIN };
	int started = 0;
	long length;

	common_node = target_node;
	stray = 0;
	must(pipe(progress));
	start_stages();
	must(close(progress[1]));
	news.fd = progress[0];
	do {
		expect(must(poll(&news, 1, TIMEOUT_MS)), "the chain hangs");
		length = must(read(progress[0], buffer, PAGE));
		for (long i = 0; i < length; i++)
			started |= 1 << buffer[i];
		/* A request would overtake the first migration of a stage. */
		if (started == (1 << stages) - 1)
			disturb();
	} while (length);
	must(close(progress[0]));
	for (stage = 0; stage < stages; stage++) {
		int status = wait_status(pids[stage]);

		expect(!status || (status == SIGPIPE && breaks && !is_last()),
		       "stage %d has the status %#x", stage, status);
	}
}

static void exercise(void)
{
	unsigned long chains = atol(next_argument());
	uint64_t first_seed;

	stream_length = atol(next_argument()) << 20;
	first_seed = strtoull(next_argument(), NULL, 0);
	for (size_t i = 0; i < ARRAY_SIZE(stream.words); i++)
		stream.words[i] = probe_pattern(first_seed, i);
	memcpy(stream.bytes + PERIOD, stream.bytes, LARGEST);
	handle(SIGUSR1, 0);
	handle(SIGUSR2, SA_RESTART);
	/* Linux ends a partial write at a stop. This handler tells the stage of the stop. */
	handle(SIGCONT, SA_RESTART);
	for (probe_round = 0; probe_round < chains; probe_round++) {
		seed = probe_pattern(first_seed, probe_round);
		draws = 0;
		stages = 2 + draw(MAX_STAGES - 1);
		breaks = probe_round & 1;
		run_chain();
	}
}

CASES(NAMED(exercise))

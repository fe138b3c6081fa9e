// SPDX-License-Identifier: GPL-2.0-only
/* The offset of a local descriptor that becomes shared. See deferred.h for the usage. */
#include "deferred.h"
#include <sys/socket.h>

static int sockets[2];

/* The agent's copy of a descriptor of the guest. */
static int copy;

/* Each function by_*() gets a descriptor whose open() and first read() are in the journal. */

static void by_dup(int fd)
{
	int other = must(dup(fd));

	for (int i = 1; i < 7; i++)
		expect_chunk(i & 1 ? other : fd, i);
	must(close(other));
	expect_chunk(fd, 7);
}

static void by_fork(int fd)
{
	for (int i = 1; i < 7; i += 3) {
		pid_t child = probe_helper();

		if (!child) {
			expect_chunk(fd, i);
			_exit(0);
		}
		probe_reap(child);
		expect_chunk(fd, i + 1);
		expect_chunk(fd, i + 2);
	}
}

static long read_copy(long number)
{
	expect_chunk(copy, number);
	return 0;
}

static long close_copy(__attribute__((unused)) long unused)
{
	return must(close(copy));
}

/* The guest and the agent take turns in reading, from chunk @first on. */
static void alternate(int fd, int first)
{
	for (int i = first; i < first + 9; i += 3) {
		expect_chunk(fd, i);
		expect_chunk(fd, i + 1);
		at_home(read_copy, i + 2);
	}
	at_home(close_copy, 0);
	expect_chunk(fd, first + 9);
}

/* Sends @fd, or receives a descriptor if @fd is negative. Returns the descriptor. */
static int pass_descriptor(int socket, int fd)
{
	union {
		struct cmsghdr header;
		char bytes[CMSG_SPACE(sizeof(int))];
	} control = { .header = { CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS } };
	struct msghdr message = {
		.msg_iov = &(struct iovec){ &(char){ 0 }, 1 }, .msg_iovlen = 1,
		.msg_control = &control, .msg_controllen = sizeof(control),
	};

	memcpy(CMSG_DATA(&control.header), &fd, sizeof(fd));
	expect_equal(fd < 0 ? recvmsg(socket, &message, 0) : sendmsg(socket, &message, 0), 1);
	memcpy(&fd, CMSG_DATA(&control.header), sizeof(fd));
	return fd;
}

static long receive_copy(long number)
{
	copy = pass_descriptor(sockets[1], -1);
	return read_copy(number);
}

static void by_socket(int fd)
{
	pass_descriptor(sockets[0], fd);
	at_home(receive_copy, 1);
	alternate(fd, 2);
}

static long take_copy(long fd)
{
	int process = must(syscall(SYS_pidfd_open, guest, 0));

	copy = must(syscall(SYS_pidfd_getfd, process, fd, 0));
	must(close(process));
	return read_copy(1);
}

static void by_pidfd(int fd)
{
	at_home(take_copy, fd);
	alternate(fd, 2);
}

static void by_pidfd_computing(int fd)
{
	ask_home(take_copy, fd);
	compute();
	alternate(fd, 2);
}

static void by_return(int fd)
{
	go_home();
	expect_chunk(fd, 1);
	leave();
	expect_chunk(fd, 2);
	expect_chunk(fd, 3);
	expect_equal(lseek(fd, 0, SEEK_CUR), 4 * CHUNK);
}

static long send_home(__attribute__((unused)) long unused)
{
	char path[64];
	int fd;

	if (!target_node)
		return 0;
	snprintf(path, sizeof(path), "/proc/%d/goto", guest);
	fd = must(open(path, O_WRONLY));
	must(write(fd, "home", 4));
	must(close(fd));
	await(!node_of(guest));
	return 0;
}

/* Here no call of the guest carries the last offset. */
static void by_recall(int fd)
{
	expect_stayed();
	ask_home(send_home, 0);
	expect_chunk(fd, 1);
	compute();
	expect_chunk(fd, 2);
	leave();
}

/* A process that shares an open file continues at the offset of the guest's local reads. */
static void offsets(void)
{
	static void (*const ways[])(int fd) = {
		by_dup, by_fork, by_socket, by_pidfd, by_pidfd_computing, by_recall, by_return,
	};

	must(socketpair(AF_UNIX, SOCK_STREAM, 0, sockets));
	begin();
	create("file");
	leave();
	for (probe_round = 0; probe_round < ARRAY_SIZE(ways); probe_round++) {
		int fd;

		warm("file");
		fd = open_and_read("file");
		ways[probe_round](fd);
		must(close(fd));
		expect_stayed();
	}
}

/* A new program inherits the offset of a cached open, but not one that has O_CLOEXEC. */
static void exec(void)
{
	char node[16], kept[16], closed[16];

	begin();
	create("file");
	leave();
	with_trips(0)
		must(close(must(open("file", O_RDONLY | O_CLOEXEC))));
	warm("file");
	snprintf(node, sizeof(node), "%d", target_node);
	snprintf(kept, sizeof(kept), "%d", open_and_read("file"));
	snprintf(closed, sizeof(closed), "%d", must(open("file", O_RDONLY | O_CLOEXEC)));
	must(execl("/proc/self/exe", program_invocation_name, node, "inherited", kept, closed,
		   NULL));
}

/* inherited KEPT CLOSED: the second half of exec(). */
static void inherited(void)
{
	int kept = atoi(next_argument());

	expect_chunk(kept, 1);
	expect_equal(or_errno(fcntl(atoi(next_argument()), F_GETFD)), -EBADF);
	expect_away();
}

CASES(NAMED(offsets), NAMED(exec), NAMED(inherited))

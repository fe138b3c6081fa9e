// SPDX-License-Identifier: GPL-2.0-only
/*
 * Execute file operations, one per line of stdin: see tests/cluster/fixtures/fileops.py.
 *
 * Prints ">" before each operation. The result follows after "=": a number, text in double quotes,
 * the name of an errno, or SIGBUS. A mapping is identified by the descriptor that it was made from.
 * Control characters in text, NUL included, are printed as dots.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/fs.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#define MAX_ARGS	5
#define MAX_FDS		256
#define MAP_SIZE	(2 << 20)
#define NODES		3

static char *program, *mappings[MAX_FDS], text[1024];
static long text_len;
static sigjmp_buf bus_error;

static union {
	struct file_handle head;
	unsigned char bytes[sizeof(struct file_handle) + MAX_HANDLE_SZ];
} handle;

static void on_signal(int sig)
{
	if (sig == SIGBUS)
		siglongjmp(bus_error, 1);
}

static char **mapping(long fd)
{
	if (fd < 0 || fd >= MAX_FDS)
		errx(2, "descriptor %ld is out of range", fd);
	return &mappings[fd];
}

static long fill(int fd, size_t len)
{
	static char block[1 << 16];

	memset(block, 'x', sizeof(block));
	while (len) {
		long done = write(fd, block, len < sizeof(block) ? len : sizeof(block));

		if (done < 0)
			return -1;
		len -= done;
	}
	return 0;
}

/* Write a byte to every second page, so that each needs its own request. */
static long scatter(int fd, long pages)
{
	while (pages--)
		if (pwrite(fd, "x", 1, pages * 2 * getpagesize()) < 0)
			return -1;
	return 0;
}

static long cat(const char *path)
{
	int fd = open(path, O_RDONLY);

	if (fd < 0)
		return -1;
	text_len = read(fd, text, sizeof(text));
	return close(fd) ?: text_len;
}

static long put(const char *path, const char *data)
{
	int fd = creat(path, 0755);
	long done;

	if (fd < 0)
		return -1;
	done = write(fd, data, strlen(data));
	return close(fd) || done < 0 ? -1 : 0;
}

/*
 * Increment word 0 atomically. Each node publishes its round in its own word and waits for the
 * others, so that all nodes compete for the page. Returns the total, or EILSEQ for a lost store.
 */
static long count(volatile long *words, int node, long rounds, long increments)
{
	for (long round = 1; round <= rounds; round++) {
		for (long i = 0; i < increments; i++)
			__atomic_fetch_add(words, 1, __ATOMIC_SEQ_CST);
		words[node] = round;
		for (int other = 1; other <= NODES; other++)
			while (words[other] < round && words[node] == round)
				usleep(1000);
		if (words[node] != round) {
			errno = EILSEQ;
			return -1;
		}
	}
	return words[0];
}

static long encode_handle(const char *path)
{
	int mount_id;

	handle.head.handle_bytes = MAX_HANDLE_SZ;
	if (name_to_handle_at(AT_FDCWD, path, &handle.head, &mount_id, 0))
		return -1;
	text_len = 0;
	for (size_t i = 0; i < sizeof(handle.head) + handle.head.handle_bytes; i++)
		text_len += sprintf(text + text_len, "%02x", handle.bytes[i]);
	return 0;
}

static long open_handle(const char *hex)
{
	for (size_t i = 0; i < sizeof(handle.bytes) && i < strlen(hex) / 2; i++)
		sscanf(hex + 2 * i, "%2hhx", &handle.bytes[i]);
	return open_by_handle_at(AT_FDCWD, &handle.head, O_RDONLY);
}

static long bind_socket(const char *path)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_STREAM, 0), result;

	snprintf(address.sun_path, sizeof(address.sun_path), "%s", path);
	result = bind(fd, (void *)&address, sizeof(address));
	return close(fd) ?: result;
}

static long watch(const char *path, unsigned int mask)
{
	int fd = inotify_init();

	return fd < 0 || inotify_add_watch(fd, path, mask) < 0 ? -1 : fd;
}

/* Wait for an event of watch(), and return its mask. */
static long next_event(int fd)
{
	struct inotify_event event;

	if (read(fd, text, sizeof(text)) < 0)
		return -1;
	memcpy(&event, text, sizeof(event));
	return event.mask;
}

/* The child answers "fork" and the following commands. The parent answers its "exit". */
static long fork_and_wait(void)
{
	pid_t pid = fork();
	int status;

	if (pid <= 0)
		return pid;
	return waitpid(pid, &status, 0) < 0 ? -1 : status;
}

static long write_async(int fd, long pos, const char *data)
{
	struct iocb request = {
		.aio_lio_opcode = IOCB_CMD_PWRITE,
		.aio_fildes = fd,
		.aio_buf = (unsigned long)data,
		.aio_nbytes = strlen(data),
		.aio_offset = pos,
	}, *requests = &request;
	aio_context_t context = 0;
	struct io_event event;

	if (syscall(SYS_io_setup, 1, &context) || syscall(SYS_io_submit, context, 1, &requests) < 0 ||
	    syscall(SYS_io_getevents, context, 1, 1, &event, NULL) < 0 ||
	    syscall(SYS_io_destroy, context))
		return -1;
	errno = -event.res;
	return event.res == (long)strlen(data) ? 0 : -1;
}

static long execute(char **arg);

static long repeat(long times, char **arg)
{
	while (times--)
		if (execute(arg) < 0)
			return -1;
	text_len = -1;
	return 0;
}

static long repeat_until(const char *path, char **arg)
{
	do {
		if (repeat(1, arg))
			return -1;
		usleep(5000);
	} while (access(path, F_OK));
	return 0;
}

/* Returns how many of the first @size bytes of a file are in the page cache. */
static long cached(int fd, long size)
{
	unsigned char resident[size / getpagesize()];
	void *map = mmap(NULL, size, PROT_READ, MAP_SHARED, fd, 0);
	long bytes = 0;

	if (map == MAP_FAILED || mincore(map, size, resident) || munmap(map, size))
		return -1;
	for (size_t i = 0; i < sizeof(resident); i++)
		bytes += (resident[i] & 1) * getpagesize();
	return bytes;
}

static long execute(char **arg)
{
	long a = atol(arg[1]), b = atol(arg[2]), c = atol(arg[3]), d = atol(arg[4]);
	struct itimerval timer = { { 0, a }, { 0, a } };
	size_t len = (size_t)c < sizeof(text) ? (size_t)c : sizeof(text);
	struct stat st;

#define OP(name, result) do { if (!strcmp(arg[0], name)) return (result); } while (0)
	OP("open", open(arg[1], b, 0644));
	OP("close", close(a));
	OP("write", write(a, arg[2], strlen(arg[2])) == (long)strlen(arg[2]) ? 0 : -1);
	OP("pwrite", pwrite(a, arg[3], strlen(arg[3]), b) == (long)strlen(arg[3]) ? 0 : -1);
	OP("pwrite_noappend", pwritev2(a, &(struct iovec){ arg[3], strlen(arg[3]) }, 1, b, RWF_NOAPPEND) ==
	   (long)strlen(arg[3]) ? 0 : -1);
	OP("aio_write", write_async(a, b, arg[3]));
	OP("pread", text_len = pread(a, text, len, b));
	OP("fill", fill(a, b));
	OP("scatter", scatter(a, b));
	OP("fill_truncate", fill(a, b) ?: ftruncate(a, 0));
	OP("punch", fallocate(a, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, b, c));
	OP("clone", ioctl(a, FICLONERANGE, &(struct file_clone_range){ .src_fd = b, .src_length = c, .dest_offset = c }));
	OP("ftruncate", ftruncate(a, b));
	OP("truncate", truncate(arg[1], b));
	OP("fsync", fsync(a));
	OP("sync_range", sync_file_range(a, 0, 0, SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER));
	OP("syncfs", syncfs(a));
	OP("sync", (sync(), 0));
	OP("flock", flock(a, b));
	OP("lockf", lockf(a, b, c));
	OP("fcntl", fcntl(a, b, c));
	OP("ioctl", ioctl(a, b, &c));
	OP("fchdir", fchdir(a));

	OP("mmap", (*mapping(a) = mmap(NULL, MAP_SIZE, b, c ?: MAP_SHARED, a, 0)) == MAP_FAILED ?
	   -1 : 0);
	OP("cached", cached(a, b));
	OP("write_mapped", write(a, *mapping(b), c));
	OP("munmap", munmap(*mapping(a), MAP_SIZE));
	OP("msync", msync(*mapping(a), MAP_SIZE, MS_SYNC));
	OP("store", (memcpy(*mapping(a) + b, arg[3], strlen(arg[3])), 0));
	OP("load", (memcpy(text, *mapping(a) + b, len), text_len = len));
	OP("count", count((long *)*mapping(a), b, c, d));

	OP("cat", cat(arg[1]));
	OP("put", put(arg[1], arg[2]));
	OP("size", stat(arg[1], &st) ?: st.st_size);
	OP("links", fstat(a, &st) ?: (long)st.st_nlink);
	OP("chdir", chdir(arg[1]));
	OP("chmod", chmod(arg[1], b));
	OP("mkdir", mkdir(arg[1], 0755));
	OP("rmdir", rmdir(arg[1]));
	OP("link", link(arg[1], arg[2]));
	OP("unlink", unlink(arg[1]));
	OP("rename", rename(arg[1], arg[2]));
	OP("relink", symlink(arg[1], "new-link") ?: rename("new-link", arg[2]));
	OP("readlink", text_len = readlink(arg[1], text, sizeof(text)));
	OP("bind", bind_socket(arg[1]));
	OP("watch", watch(arg[1], b));
	OP("event", next_event(a));
	OP("handle", encode_handle(arg[1]));
	OP("open_handle", open_handle(arg[1]));

	OP("timer", setitimer(ITIMER_REAL, &timer, NULL));
	OP("setuid", setuid(a));
	OP("fork", fork_and_wait());
	OP("exit", (_exit(0), 0));
	OP("exec", execl(*arg[1] ? arg[1] : program, program, "executed", NULL));
	OP("repeat", repeat(a, arg + 2));
	OP("until", repeat_until(arg[1], arg + 2));
	errx(2, "unknown operation: %s", arg[0]);
}

static void say(const char *line)
{
	if (TEMP_FAILURE_RETRY(write(STDOUT_FILENO, line, strlen(line))) < 0)
		err(2, "stdout");
}

static void answer(char *line)
{
	char *arg[2 * MAX_ARGS + 1], reply[sizeof(text) + 8];
	long result;

	for (int i = 0; i <= 2 * MAX_ARGS; i++)
		arg[i] = (i < MAX_ARGS ? strtok(i ? NULL : line, " \n") : NULL) ?: "";
	say(">\n");
	text_len = -1;
	errno = 0;
	result = execute(arg);
	for (long i = 0; i < text_len; i++)
		if (text[i] < ' ')
			text[i] = '.';
	if (result < 0)
		sprintf(reply, "=%s\n", errno ? strerrorname_np(errno) ?: "UNKNOWN" : "SHORT");
	else if (text_len >= 0)
		sprintf(reply, "=\"%.*s\"\n", (int)text_len, text);
	else
		sprintf(reply, "=%ld\n", result);
	say(reply);
}

int main(int argc, char **argv)
{
	/* No SA_RESTART, so that an interrupted call is visible. */
	struct sigaction action = { .sa_handler = on_signal };
	char line[1024];

	program = argv[0];
	sigaction(SIGBUS, &action, NULL);
	sigaction(SIGALRM, &action, NULL);
	if (argc > 1)
		say("=0\n");
	if (sigsetjmp(bus_error, 1))
		say("=SIGBUS\n");
	for (;;) {
		/* The terminal returns one line per read. */
		long len = TEMP_FAILURE_RETRY(read(STDIN_FILENO, line, sizeof(line) - 1));

		if (len <= 0)
			return 0;
		line[len] = 0;
		answer(line);
	}
}

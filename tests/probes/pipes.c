// SPDX-License-Identifier: GPL-2.0-only
/*
 * A pipe that is lent to the node of its two users behaves as at home.
 *
 *	probe-pipes NODE CASE DIRECTORY
 *
 * The probe stays at home, and directs a writer and a reader on NODE. The pipe is the standard
 * output of one and the standard input of the other. It carries the pattern of is_content().
 * Only the case "lent" requires that the pipe is lent; the others prepare it in the same way.
 */
#include "deferred.h"
#include <sys/ioctl.h>
#include <sys/uio.h>

#define CAPACITY (16 * PAGE)
#define LARGE (3 * CAPACITY + 77)
/* The bytes that wait in the pipe during another use, and those that such a use transfers. */
#define CONTENT 3000
#define PART 100
/* The calls of each side in one burst. */
#define BURST 16
/* Both sides forward two calls for a command, and may be counted just before or after one. */
#define COMMAND_TRIPS 8

static struct side {
	pid_t pid;
	int end, commands, results;
} writer = { .end = STDOUT_FILENO }, reader = { .end = STDIN_FILENO };

static struct side *self;
static unsigned char buffer[LARGE];
/* The bytes of the stream that this side has passed. */
static long position;
static volatile sig_atomic_t handled;

/* Commands, which a side executes. */

static void *next_bytes(long size)
{
	for (long i = 0; i < size; i++)
		buffer[i] = probe_pattern(0, position + i);
	return buffer;
}

static long advance(long length)
{
	if (length > 0)
		position += length;
	return length;
}

static long verify(long length)
{
	expect(length <= 0 || is_content(buffer, position, length), "%ld bytes at %ld", length,
	       position);
	return advance(length);
}

static long put(long size)
{
	return advance(or_errno(write(STDOUT_FILENO, next_bytes(size), size)));
}

static long get(long size)
{
	return verify(or_errno(read(STDIN_FILENO, buffer, size)));
}

/* Returns less than @size only at the end of the stream. */
static long get_all(long size)
{
	long done = 0, length;

	while (done < size && (length = get(size - done))) {
		expect(length > 0, "%s", strerror(-length));
		done += length;
	}
	return done;
}

static long transfer(long size)
{
	return self == &writer ? put(size) : get_all(size);
}

static long burst(long calls)
{
	while (calls--)
		expect_equal(transfer(CHUNK), CHUNK);
	return 0;
}

static void reply(long result)
{
	must(write(self->results, &result, sizeof(result)));
}

static void on_signal(int number)
{
	int saved = errno;

	handled++;
	if (number == SIGUSR2)
		reply(number);
	errno = saved;
}

static long count_signals(__attribute__((unused)) long unused)
{
	return handled;
}

static void handle(int number, int flags)
{
	struct sigaction action = { .sa_handler = on_signal, .sa_flags = flags };

	must(sigaction(number, &action, NULL));
}

/* SIGUSR1 interrupts a call. SIGUSR2 restarts it, and its handler sends a reply. */
static void serve(void)
{
	struct request request;
	long length;

	handle(SIGUSR1, 0);
	handle(SIGUSR2, SA_RESTART);
	handle(SIGALRM, SA_RESTART);
	go_away();
	reply(0);
	for (;;) {
		length = or_errno(read(self->commands, &request, sizeof(request)));
		if (length == -EINTR)
			continue;
		expect_equal(length, sizeof(request));
		reply(request.run(request.argument));
	}
}

/* The director. */

static void start(struct side *side, long (*command)(long), long argument)
{
	struct request request = { command, argument, false };

	must(write(side->commands, &request, sizeof(request)));
}

static bool answers(struct side *side, int milliseconds)
{
	return must(poll(&(struct pollfd){ side->results, POLLIN, 0 }, 1, milliseconds));
}

static long result_of(struct side *side)
{
	const char *name = side == &writer ? "writer" : "reader";
	long result;

	expect(answers(side, TIMEOUT_MS), "the %s hangs", name);
	expect(read(side->results, &result, sizeof(result)) == sizeof(result), "the %s has ended",
	       name);
	return result;
}

static long run(struct side *side, long (*command)(long), long argument)
{
	start(side, command, argument);
	return result_of(side);
}

/* Home cannot see whether a local call has begun, so the call may also begin after this. */
static void start_blocking(struct side *side, long (*command)(long), long argument)
{
	start(side, command, argument);
	expect(!answers(side, 100), "the call has returned %ld", result_of(side));
}

/* Leaves the writer in a write of LARGE bytes, of which the reader has taken one. */
static void start_large_write(void)
{
	start(&writer, put, LARGE);
	expect_equal(run(&reader, get, 1), 1);
}

static void create_side(struct side *side, const int ends[2])
{
	int commands[2], replies[2];

	must(pipe(commands));
	must(pipe(replies));
	side->pid = probe_helper();
	side->commands = commands[!!side->pid];
	side->results = replies[!side->pid];
	must(close(commands[!side->pid]));
	must(close(replies[!!side->pid]));
	if (side->pid)
		return;
	self = side;
	position = 0;
	must(dup2(ends[side->end], side->end));
	must(close(ends[0]));
	must(close(ends[1]));
	serve();
}

static long forwarded_by(struct side *side)
{
	return target_node ? number_after(proc_text(side->pid, "why"), "calls_forwarded:", 10) : 0;
}

static void pass_burst(void)
{
	start(&writer, burst, BURST);
	run(&reader, burst, BURST);
	result_of(&writer);
}

/* One side may finish the first burst before the other has begun. */
static void lend(void)
{
	pass_burst();
	pass_burst();
}

/* Creates both sides, with an empty pipe that has been lent if the kernel is willing. */
static void create_pair(void)
{
	int ends[2];

	must(pipe(ends));
	create_side(&writer, ends);
	create_side(&reader, ends);
	must(close(ends[0]));
	must(close(ends[1]));
	result_of(&writer);
	result_of(&reader);
	lend();
}

static void expect_end(struct side *side, int status)
{
	expect_equal(wait_status(side->pid), status);
	must(close(side->commands));
	must(close(side->results));
}

static long quit(long status)
{
	_exit(status);
}

static void dismiss(struct side *side)
{
	start(side, quit, 0);
	expect_end(side, EXITED(0));
}

/* The reader must find exactly @left more bytes. */
static void finish_pair(long left)
{
	dismiss(&writer);
	expect_equal(run(&reader, get_all, LARGE), left);
	dismiss(&reader);
	probe_round++;
}

static void lent(void)
{
	long used;

	do {
		create_pair();
		used = -forwarded_by(&writer) - forwarded_by(&reader);
		pass_burst();
		used += forwarded_by(&writer) + forwarded_by(&reader);
		expect_on(writer.pid, target_node);
		expect_on(reader.pid, target_node);
		finish_pair(0);
	} while (used > COMMAND_TRIPS && probe_round < 5);
	expect(used <= COMMAND_TRIPS, "%ld round trips for %d calls", used, 2 * BURST);
}

/*
 * Other uses of an end. Each gets the number of bytes in the pipe, or LARGE if a blocked writer
 * keeps it filled, and returns the number that it has transferred.
 */

static long by_poll(long content)
{
	struct pollfd wanted = { self->end, POLLIN | POLLOUT, 0 };

	must(poll(&wanted, 1, 0));
	expect_equal(wanted.revents, self == &writer ? POLLOUT : content ? POLLIN : 0);
	return 0;
}

static void expect_content(int fd, long content)
{
	int count;

	must(ioctl(fd, FIONREAD, &count));
	expect(content > CONTENT ? count >= PART : count == content, "%d bytes", count);
}

static long by_fionread(long content)
{
	expect_content(self->end, content);
	return 0;
}

static long by_resize(__attribute__((unused)) long content)
{
	expect_equal(fcntl(self->end, F_GETPIPE_SZ), CAPACITY);
	expect_equal(fcntl(self->end, F_SETPIPE_SZ, 2 * CAPACITY), 2 * CAPACITY);
	return 0;
}

static long by_nonblock(long content)
{
	long length;

	must(fcntl(self->end, F_SETFL, O_NONBLOCK));
	length = self == &writer ? put(PART) : get(content > CONTENT ? PART : LARGE);
	if (self == &reader && content == CONTENT) {
		expect_equal(length, CONTENT);
		expect_equal(get(1), -EAGAIN);
	}
	must(fcntl(self->end, F_SETFL, 0));
	return length;
}

static long transfer_on(int fd)
{
	expect_equal(self == &writer ? advance(write(fd, next_bytes(PART), PART)) :
		     verify(read(fd, buffer, PART)), PART);
	must(close(fd));
	return PART;
}

static long by_dup(__attribute__((unused)) long content)
{
	return transfer_on(must(dup(self->end)));
}

static long by_name(__attribute__((unused)) long content)
{
	return transfer_on(must(self == &writer ? open("/dev/stdout", O_WRONLY) :
				open("/dev/stdin", O_RDONLY)));
}

static long by_fork(__attribute__((unused)) long content)
{
	pid_t child = probe_helper();

	if (!child)
		_exit(transfer(PART) != PART);
	probe_reap(child);
	return advance(PART);
}

static long by_vector(__attribute__((unused)) long content)
{
	struct iovec parts[] = { { buffer, 1 }, { buffer + 1, PART - 1 } };

	if (self == &reader)
		return verify(must(readv(self->end, parts, 2)));
	next_bytes(PART);
	return advance(must(writev(self->end, parts, 2)));
}

static long by_splice(__attribute__((unused)) long content)
{
	int file = must(open(".", O_RDWR | O_TMPFILE, 0600));
	long length;

	if (self == &writer) {
		must(pwrite(file, next_bytes(PART), PART, 0));
		length = advance(must(splice(file, NULL, self->end, NULL, PART, 0)));
	} else {
		must(splice(self->end, NULL, file, NULL, PART, 0));
		length = verify(must(pread(file, buffer, LARGE, 0)));
	}
	expect_equal(length, PART);
	must(close(file));
	return length;
}

/* Runs @use on each side of a pipe with content, and while the other side is blocked. */
static void try_use(long (*use)(long content))
{
	long moved;

	for (int writes = 0; writes < 2; writes++) {
		create_pair();
		expect_equal(run(&writer, put, CONTENT), CONTENT);
		moved = writes ? run(&writer, use, CONTENT) : -run(&reader, use, CONTENT);
		expect_equal(run(&reader, get_all, CONTENT + moved), CONTENT + moved);
		lend();
		finish_pair(0);
	}

	create_pair();
	start_large_write();
	moved = 1 + run(&reader, use, LARGE);
	expect_equal(run(&reader, get_all, LARGE - moved), LARGE - moved);
	expect_equal(result_of(&writer), LARGE);
	finish_pair(0);

	create_pair();
	start_blocking(&reader, get, 1);
	moved = run(&writer, use, 0);
	expect_equal(run(&writer, put, 1), 1);
	expect_equal(result_of(&reader), 1);
	finish_pair(moved);
}

static void uses(void)
{
	static long (*const all[])(long) = {
		by_poll, by_fionread, by_resize, by_nonblock, by_dup, by_name, by_fork, by_vector,
		by_splice,
	};

	must(chdir(next_argument()));
	for (size_t i = 0; i < ARRAY_SIZE(all); i++)
		try_use(all[i]);
}

/* What another process does to a side. @content is as above. */

static int open_end(struct side *side)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/fd/%d", side->pid, side->end);
	return must(open(path, side == &writer ? O_WRONLY : O_RDONLY));
}

static int copy_end(struct side *side)
{
	int process = must(syscall(SYS_pidfd_open, side->pid, 0));
	int fd = must(syscall(SYS_pidfd_getfd, process, side->end, 0));

	must(close(process));
	return fd;
}

static void inspect(int fd, long content)
{
	expect_content(fd, content);
	must(close(fd));
}

static void with_proc(struct side *side, long content)
{
	inspect(open_end(side), content);
}

static void with_pidfd(struct side *side, long content)
{
	inspect(copy_end(side), content);
}

static void move(struct side *side, int node)
{
	char path[64];
	int fd;

	if (!target_node)
		return;
	snprintf(path, sizeof(path), "/proc/%d/goto", side->pid);
	fd = must(open(path, O_WRONLY));
	expect((node ? dprintf(fd, "%d", node) : dprintf(fd, "home")) > 0, "%s", strerror(errno));
	must(close(fd));
	await(node_of(side->pid) == node);
}

static void with_return(struct side *side, __attribute__((unused)) long content)
{
	move(side, 0);
}

static void with_tour(struct side *side, __attribute__((unused)) long content)
{
	move(side, target_node + 1);
	move(side, target_node);
}

static void with_ignored_signal(struct side *side, __attribute__((unused)) long content)
{
	must(kill(side->pid, SIGWINCH));
}

/* Linux ends a partial write at a stop or a handler, so these two spare a blocked writer. */
static void with_stop(struct side *side, long content)
{
	int status;

	if (content > CONTENT)
		side = &reader;
	must(kill(side->pid, SIGSTOP));
	must(waitpid(side->pid, &status, WUNTRACED));
	expect(WIFSTOPPED(status), "status %#x", status);
	must(kill(side->pid, SIGCONT));
}

static void with_handler(struct side *side, long content)
{
	if (content > CONTENT)
		side = &reader;
	must(kill(side->pid, SIGUSR2));
	expect_equal(result_of(side), SIGUSR2);
}

static void try_event(void (*event)(struct side *side, long content), struct side *side)
{
	create_pair();
	expect_equal(run(&writer, put, CONTENT), CONTENT);
	event(side, CONTENT);
	expect_equal(run(&reader, get, LARGE), CONTENT);
	lend();
	finish_pair(0);

	create_pair();
	start_large_write();
	event(side, LARGE);
	expect_equal(run(&reader, get_all, LARGE - 1), LARGE - 1);
	expect_equal(result_of(&writer), LARGE);
	finish_pair(0);

	create_pair();
	start_blocking(&reader, get, LARGE);
	event(side, 0);
	expect_equal(run(&writer, put, PART), PART);
	expect_equal(result_of(&reader), PART);
	finish_pair(0);
}

static void events(void)
{
	static void (*const all[])(struct side *, long) = {
		with_proc, with_pidfd, with_return, with_tour, with_ignored_signal, with_stop,
		with_handler,
	};

	for (size_t i = 0; i < ARRAY_SIZE(all); i++) {
		try_event(all[i], &writer);
		try_event(all[i], &reader);
	}
}

static long tell(__attribute__((unused)) long unused)
{
	return position;
}

/* A third process takes the oldest bytes, and adds its own behind the others. */
static void third_user(void)
{
	static int (*const ways[])(struct side *) = { open_end, copy_end };
	int fd;

	for (size_t i = 0; i < 2 * ARRAY_SIZE(ways); i++) {
		struct side *side = i & 1 ? &writer : &reader;

		create_pair();
		expect_equal(run(&writer, put, CONTENT), CONTENT);
		self = side;
		position = run(side, tell, 0);
		fd = ways[i / 2](side);
		run(side, advance, transfer_on(fd));
		expect_equal(run(&writer, put, PART), PART);
		finish_pair(side == &writer ? CONTENT + 2 * PART : CONTENT);
	}
}

/* Repeats the signal, since it may arrive before the call. */
static long interrupt(struct side *side)
{
	await((must(kill(side->pid, SIGUSR1)), answers(side, 100)));
	return result_of(side);
}

static void interrupted(void)
{
	long length;

	create_pair();
	start_blocking(&reader, get, 1);
	expect_equal(interrupt(&reader), -EINTR);
	finish_pair(0);

	create_pair();
	expect_equal(run(&writer, put, CAPACITY), CAPACITY);
	start_blocking(&writer, put, PART);
	expect_equal(interrupt(&writer), -EINTR);
	finish_pair(CAPACITY);

	create_pair();
	expect_equal(run(&writer, put, CAPACITY), CAPACITY);
	start_blocking(&writer, put, PART);
	with_handler(&writer, 0);
	expect_equal(run(&reader, get_all, CAPACITY), CAPACITY);
	expect_equal(result_of(&writer), PART);
	finish_pair(PART);

	/* A write that is partly done returns its count, also with SA_RESTART. */
	for (int restarts = 0; restarts < 2; restarts++) {
		create_pair();
		start_large_write();
		must(kill(writer.pid, restarts ? SIGALRM : SIGUSR1));
		length = result_of(&writer);
		expect(length > 0 && length <= CAPACITY + 1, "%ld", length);
		expect_equal(run(&writer, count_signals, 0), 1);
		finish_pair(length - 1);
	}
}

/* Ends. */

static long close_end(__attribute__((unused)) long unused)
{
	return must(close(self->end));
}

static long replace_end(__attribute__((unused)) long unused)
{
	return must(dup2(STDERR_FILENO, self->end));
}

static long put_and_quit(long size)
{
	_exit(put(size) != size);
}

/* Makes no further call, which could carry news home, until a handler has run. */
static long put_and_compute(long size)
{
	long length = put(size);

	while (!handled)
		;
	return length;
}

static long execute(long left)
{
	char from[24], count[24];

	snprintf(from, sizeof(from), "%ld", position);
	snprintf(count, sizeof(count), "%ld", left);
	return must(execl("/proc/self/exe", program_invocation_name, "0", "rest", from, count,
			  NULL));
}

/* rest POSITION COUNT: the second half of execute(). */
static void rest(void)
{
	position = atol(next_argument());
	expect_equal(get_all(LARGE), atol(next_argument()));
	_exit(0);
}

static void end_of_file(void)
{
	static long (*const ways[])(long) = { close_end, replace_end };

	for (size_t i = 0; i < ARRAY_SIZE(ways); i++) {
		create_pair();
		expect_equal(run(&writer, put, CONTENT), CONTENT);
		start_blocking(&reader, get_all, LARGE);
		run(&writer, ways[i], 0);
		expect_equal(result_of(&reader), CONTENT);
		finish_pair(0);
	}

	create_pair();
	start(&writer, put_and_quit, CONTENT);
	expect_end(&writer, EXITED(0));
	expect_equal(run(&reader, get_all, LARGE), CONTENT);
	dismiss(&reader);

	/* The write is atomic, so its first byte shows that it is complete. */
	create_pair();
	start(&writer, put_and_compute, CONTENT);
	expect_equal(run(&reader, get, 1), 1);
	must(kill(writer.pid, SIGKILL));
	expect_end(&writer, SIGKILL);
	expect_equal(run(&reader, get_all, LARGE), CONTENT - 1);
	dismiss(&reader);

	create_pair();
	start_large_write();
	start(&reader, execute, LARGE - 1);
	expect_equal(result_of(&writer), LARGE);
	dismiss(&writer);
	expect_end(&reader, EXITED(0));
}

static long handle_sigpipe(__attribute__((unused)) long unused)
{
	handle(SIGPIPE, SA_RESTART);
	return 0;
}

static void broken(void)
{
	long length;

	create_pair();
	run(&reader, close_end, 0);
	start(&writer, put, 1);
	expect_end(&writer, SIGPIPE);
	dismiss(&reader);

	create_pair();
	start_large_write();
	must(kill(reader.pid, SIGKILL));
	expect_end(&reader, SIGKILL);
	expect_end(&writer, SIGPIPE);

	create_pair();
	run(&writer, handle_sigpipe, 0);
	lend();
	start_large_write();
	dismiss(&reader);
	length = result_of(&writer);
	expect(length > 0 && length <= CAPACITY + 1, "%ld", length);
	expect_equal(run(&writer, put, 1), -EPIPE);
	expect_equal(run(&writer, count_signals, 0), 2);
	dismiss(&writer);
}

static long count_io(long calls)
{
	const char *text = text_of("/proc/self/io");
	bool writes = self == &writer;
	long count = number_after(text, writes ? "syscw:" : "syscr:", 10) + !writes;
	long bytes = number_after(text, writes ? "wchar:" : "rchar:", 10) + !writes * strlen(text);

	burst(calls);
	text = text_of("/proc/self/io");
	expect_equal(number_after(text, writes ? "syscw:" : "syscr:", 10) - count, calls);
	expect_equal(number_after(text, writes ? "wchar:" : "rchar:", 10) - bytes, calls * CHUNK);
	return 0;
}

static void accounting(void)
{
	create_pair();
	run(&writer, count_io, BURST);
	run(&reader, count_io, BURST);
	finish_pair(0);
}

/* Order. */

static long signal_and_put(long pid)
{
	must(kill(pid, SIGALRM));
	return put(1);
}

static long get_and_count(__attribute__((unused)) long unused)
{
	expect_equal(get(1), 1);
	return handled;
}

/* The signal comes from the writer, or from a process that then tells the writer. */
static void signal_order(void)
{
	for (int round = 0; round < 12; round++) {
		create_pair();
		(round & 2 ? start_blocking : start)(&reader, get_and_count, 0);
		if (round & 1)
			must(kill(reader.pid, SIGALRM));
		expect_equal(round & 1 ? run(&writer, put, 1) :
			     run(&writer, signal_and_put, reader.pid), 1);
		expect_equal(result_of(&reader), 1);
		finish_pair(0);
	}
}

static int file = -1;

static long open_file(long flags)
{
	return file = must(open("file", flags, 0644));
}

static long append_and_put(long chunks)
{
	unsigned char chunk[CHUNK];

	for (long at = 0; at < chunks * CHUNK; at += CHUNK) {
		for (int i = 0; i < CHUNK; i++)
			chunk[i] = probe_pattern(0, at + i);
		expect_equal(write(file, chunk, CHUNK), CHUNK);
	}
	return put_and_compute(1);
}

/* Reads the file through the descriptor of open_file(), if there is one. */
static long expect_file(long chunks)
{
	int fd = file < 0 ? must(open("file", O_RDONLY)) : file;

	expect_equal(pread(fd, buffer, LARGE, 0), chunks * CHUNK);
	expect(is_content(buffer, 0, chunks * CHUNK), "the file has other data");
	if (fd != file)
		must(close(fd));
	return 0;
}

static long get_and_expect_file(long chunks)
{
	expect_equal(get(1), 1);
	return expect_file(chunks);
}

static void file_order(void)
{
	enum { TOLD, OPENS, HAS_OPENED, WAYS };

	must(chdir(next_argument()));
	for (int round = 0; round < 3 * WAYS; round++) {
		create_pair();
		run(&writer, open_file, O_WRONLY | O_CREAT | O_EXCL);
		if (round % WAYS == HAS_OPENED) {
			settle("file");
			run(&reader, open_file, O_RDONLY);
			run(&reader, expect_file, 0);
		}
		lend();
		start(&writer, append_and_put, BURST);
		if (round % WAYS == TOLD)
			expect_equal(run(&reader, get, 1), 1);
		else
			run(&reader, get_and_expect_file, BURST);
		expect_file(BURST);
		must(kill(writer.pid, SIGALRM));
		expect_equal(result_of(&writer), 1);
		finish_pair(0);
		must(unlink("file"));
	}
}

/* Waits for the file "go" in the middle of a write. A checkpoint is taken meanwhile. */
static void saved(void)
{
	must(chdir(next_argument()));
	create_pair();
	start_large_write();
	puts("ready");
	while (access("go", F_OK))
		usleep(50000);
	expect_equal(run(&reader, get_all, LARGE - 1), LARGE - 1);
	expect_equal(result_of(&writer), LARGE);
	finish_pair(0);
}

CASES(NAMED(lent), NAMED(uses), NAMED(events), NAMED(third_user), NAMED(interrupted), NAMED(rest),
      NAMED(end_of_file), NAMED(broken), NAMED(accounting), NAMED(signal_order), NAMED(file_order),
      NAMED(saved))

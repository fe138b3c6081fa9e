// SPDX-License-Identifier: GPL-2.0-only
/*
 * Random calls on files in the current directory give the results of a model, while the process
 * gets signals and migrates among nodes 1 to 3, and an agent at home uses the same files.
 *
 *	probe-private SEED ROUNDS [fill]
 *
 * With 0 rounds it runs until the file "stop" exists. With "fill", the agent sometimes fills the
 * disk. The probe prints how many of its measured runs of writes were local.
 */
#include "probe.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>

#define PAGE 4096L
/* More files than can be private, and longer transfers than one message holds. */
#define FILES 6
#define MAX_SIZE (1024 * 1024L)
#define MAX_LENGTH (600 * 1024L)
/* The transfers after which a file is certainly private. */
#define WARM_UP 16
#define AGENT_APPENDS 5
#define MAX_APPENDS 2000

/* The offsets in the mailbox. The first two hold serial numbers of one byte, which cannot tear. */
enum { ASKED, ANSWERED, REQUEST };

struct file {
	char name[8];
	int fd, flags;
	off_t size, position;
	/* Zero beyond the size. */
	char data[MAX_SIZE];
};

struct request {
	void (*run)(const struct request *request);
	struct file *file;
	/* The state that the agent must find. */
	int fd;
	off_t size, position;
	uint64_t hash;
	/* The change that it makes. */
	off_t offset, length;
	const char *data;
};

static struct file files[FILES];
static char pool[2 * MAX_LENGTH], buffer[MAX_SIZE + 1];
static int requests[2], answers[2], ticks[2], mailbox, signal_log;
static pid_t guest;
static off_t size_limit = MAX_SIZE;
static bool may_fill, is_full;
static unsigned int local_runs;

static long below(long limit)
{
	return random() % limit;
}

static long smaller(long one, long other)
{
	return one < other ? one : other;
}

#define pick(array) ((array)[below(sizeof(array) / sizeof(*(array)))])

#define expect_error(call, number) \
	expect((call) == -1 && errno == (number), "%s", strerror(errno))

#define expect_number(call, wanted)						\
	do {									\
		long got = must(call);						\
										\
		expect(got == (wanted), #call " is %ld, not %ld", got, (long)(wanted)); \
	} while (0)

static long number_in(const char *path, const char *label)
{
	char text[PAGE] = "", *found;
	int fd = must(open(path, O_RDONLY));

	must(read(fd, text, sizeof(text) - 1));
	must(close(fd));
	found = strstr(text, label);
	return found ? atol(found + strlen(label)) : 0;
}

/* A request may fail, or be overtaken by another. */
static void request_move(int node)
{
	char path[32];
	int fd;

	snprintf(path, sizeof(path), "/proc/%d/goto", guest);
	fd = open(path, O_WRONLY);
	dprintf(fd, "%d", node);
	close(fd);
}

/* The model. */

static uint64_t hash_of(const char *data, off_t size)
{
	uint64_t hash = 0;

	for (off_t i = 0; i < size; i++)
		hash = hash * 1000003 + data[i];
	return hash;
}

static void store(struct file *file, off_t offset, const char *data, long length)
{
	memcpy(file->data + offset, data, length);
	if (length && offset + length > file->size)
		file->size = offset + length;
}

static void resize(struct file *file, off_t size)
{
	if (size < file->size)
		memset(file->data + size, 0, file->size - size);
	file->size = size;
}

static void compare(const struct file *file, off_t offset, const char *data, long length)
{
	if (!memcmp(data, file->data + offset, length))
		return;
	for (long i = 0; i < length; i++)
		expect(data[i] == file->data[offset + i], "%s differs at %ld, in %ld bytes from %ld",
		       file->name, offset + i, length, offset);
}

static bool is_readable(const struct file *file)
{
	return (file->flags & O_ACCMODE) == O_RDWR;
}

static long some_length(void)
{
	if (!below(400))
		return below(MAX_LENGTH);
	if (!below(4))
		return (1 + below(3)) * PAGE + below(3) - 1;
	return below(below(3) ? 200 : 3 * PAGE);
}

static off_t some_offset(const struct file *file)
{
	off_t offsets[] = {
		below(file->size + 1), below(file->size + 1) / PAGE * PAGE, below(3 * PAGE),
		file->position, file->size, file->size + below(3 * PAGE),
		below(below(40) ? 16 * PAGE : MAX_SIZE),
	};

	return smaller(pick(offsets), MAX_SIZE);
}

static const char *some_data(void)
{
	return pool + below(MAX_LENGTH);
}

/* Transfers. */

enum form { PLAIN, POSITIONED, VECTOR };

static void write_some(struct file *file, enum form form)
{
	off_t given = form == POSITIONED ? some_offset(file) : file->position;
	off_t offset = file->flags & O_APPEND ? file->size : given;
	long length = smaller(some_length(), MAX_SIZE - offset), cut = below(length + 1);
	long allowed = smaller(length, size_limit - offset), done;
	char *data = (char *)some_data();
	struct iovec parts[] = { { data, cut }, { data + cut, length - cut } };

	done = form == PLAIN ? write(file->fd, data, length) :
	       form == VECTOR ? writev(file->fd, parts, 2) : pwrite(file->fd, data, length, given);
	if (length && allowed <= 0) {
		expect_error(done, EFBIG);
		return;
	}
	if (is_full && done < 0 && errno == ENOSPC)
		return;
	must(done);
	expect(length ? done == allowed || (is_full && done && done < allowed) : !done,
	       "%ld of %ld bytes at %ld of %s", done, length, offset, file->name);
	store(file, offset, data, done);
	if (done && form != POSITIONED)
		file->position = offset + done;
}

static void read_some(struct file *file, enum form form)
{
	off_t offset = form == POSITIONED ? some_offset(file) : file->position;
	long length = some_length(), cut = below(length + 1), done;
	long wanted = offset < file->size ? smaller(length, file->size - offset) : 0;
	struct iovec parts[] = { { buffer, cut }, { buffer + cut, length - cut } };

	buffer[wanted] = '!';
	done = form == PLAIN ? read(file->fd, buffer, length) :
	       form == VECTOR ? readv(file->fd, parts, 2) : pread(file->fd, buffer, length, offset);
	if (!is_readable(file)) {
		expect_error(done, EBADF);
		return;
	}
	expect_number(done, wanted);
	expect(buffer[wanted] == '!', "a read of %s has stored more than %ld bytes", file->name, done);
	compare(file, offset, buffer, done);
	if (form != POSITIONED)
		file->position += done;
}

static void seek(struct file *file)
{
	off_t bases[] = { [SEEK_SET] = 0, [SEEK_CUR] = file->position, [SEEK_END] = file->size };
	off_t target = some_offset(file);
	int whence = below(3);

	expect_number(lseek(file->fd, target - bases[whence], whence), target);
	file->position = target;
}

static void misuse(struct file *file)
{
	/* The compiler rejects a constant address. */
	char *volatile unmapped = (char *)PAGE;

	expect_error(lseek(file->fd, -file->size - 1, SEEK_END), EINVAL);
	expect_error(pwrite(file->fd, pool, 1, -1), EINVAL);
	if (!is_full && size_limit == MAX_SIZE && file->size < MAX_SIZE)
		expect_error(pwrite(file->fd, unmapped, 10, 0), EFAULT);
	if (is_readable(file) && file->size)
		expect_error(pread(file->fd, unmapped, 10, 0), EFAULT);
}

/* Makes one call of those that a private file serves on the guest's node. */
static void transfer(struct file *file)
{
	long choice = below(200);

	if (choice < 100)
		write_some(file, below(2) ? PLAIN : POSITIONED);
	else if (choice < 170)
		read_some(file, below(2) ? PLAIN : POSITIONED);
	else if (choice < 199)
		seek(file);
	else
		misuse(file);
}

/* Makes a run of transfers, most of them on one file. */
static void run(struct file *file)
{
	struct file *other = &pick(files);

	for (long left = 2 * WARM_UP + below(40); left; left--)
		transfer(below(4) ? file : other);
}

/* The agent. It knows only the name in a struct file. */

static void agent_stat(const struct request *request)
{
	struct stat status;

	must(stat(request->file->name, &status));
	expect_number(status.st_size, request->size);
}

static void check_content(int fd, const struct request *request)
{
	expect_number(pread(fd, buffer, sizeof(buffer), 0), request->size);
	expect(hash_of(buffer, request->size) == request->hash, "%s differs", request->file->name);
	must(close(fd));
}

static void agent_read(const struct request *request)
{
	check_content(must(open(request->file->name, O_RDONLY)), request);
}

static void agent_write(const struct request *request)
{
	int fd = must(open(request->file->name, O_WRONLY));

	expect_number(lseek(fd, 0, SEEK_END), request->size);
	expect_number(pwrite(fd, request->data, request->length, request->offset), request->length);
	must(close(fd));
}

static void agent_truncate(const struct request *request)
{
	must(truncate(request->file->name, request->offset));
}

static void agent_take(const struct request *request)
{
	int process = must(syscall(SYS_pidfd_open, guest, 0));
	int fd = must(syscall(SYS_pidfd_getfd, process, request->fd, 0));

	expect_number(lseek(fd, 0, SEEK_CUR), request->position);
	expect_number(lseek(fd, 0, SEEK_END), request->size);
	must(close(fd));
	must(close(process));
}

static void agent_append(const struct request *request)
{
	for (int i = 0; i < AGENT_APPENDS; i++) {
		int64_t record = -1 - i;
		int fd;

		usleep(below(60000));
		fd = must(open(request->file->name, O_WRONLY | O_APPEND));
		expect_number(write(fd, &record, sizeof(record)), sizeof(record));
		must(close(fd));
	}
}

static void agent_fill(__attribute__((unused)) const struct request *request)
{
	int fd = must(open("filler", O_WRONLY | O_CREAT, 0600));

	for (off_t size = 0, step = 1024 * PAGE; step >= PAGE; step /= 4) {
		while (!fallocate(fd, 0, size, step))
			size += step;
		expect(errno == ENOSPC || errno == EDQUOT, "%s", strerror(errno));
	}
	must(close(fd));
}

/* Polls the mailbox, and sometimes looks at the file that the guest is using meanwhile. */
static void serve_mail(const struct file *file)
{
	static unsigned char serial;
	unsigned char asked = serial;
	struct request request;
	int fd;

	while (asked == serial) {
		usleep(below(150000));
		if (!below(3))
			must(close(must(open(file->name, below(2) ? O_RDONLY : O_RDWR))));
		fd = must(open("mailbox", O_RDONLY));
		expect_number(pread(fd, &asked, 1, ASKED), 1);
		expect_number(pread(fd, &request, sizeof(request), REQUEST), sizeof(request));
		must(close(fd));
	}
	request.run(&request);
	serial = asked;
	fd = must(open("mailbox", O_WRONLY));
	expect_number(pwrite(fd, &serial, 1, ANSWERED), 1);
	must(close(fd));
}

/* A guest that polls the mailbox would not notice that its agent has failed. */
static void end_guest(void)
{
	kill(guest, SIGKILL);
}

static void serve(void)
{
	struct request request;

	atexit(end_guest);
	for (;;) {
		expect_number(read(requests[0], &request, sizeof(request)), sizeof(request));
		if (request.run) {
			request.run(&request);
			must(write(answers[1], "", 1));
		} else {
			serve_mail(request.file);
		}
	}
}

/* Acts once per round, so that a slow guest does not spend all its time in migrations. */
static void disturb(void)
{
	while (must(read(ticks[0], buffer, PAGE))) {
		long choice = below(10);

		usleep(below(300000));
		if (choice < 2) {
			request_move(1 + below(3));
		} else if (choice < 3) {
			kill(guest, SIGSTOP);
			usleep(below(50000));
			kill(guest, SIGCONT);
		} else {
			kill(guest, SIGUSR1);
		}
	}
	_exit(0);
}

/* The steps between the runs. */

/* Paces a loop. A sleep would be a forwarded call. */
static void compute(void)
{
	int64_t end = probe_now(CLOCK_MONOTONIC) + MILLISECOND;

	while (probe_now(CLOCK_MONOTONIC) < end)
		;
}

static void ask(struct request request)
{
	expect_number(write(requests[1], &request, sizeof(request)), sizeof(request));
}

static void await_answer(void)
{
	expect_number(read(answers[0], buffer, 1), 1);
}

/* Talks to the agent through a file alone, since any forwarded call would send the writes home. */
static void by_mail(struct file *file)
{
	static void (*const actions[])(const struct request *) = {
		agent_stat, agent_read, agent_read, agent_take, agent_write, agent_write, agent_truncate,
	};
	static unsigned char serial;
	struct request request = { .run = is_full ? agent_read : pick(actions), .file = file };
	unsigned char answered;

	ask((struct request){ .file = file });
	for (int i = 0; i < WARM_UP; i++)
		expect_number(pwrite(mailbox, &serial, 1, ASKED), 1);
	run(file);
	request.fd = file->fd;
	request.size = file->size;
	request.position = file->position;
	request.hash = hash_of(file->data, file->size);
	request.offset = some_offset(file);
	request.length = smaller(some_length(), MAX_SIZE - request.offset);
	request.data = some_data();
	expect_number(pwrite(mailbox, &request, sizeof(request), REQUEST), sizeof(request));
	serial++;
	expect_number(pwrite(mailbox, &serial, 1, ASKED), 1);
	do {
		compute();
		expect_number(pread(mailbox, &answered, 1, ANSWERED), 1);
	} while (answered != serial);

	if (request.run == agent_write)
		store(file, request.offset, request.data, request.length);
	else if (request.run == agent_truncate)
		resize(file, request.offset);
	else if (request.run == agent_take)
		file->position = file->size;
	if (is_readable(file)) {
		expect_number(pread(file->fd, buffer, sizeof(buffer), 0), file->size);
		compare(file, 0, buffer, file->size);
	}
}

static void set_flags(struct file *file, int flags)
{
	must(fcntl(file->fd, F_SETFL, flags));
	file->flags = flags;
}

static void toggle_append(struct file *file)
{
	set_flags(file, file->flags ^ O_APPEND);
}

static void set_size(struct file *file, off_t size)
{
	must(ftruncate(file->fd, size));
	resize(file, size);
}

static void truncate_some(struct file *file)
{
	set_size(file, some_offset(file));
}

/* The appends of both processes interleave, and none overwrites another. */
static void race_appends(struct file *file)
{
	int64_t written = 0, mine = 0, others = 0, records[MAX_APPENDS + AGENT_APPENDS];
	long length;
	int fd;

	set_size(file, smaller(file->size, MAX_SIZE / 2));
	set_flags(file, file->flags | O_APPEND);
	ask((struct request){ .run = agent_append, .file = file });
	do {
		expect_number(write(file->fd, &written, sizeof(written)), sizeof(written));
		length = (++written + AGENT_APPENDS) * sizeof(written);
		file->position = must(lseek(file->fd, 0, SEEK_CUR));
		compute();
	} while (file->position < file->size + length && written < MAX_APPENDS);
	await_answer();

	fd = must(open(file->name, O_RDONLY));
	expect_number(pread(fd, records, sizeof(records), file->size), length);
	must(close(fd));
	for (int i = 0; i < written + AGENT_APPENDS; i++)
		expect(records[i] == (records[i] < 0 ? --others : mine++), "record %d is %ld", i, records[i]);
	expect_number(mine, written);
	store(file, file->size, (char *)records, length);
}

/* The disk fills while the guest writes, and stays full for some more runs. */
static void fill_disk(struct file *file)
{
	if (!may_fill)
		return;
	is_full = true;
	ask((struct request){ .run = agent_fill });
	run(file);
	run(file);
	await_answer();
	run(&pick(files));
	by_mail(file);
	must(unlink("filler"));
	is_full = false;
}

static void check_status(struct file *file)
{
	struct stat status;

	must(below(2) ? fstat(file->fd, &status) : stat(file->name, &status));
	expect_number(status.st_size, file->size);
}

/* Earlier writes do not undo a change of the times, and a later one does. */
static void set_times(struct file *file)
{
	struct timespec times[] = { { 0, UTIME_OMIT }, { 1000, 0 } };
	struct stat status;

	must(futimens(file->fd, times));
	must(fstat(file->fd, &status));
	expect_number(status.st_mtime, 1000);
	if (file->flags & O_APPEND)
		return;
	expect_number(pwrite(file->fd, pool, 1, 0), 1);
	store(file, 0, pool, 1);
	must(fstat(file->fd, &status));
	expect(status.st_mtime > 1000, "a write has left the time of %s", file->name);
}

static void allocate(struct file *file)
{
	static const int modes[] = { 0, FALLOC_FL_KEEP_SIZE, FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE };
	off_t offset = smaller(some_offset(file), MAX_SIZE - 1);
	long length = smaller(1 + some_length(), MAX_SIZE - offset);
	int mode = pick(modes);

	must(fallocate(file->fd, mode, offset, length));
	if (mode & FALLOC_FL_PUNCH_HOLE)
		memset(file->data + offset, 0, length);
	else if (!mode && offset + length > file->size)
		file->size = offset + length;
}

static void synchronize(struct file *file)
{
	must(flock(file->fd, LOCK_EX));
	transfer(file);
	must(below(2) ? fsync(file->fd) : fdatasync(file->fd));
	must(flock(file->fd, LOCK_UN));
}

static void use_vectors(struct file *file)
{
	for (int i = 0; i < 4; i++) {
		(below(2) ? write_some : read_some)(file, VECTOR);
		transfer(file);
	}
}

static void duplicate(struct file *file)
{
	int fds[] = { file->fd, must(dup(file->fd)) };

	for (int i = 0; i < 2 * WARM_UP; i++) {
		file->fd = pick(fds);
		transfer(file);
	}
	must(close(fds[file->fd == fds[0]]));
}

/* The child writes at the shared position, and exits without closing the file. */
static void share_with_child(struct file *file)
{
	off_t offset = file->flags & O_APPEND ? file->size : file->position;
	long piece = smaller(1 + below(300), (MAX_SIZE - offset) / WARM_UP);
	const char *data = some_data();
	pid_t child = probe_helper();

	if (!child) {
		for (int i = 0; i < WARM_UP; i++)
			expect_number(write(file->fd, data + i * piece, piece), piece);
		_exit(0);
	}
	probe_reap(child);
	store(file, offset, data, WARM_UP * piece);
	if (piece)
		file->position = offset + WARM_UP * piece;
}

static void map(struct file *file)
{
	long size = smaller(file->size, 16 * PAGE), offset, length;
	int type = below(2) ? MAP_SHARED : MAP_PRIVATE;
	char *start;

	if (!size || !is_readable(file))
		return;
	start = must(mmap(NULL, size, PROT_READ | PROT_WRITE, type, file->fd, 0));
	compare(file, 0, start, size);
	if (type == MAP_SHARED) {
		offset = below(size);
		length = smaller(some_length(), size - offset);
		store(file, offset, memcpy(start + offset, some_data(), length), length);
		for (int i = 0; i < WARM_UP; i++)
			transfer(file);
		compare(file, 0, start, size);
	}
	must(munmap(start, size));
}

static void open_file(struct file *file, int extra_flags)
{
	file->flags = (below(5) ? O_RDWR : O_WRONLY) | (below(4) ? 0 : O_APPEND);
	file->fd = must(open(file->name, file->flags | extra_flags, 0600));
	file->position = 0;
	if (extra_flags & O_TRUNC)
		resize(file, 0);
}

static void reopen(struct file *file)
{
	int old = file->fd;
	bool overlaps = below(2);

	if (!overlaps)
		must(close(old));
	open_file(file, below(3) ? 0 : O_TRUNC);
	if (overlaps)
		must(close(old));
}

static void set_size_limit(rlim_t limit)
{
	must(setrlimit(RLIMIT_FSIZE, &(struct rlimit){ limit, RLIM_INFINITY }));
	size_limit = limit == RLIM_INFINITY ? MAX_SIZE : limit;
}

static void limit_size(struct file *file)
{
	set_size_limit(smaller(file->size + PAGE, MAX_SIZE - 1));
	run(file);
	set_size_limit(RLIM_INFINITY);
}

static void measure_run(struct file *file)
{
	long before;

	for (int i = 0; i < WARM_UP; i++)
		write_some(file, POSITIONED);
	before = number_in("/proc/self/why", "calls_forwarded:");
	for (int i = 0; i < WARM_UP; i++)
		write_some(file, POSITIONED);
	/* Reading the counter adds three calls, and a process at home adds none. */
	before += 3;
	local_runs += labs(number_in("/proc/self/why", "calls_forwarded:") - before) < 3;
}

static void (*steps[])(struct file *) = {
	allocate, by_mail, by_mail, by_mail, check_status, duplicate, fill_disk, limit_size, map,
	measure_run, race_appends, reopen, set_times, share_with_child, synchronize, toggle_append,
	truncate_some, use_vectors,
};

#define STEPS (sizeof(steps) / sizeof(*steps))

/* Takes every step once, in a random order, before it repeats one. */
static void take_step(struct file *file)
{
	size_t next = probe_round % STEPS, chosen = next + below(STEPS - next);
	void (*step)(struct file *) = steps[chosen];

	steps[chosen] = steps[next];
	steps[next] = step;
	step(file);
}

static void log_signal(__attribute__((unused)) int number)
{
	static long count;
	int error = errno;
	long logged = 0;

	must(pread(signal_log, &logged, sizeof(logged), 0));
	expect_number(logged, count);
	count++;
	expect_number(pwrite(signal_log, &count, sizeof(count), 0), sizeof(count));
	errno = error;
}

/* Creates a file whose first page needs no further space. */
static int create_page(const char *name)
{
	int fd = must(open(name, O_RDWR | O_CREAT | O_EXCL, 0600));

	expect_number(write(fd, buffer, PAGE), PAGE);
	return fd;
}

static void prepare(void)
{
	for (size_t i = 0; i < sizeof(pool) / sizeof(uint64_t); i++)
		((uint64_t *)pool)[i] = probe_pattern(0, i);
	for (int i = 0; i < FILES; i++)
		sprintf(files[i].name, "file%d", i);
	guest = getpid();
	/* Yama, if present, would refuse pidfd_getfd(). */
	prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY);
	must(pipe(requests));
	must(pipe(answers));
	must(pipe(ticks));
	signal(SIGXFSZ, SIG_IGN);
	signal(SIGUSR1, SIG_IGN);

	/* The helpers must not inherit the files. */
	if (!probe_helper())
		serve();
	if (!probe_helper())
		disturb();
	mailbox = create_page("mailbox");
	signal_log = create_page("signals");
	signal(SIGUSR1, log_signal);
	for (int i = 0; i < FILES; i++)
		open_file(&files[i], O_CREAT | O_EXCL);
}

int main(int argc, char **argv)
{
	unsigned long rounds, rounds_away = 0;

	may_fill = argc == 4 && !strcmp(argv[3], "fill");
	expect(argc == 3 || may_fill, "see the source for the usage");
	srandom(atol(argv[1]));
	rounds = atol(argv[2]);
	prepare();

	for (; rounds ? probe_round < rounds : access("stop", F_OK); probe_round++) {
		struct file *file = &pick(files);

		dprintf(STDOUT_FILENO, "round %lu\n", probe_round);
		if (!number_in("/proc/self/where", ""))
			request_move(2 + probe_round % 2);
		rounds_away += !!number_in("/proc/self/where", "");
		must(write(ticks[1], "", 1));
		if (file->size > MAX_SIZE / 2 && below(2))
			set_size(file, below(16 * PAGE));
		run(file);
		take_step(file);
		for (int i = 0; i < WARM_UP; i++)
			transfer(file);
	}
	for (struct file *file = files; file < files + FILES; file++) {
		ask((struct request){ .run = agent_read, .file = file, .size = file->size,
				      .hash = hash_of(file->data, file->size) });
		await_answer();
	}
	expect(rounds_away, "no round has begun on another node");
	printf("local runs: %u\n", local_runs);
	return probe_done();
}

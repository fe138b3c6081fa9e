// SPDX-License-Identifier: GPL-2.0-only
/* Local descriptors and the other processes at home. See deferred.h for the usage. */
#include "deferred.h"
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/vfs.h>

/* A function for the agent. */
#define AT_HOME(name) static long name(__attribute__((unused)) long argument)

#define DIRECTORY "directory"
#define PATH DIRECTORY "/file"

AT_HOME(create_file)
{
	create(PATH);
	return 0;
}

AT_HOME(unlink_file) { return must(unlink(PATH)); }
AT_HOME(mount_tmpfs) { return must(mount("probe", DIRECTORY, "tmpfs", 0, NULL)); }
AT_HOME(unmount) { return or_errno(umount(DIRECTORY)); }

/* Changes. */

/* The agent's own descriptor of the file, and one for writing. */
static int native = -1, writer = -1;

/* Replaces the bytes after the first chunk. The descriptor stays open. */
AT_HOME(overwrite_open)
{
	writer = must(open(PATH, O_WRONLY));
	return must(pwrite(writer, "other", 5, CHUNK));
}

AT_HOME(overwrite)
{
	overwrite_open(0);
	must(close(writer));
	writer = -1;
	return 0;
}

AT_HOME(append)
{
	writer = must(open(PATH, O_WRONLY | O_APPEND));
	return must(write(writer, "more", 4));
}

AT_HOME(store)
{
	int fd = must(open(PATH, O_RDWR));
	char *page = must(mmap(NULL, PAGE, READ_WRITE, MAP_SHARED, fd, 0));

	page[CHUNK] ^= 1;
	must(munmap(page, PAGE));
	settle(PATH);
	return must(close(fd));
}

AT_HOME(shorten) { return must(truncate(PATH, CHUNK + 3)); }
AT_HOME(deny) { return must(chmod(PATH, 0600)); }
AT_HOME(deny_directory) { return must(chmod(DIRECTORY, 0700)); }

AT_HOME(rename_over)
{
	create_with("other", FILE_SIZE, 1);
	return must(rename("other", PATH));
}

AT_HOME(mount_over)
{
	mount_tmpfs(0);
	create_with(PATH, FILE_SIZE, 1);
	return 0;
}

static const struct {
	const char *name;
	long (*run)(long unused);
} changes[] = {
	NAMED(overwrite), NAMED(overwrite_open), NAMED(append), NAMED(store), NAMED(shorten),
	NAMED(rename_over), NAMED(unlink_file), NAMED(deny), NAMED(deny_directory),
	NAMED(mount_over),
};

/* Returns a hash of a file's contents and attributes. */
static long look(int fd)
{
	static char data[2 * FILE_SIZE];
	long length = must(pread(fd, data, sizeof(data), 0));
	struct stat status = {};

	must(fstat(fd, &status));
	return mix(mix(0, data, length), &status, sizeof(status));
}

/* The same for a new descriptor, or the negated error number. */
static long look_again(void)
{
	int fd = open(PATH, O_RDONLY);
	long hash = fd < 0 ? -errno : look(fd);

	if (fd >= 0)
		must(close(fd));
	return hash;
}

AT_HOME(look_natively) { return look(native); }

AT_HOME(look_again_natively)
{
	long hash;

	must(seteuid(UNPRIVILEGED_ID));
	hash = look_again();
	must(seteuid(0));
	return hash;
}

AT_HOME(begin_scene)
{
	must(mkdir(DIRECTORY, 0755));
	create(PATH);
	native = must(open(PATH, O_RDONLY));
	return 0;
}

AT_HOME(end_scene)
{
	must(close(native));
	if (writer >= 0)
		must(close(writer));
	writer = -1;
	/* Only some scenes leave a mount or a file. */
	unmount(0);
	unlink(PATH);
	return must(rmdir(DIRECTORY));
}

/* A guest that is told of a change sees it in a local descriptor and in a cached open. */
static void changed(void)
{
	begin();
	drop_privileges();
	leave();
	/* A round trip of the first look would hide a stale second one, so each is first once. */
	for (size_t i = 0; i < 2 * ARRAY_SIZE(changes); i++) {
		const char *name = changes[i / 2].name;
		long before = 0, old, new;
		int fd;

		at_home(begin_scene, 0);
		warm(PATH);
		fd = open_and_read(PATH);
		with_trips(0) {
			before = look(fd);
			expect_equal(look_again(), before);
		}
		at_home(changes[i / 2].run, 0);
		if (i & 1) {
			old = look(fd);
			new = look_again();
		} else {
			new = look_again();
			old = look(fd);
		}
		expect(new != before, "%s: a new descriptor shows no change", name);
		expect(old == at_home(look_natively, 0), "%s: the old descriptor differs", name);
		expect(new == at_home(look_again_natively, 0), "%s: a new descriptor differs", name);
		expect(old == look(fd) && new == look_again(), "%s: a later look differs", name);
		expect_equal(lseek(fd, 0, SEEK_CUR), CHUNK);
		must(close(fd));
		at_home(end_scene, 0);
	}
	expect_stayed();
}

/* Checks a descriptor of the deleted file, of which one chunk has been read. */
static void expect_deleted(int fd)
{
	void *data = must(mmap(NULL, FILE_SIZE, PROT_READ, MAP_PRIVATE, fd, 0));
	struct stat status;

	expect_equal(is_content(data, 0, FILE_SIZE), true);
	expect_chunk(fd, 1);
	must(fstat(fd, &status));
	expect_equal(status.st_nlink, 0);
	must(munmap(data, FILE_SIZE));
}

AT_HOME(unlink_early)
{
	bool is_pending = is_open_pending(argument);

	unlink_file(0);
	return is_pending;
}

/* A file that is deleted before home has replayed its open stays readable and mappable. */
static void unlinked(void)
{
	void *data = NULL;
	int fd;

	begin();
	must(mkdir(DIRECTORY, 0755));
	leave();
	for (int attempt = 0;; attempt++) {
		bool is_pending;

		expect(attempt < ATTEMPTS, "the open was never in the journal during the unlink");
		at_home(create_file, 0);
		fd = lowest_free_descriptor();
		warm(PATH);
		ask_home(unlink_early, fd);
		fd = or_errno(open(PATH, O_RDONLY));
		if (fd >= 0) {
			expect_chunk(fd, 0);
			data = must(mmap(NULL, FILE_SIZE, PROT_READ, MAP_PRIVATE, fd, 0));
		}
		is_pending = compute();
		if (fd == -ENOENT)
			continue;
		expect_deleted(fd);
		expect_equal(or_errno(open(PATH, O_RDONLY)), -ENOENT);
		must(close(fd));
		if (is_pending || !limits_trips)
			break;
	}
	expect_stayed();
	/* The mapping is untouched, so these pages come from the file that home has mapped. */
	go_home();
	expect_equal(is_content(data, 0, FILE_SIZE), true);
}

/* Opens the file until it is gone, and always keeps the latest descriptor. */
static void outage(void)
{
	int fd, next;

	begin();
	must(mkdir(DIRECTORY, 0755));
	create(PATH);
	leave();
	warm(PATH);
	fd = open_and_read(PATH);
	probe_ready();
	while ((next = open(PATH, O_RDONLY)) >= 0) {
		expect_chunk(next, 0);
		must(close(fd));
		fd = next;
	}
	expect_equal(errno, ENOENT);
	expect_deleted(fd);
	expect_stayed();
}

/* Effects of opens, reads and closes. */

#define OLD_TIME 1000

AT_HOME(age)
{
	const struct timespec times[] = { { OLD_TIME, 0 }, { 0, UTIME_OMIT } };

	return must(utimensat(AT_FDCWD, PATH, times, 0));
}

AT_HOME(get_atime)
{
	struct stat status;

	must(stat(PATH, &status));
	return status.st_atime;
}

/* A read updates an old atime, also through a descriptor that was local. An open does not. */
static void atime(void)
{
	int fd;

	begin();
	must(mkdir(DIRECTORY, 0755));
	create(PATH);
	leave();
	for (int is_new = 0; is_new < 2; is_new++) {
		settle(PATH);
		warm(PATH);
		fd = open_and_read(PATH);
		at_home(age, 0);
		for (int i = 0; i < 5; i++)
			must(close(must(open(PATH, O_RDONLY))));
		expect_equal(at_home(get_atime, 0), OLD_TIME);
		if (is_new)
			must(close(open_and_read(PATH)));
		else
			expect_chunk(fd, 1);
		expect(at_home(get_atime, 0) > OLD_TIME, "the read has left the atime");
		must(close(fd));
	}
	/* Once a read has moved the atime beyond the ctime, reads are local again. */
	warm(PATH);
	expect_stayed();
}

static int watcher;

static long watch(const char *path, int mask)
{
	watcher = must(inotify_init1(IN_NONBLOCK));
	return must(inotify_add_watch(watcher, path, mask));
}

AT_HOME(watch_file) { return watch(PATH, argument); }
AT_HOME(watch_directory) { return watch(DIRECTORY, argument); }
AT_HOME(end_watch) { return must(close(watcher)); }

/* Returns the union of the queued events. */
AT_HOME(take_events)
{
	char events[PAGE] __attribute__((aligned(8)));
	long length, mask = 0;

	while ((length = read(watcher, events, sizeof(events))) > 0) {
		for (char *at = events; at < events + length;) {
			struct inotify_event *event = (void *)at;

			mask |= event->mask;
			at += sizeof(*event) + event->len;
		}
	}
	return mask;
}

/* A watch that is added later gets the events of local descriptors and of cached opens. */
static void inotify(void)
{
	begin();
	must(mkdir(DIRECTORY, 0755));
	create(PATH);
	leave();
	for (int on_file = 0; on_file < 2; on_file++) {
		int fd;

		warm(PATH);
		fd = open_and_read(PATH);
		at_home(on_file ? watch_file : watch_directory, IN_ACCESS);
		for (int i = 1; i < 4; i++) {
			expect_chunk(fd, i);
			expect_equal(at_home(take_events, 0), IN_ACCESS);
			must(close(open_and_read(PATH)));
			expect_equal(at_home(take_events, 0), IN_ACCESS);
		}
		expect_equal(at_home(take_events, 0), 0);
		at_home(end_watch, 0);
		must(close(fd));
	}
	at_home(watch_file, IN_OPEN | IN_CLOSE);
	with_trips(AGENT_TRIPS) {
		must(close(open_and_read(PATH)));
		expect_equal(at_home(take_events, 0), IN_OPEN | IN_CLOSE_NOWRITE);
	}
	expect_stayed();
}

/* Tells whether the file has a POSIX lock or a lock of flock(). */
AT_HOME(is_locked)
{
	struct flock lock = { .l_type = F_WRLCK };
	int fd = must(open(PATH, O_RDONLY));
	bool is_refused = flock(fd, LOCK_EX | LOCK_NB);

	must(fcntl(fd, F_GETLK, &lock));
	must(close(fd));
	return is_refused || lock.l_type != F_UNLCK;
}

AT_HOME(await_unlock)
{
	await(!is_locked(0));
	return 0;
}

/* A local close() of any descriptor of a file releases the POSIX locks of the process. */
static void locks(void)
{
	struct flock lock = { .l_type = F_RDLCK };
	int fd;

	begin();
	must(mkdir(DIRECTORY, 0755));
	create(PATH);
	leave();
	fd = open_and_read(PATH);
	with_trips(1 + 2 * AGENT_TRIPS) {
		must(fcntl(fd, F_SETLK, &lock));
		expect_equal(at_home(is_locked, 0), true);
		must(close(open_and_read(PATH)));
		expect_equal(at_home(is_locked, 0), false);
	}
	with_trips(1 + AGENT_TRIPS) {
		must(fcntl(fd, F_SETLK, &lock));
		ask_home(await_unlock, 0);
		must(close(open_and_read(PATH)));
		compute();
	}
	must(flock(fd, LOCK_SH));
	warm(PATH);
	expect_equal(at_home(is_locked, 0), true);
	/* The first read makes the descriptor local again. */
	expect_chunk(fd, 1);
	must(close(fd));
	expect_equal(at_home(is_locked, 0), false);
	expect_stayed();
}

/* Pins. */

AT_HOME(count_pins)
{
	return number_after(text_of("/proc/hpc/admin/calls"), "pins", 10);
}

AT_HOME(await_no_pins)
{
	await(!target_node || !count_pins(0));
	return 0;
}

static void mount_and_warm(void)
{
	at_home(mount_tmpfs, 0);
	at_home(create_file, 0);
	warm(PATH);
	expect(!limits_trips || at_home(count_pins, 0), "a cached open has no pin");
}

AT_HOME(await_unmount)
{
	await(unmount(0) != -EBUSY);
	return or_errno(access(PATH, F_OK));
}

/* Only the files that a guest really has open keep a mount busy. */
static void unmounted(void)
{
	int fd;

	begin();
	must(mkdir(DIRECTORY, 0755));
	leave();

	mount_and_warm();
	must(close(open_and_read(PATH)));
	expect_equal(at_home(unmount, 0), 0);
	expect_equal(or_errno(open(PATH, O_RDONLY)), -ENOENT);

	mount_and_warm();
	must(close(open_and_read(PATH)));
	expect_equal(unmount(0), 0);

	mount_and_warm();
	must(close(open_and_read(PATH)));
	ask_home(unmount, 0);
	expect_equal(compute(), 0);
	expect_equal(or_errno(open(PATH, O_RDONLY)), -ENOENT);

	mount_and_warm();
	fd = open_and_read(PATH);
	expect_equal(at_home(unmount, 0), -EBUSY);
	expect_chunk(fd, 1);
	ask_home(await_unmount, 0);
	must(close(fd));
	expect_equal(compute(), -ENOENT);
	expect_stayed();
}

AT_HOME(used_blocks)
{
	struct statfs status;

	must(statfs(DIRECTORY, &status));
	return status.f_blocks - status.f_bfree;
}

AT_HOME(unlink_and_await_space)
{
	unlink_file(0);
	await(!used_blocks(0));
	return await_no_pins(0);
}

/* The pin of a deleted file is released, whether the guest waits or computes. */
static void space(void)
{
	begin();
	must(mkdir(DIRECTORY, 0755));
	leave();
	/* A change of the mounts releases the pins of earlier guests. */
	at_home(mount_tmpfs, 0);
	at_home(await_no_pins, 0);
	for (int computes = 0; computes < 2; computes++) {
		at_home(create_file, 0);
		warm(PATH);
		expect(at_home(used_blocks, 0), "the file takes no space");
		if (limits_trips)
			expect_equal(at_home(count_pins, 0), 1);
		must(close(open_and_read(PATH)));
		if (computes) {
			ask_home(unlink_and_await_space, 0);
			compute();
		} else {
			at_home(unlink_and_await_space, 0);
		}
	}
	expect_equal(at_home(unmount, 0), 0);
	expect_stayed();
}

CASES(NAMED(changed), NAMED(unlinked), NAMED(outage), NAMED(atime), NAMED(inotify), NAMED(locks),
      NAMED(unmounted), NAMED(space))

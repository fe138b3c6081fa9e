// SPDX-License-Identifier: GPL-2.0-only
/*
 * Cached lookups depend on the caller's state, and workloads for the cache's counters:
 *
 *	probe-names_guest NODE CASE DIRECTORY [ARGUMENT]
 *
 * The probe needs root. DIRECTORY is an empty directory that every user can search, given as an
 * absolute path.
 */
#include "integrity.h"
#include <grp.h>
#include <linux/capability.h>
#include <sched.h>
#include <sys/resource.h>

/* Enough to fill the cache and then use it, although the first lookups are forwarded. */
#define ROUNDS 10

/* The user and group that own the directory "private". */
#define OWNER_ID 12345

static const char *top;
static int migrations;

/* Returns the absolute form of a path below DIRECTORY, valid in the enclosing block. */
#define absolute(path) below_top((char[PATH_MAX]){}, path)

static char *below_top(char *buffer, const char *path)
{
	snprintf(buffer, PATH_MAX, "%s/%s", top, path);
	return buffer;
}

static void create(const char *path, off_t size)
{
	int fd = must(open(path, O_WRONLY | O_CREAT | O_EXCL, 0644));

	must(ftruncate(fd, size));
	must(close(fd));
}

/* Creates one/file, two/file and private/file, whose sizes are 1, 2 and 3. */
static void create_tree(void)
{
	top = next_argument();
	umask(022);
	must(setgroups(0, NULL));
	must(chdir(top));
	must(mkdir("one", 0755));
	must(mkdir("two", 0755));
	must(mkdir("private", 0750));
	create("one/file", 1);
	create("two/file", 2);
	create("private/file", 3);
	must(chown("private", OWNER_ID, OWNER_ID));
}

static int count_migrations(void)
{
	return target_node ? atoi(proc_text(getpid(), "nmigs")) : 0;
}

static void leave(void)
{
	go_away();
	migrations = count_migrations();
}

static void expect_stayed(void)
{
	expect_away();
	expect_equal(count_migrations(), migrations);
}

/* Returns a file's size, or the negated error number. */
static long size_at(int directory, const char *path)
{
	struct stat status;

	return fstatat(directory, path, &status, 0) ? -errno : status.st_size;
}

#define expect_always(value, wanted)				\
	do {							\
		for (int round = 0; round < ROUNDS; round++)	\
			expect_equal(value, wanted);		\
	} while (0)

#define expect_size(path, wanted) expect_always(size_at(AT_FDCWD, path), wanted)
#define expect_result(call, wanted) expect_always(or_errno(call), wanted)

/* Relative paths follow chdir() and fchdir(), and a descriptor is not the working directory. */
static void cwd(void)
{
	int one;

	create_tree();
	one = must(open("one", O_PATH));
	leave();
	expect_size("file", -ENOENT);
	must(chdir("one"));
	expect_size("file", 1);
	must(chdir("../two"));
	expect_size("file", 2);
	expect_always(size_at(one, "file"), 1);
	expect_size("file", 2);
	must(fchdir(one));
	expect_size("file", 1);
	expect_equal(or_errno(chdir("missing")), -ENOENT);
	expect_size("file", 1);
	expect_stayed();
}

/* Absolute paths and ".." follow chroot(). */
static void root(void)
{
	int old_root = must(open("/", O_PATH));

	create_tree();
	must(chdir("one"));
	leave();
	expect_size("/file", -ENOENT);
	expect_size("../two/file", 2);
	expect_size(absolute("two/file"), 2);
	must(chroot("."));
	expect_size("/file", 1);
	expect_size("../two/file", -ENOENT);
	expect_size(absolute("two/file"), -ENOENT);
	must(fchdir(old_root));
	must(chroot("."));
	expect_size("/file", -ENOENT);
	expect_size(absolute("two/file"), 2);
	expect_stayed();
}

/* Checks whether the file system IDs, and the real IDs, may search "private". */
#define expect_private(by_fs_ids, by_real_ids)						\
	do {										\
		expect_size("one/file", 1);						\
		expect_size("private/file", by_fs_ids ? 3 : -EACCES);			\
		expect_result(open("private/missing", O_RDONLY), by_fs_ids ? -ENOENT : -EACCES); \
		expect_result(access("private/file", F_OK), by_real_ids ? 0 : -EACCES);	\
	} while (0)

static void set_effective_capabilities(bool all)
{
	struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct sets[2];

	must(syscall(SYS_capget, &header, sets));
	for (int i = 0; i < 2; i++)
		sets[i].effective = all ? sets[i].permitted : 0;
	must(syscall(SYS_capset, &header, sets));
}

/* Every change of the credentials takes effect. */
static void credentials(void)
{
	create_tree();
	leave();
	expect_private(true, true);

	set_effective_capabilities(false);
	expect_private(false, true);
	set_effective_capabilities(true);

	must(setresuid(0, UNPRIVILEGED_ID, 0));
	expect_private(false, true);
	must(setresuid(0, 0, 0));
	must(setresuid(UNPRIVILEGED_ID, 0, 0));
	expect_private(true, false);
	must(setresuid(0, 0, 0));

	/* These two states differ only in a supplementary group. */
	must(setgroups(1, &(gid_t){ OWNER_ID }));
	must(setresuid(UNPRIVILEGED_ID, UNPRIVILEGED_ID, 0));
	expect_private(true, true);
	must(setresuid(0, 0, 0));
	must(setgroups(1, &(gid_t){ OWNER_ID + 1 }));
	must(setresuid(UNPRIVILEGED_ID, UNPRIVILEGED_ID, 0));
	expect_private(false, false);
	must(setresuid(0, 0, 0));

	expect_private(true, true);
	drop_privileges();
	expect_private(false, false);
	expect_stayed();
}

/* The answers for root do not reach another user's guest on the same node. */
static void users(void)
{
	int to_user[2], to_root[2];
	pid_t user;

	create_tree();
	must(chown("private", 0, 0));
	must(chmod("private", 0700));
	must(pipe(to_user));
	must(pipe(to_root));
	user = probe_helper();
	if (!user) {
		must(close(to_user[1]));
		drop_privileges();
		leave();
		expect_size("one/file", 1);
		send_byte(to_root[1]);
		receive_byte(to_user[0]);
		expect_private(false, false);
		expect_size(absolute("private/file"), -EACCES);
		expect_stayed();
		exit(0);
	}
	must(close(to_root[1]));
	receive_byte(to_root[0]);
	leave();
	expect_private(true, true);
	expect_size(absolute("private/file"), 3);
	send_byte(to_user[1]);
	probe_reap(user);
	expect_private(true, true);
	expect_stayed();
}

/* open() reports a full descriptor table before it looks up the path. */
static void descriptors(void)
{
	struct rlimit usual, low;
	int first;

	create_tree();
	leave();
	must(getrlimit(RLIMIT_NOFILE, &usual));
	first = must(dup(STDERR_FILENO));
	must(close(first));
	low = (struct rlimit){ first, usual.rlim_max };

	expect_result(open("missing", O_RDONLY), -ENOENT);
	must(setrlimit(RLIMIT_NOFILE, &low));
	expect_result(open("missing", O_RDONLY), -EMFILE);
	low.rlim_cur++;
	must(setrlimit(RLIMIT_NOFILE, &low));
	expect_result(open("missing", O_RDONLY), -ENOENT);
	expect_equal(dup(STDERR_FILENO), first);
	expect_result(open("missing", O_RDONLY), -EMFILE);
	expect_size("missing", -ENOENT);
	must(close(first));
	expect_result(open("missing", O_RDONLY), -ENOENT);
	must(setrlimit(RLIMIT_NOFILE, &usual));
	expect_stayed();
}

/* A cached answer does not apply to a call with other flags or invalid arguments. */
static void arguments(void)
{
	void *read_only = must(mmap(NULL, PAGE, PROT_READ, ANONYMOUS, -1, 0));
	struct statx extended;
	char text[16];

	create_tree();
	must(symlink("one/file", "link"));
	must(symlink("missing", "dangling"));
	leave();
	expect_size("one/file", 1);
	expect_result(syscall(SYS_newfstatat, AT_FDCWD, "one/file", read_only, 0), -EFAULT);
	expect_size("one/file/", -ENOTDIR);
	expect_size("", -ENOENT);

	expect_result(statx(AT_FDCWD, "one/file", 0, STATX_SIZE, &extended), 0);
	expect_result(statx(AT_FDCWD, "one/file", 0, STATX__RESERVED, &extended), -EINVAL);
	expect_result(statx(AT_FDCWD, "", 0, STATX_SIZE, &extended), -ENOENT);
	expect_result(statx(AT_FDCWD, "", AT_EMPTY_PATH, STATX_SIZE, &extended), 0);

	expect_result(access("one/file", R_OK), 0);
	expect_result(access("one/file", X_OK), -EACCES);
	expect_result(access("one/file", R_OK | 8), -EINVAL);

	expect_result(readlink("link", text, 3), 3);
	expect_result(readlink("link", text, sizeof(text)), strlen("one/file"));
	expect_result(syscall(SYS_readlink, "link", text, 0), -EINVAL);
	expect_result(syscall(SYS_readlink, "link", read_only, sizeof(text)), -EFAULT);

	expect_result(open("dangling", O_RDONLY), -ENOENT);
	expect_result(open("dangling", O_RDONLY | O_NOFOLLOW), -ELOOP);
	expect_result(open("one/file", O_RDONLY | O_DIRECTORY), -ENOTDIR);
	must(close(must(open("one/file", O_RDONLY))));
	expect_result(open("missing", O_RDONLY), -ENOENT);
	must(close(must(open("missing", O_RDONLY | O_CREAT, 0644))));
	expect_size("missing", 0);
	expect_stayed();
}

/* Following a symbolic link updates an access time that has been set back. */
static void link_atime(void)
{
	const struct timespec old[] = { { .tv_sec = 1 }, { .tv_sec = 1 } };
	struct stat status;

	create_tree();
	must(symlink("one/file", "link"));
	leave();
	for (int i = 0; i < ROUNDS; i++) {
		expect_size("link", 1);
		must(utimensat(AT_FDCWD, "link", old, AT_SYMLINK_NOFOLLOW));
		expect_size("link", 1);
		must(lstat("link", &status));
		expect(status.st_atime > 1, "%ld", status.st_atime);
	}
	expect_stayed();
}

/* A process at home shares the guest's working directory (CLONE_FS), and changes it. */
static void shared_cwd(void)
{
	int to_child[2], to_parent[2];
	pid_t child;

	create_tree();
	must(chdir("one"));
	must(pipe(to_child));
	must(pipe(to_parent));
	child = must(syscall(SYS_clone, CLONE_FS | SIGCHLD, 0, 0, 0, 0));
	if (!child) {
		must(close(to_child[1]));
		receive_byte(to_child[0]);
		must(chdir("../two"));
		send_byte(to_parent[1]);
		receive_byte(to_child[0]);
		_exit(0);
	}
	must(close(to_parent[1]));
	leave();
	expect_size("file", 1);
	send_byte(to_child[1]);
	receive_byte(to_parent[0]);
	expect_size("file", 2);
	send_byte(to_child[1]);
	probe_reap(child);
	expect_stayed();
}

/* Two threads take turns through memory, without a system call that reaches home. */
static atomic_int turn;

static void await_turn(int wanted)
{
	while (turn != wanted)
		sched_yield();
}

#define CHDIRS 6

static void *change_cwd(void *unused)
{
	for (int i = 0; i < CHDIRS; i++) {
		await_turn(2 * i + 1);
		must(chdir(i & 1 ? "../one" : "../two"));
		turn++;
	}
	return unused;
}

/* A thread's relative paths follow the chdir() of another thread. */
static void thread_cwd(void)
{
	pthread_t thread;

	create_tree();
	must(chdir("one"));
	leave();
	thread = start_thread(change_cwd, NULL);
	expect_size("file", 1);
	for (int i = 0; i < CHDIRS; i++) {
		turn++;
		await_turn(2 * i + 2);
		expect_size("file", i & 1 ? 1 : 2);
	}
	join_thread(thread);
	expect_stayed();
}

static void *fill_descriptors(void *unused)
{
	await_turn(1);
	while (dup(STDERR_FILENO) >= 0)
		;
	expect_equal(errno, EMFILE);
	turn++;
	await_turn(3);
	return unused;
}

/* open() reports a descriptor table that another thread has filled. */
static void thread_descriptors(void)
{
	struct rlimit limit = { 32, 32 };
	pthread_t thread;

	create_tree();
	must(setrlimit(RLIMIT_NOFILE, &limit));
	leave();
	thread = start_thread(fill_descriptors, NULL);
	expect_result(open("missing", O_RDONLY), -ENOENT);
	turn++;
	await_turn(2);
	expect_result(open("missing", O_RDONLY), -EMFILE);
	turn++;
	join_thread(thread);
	must(close(limit.rlim_cur - 1));
	expect_stayed();
}

static void *change_user(void *unused)
{
	expect_private(true, true);
	/* Unlike the C library's function, the system call affects only this thread. */
	must(syscall(SYS_setresuid, UNPRIVILEGED_ID, UNPRIVILEGED_ID, UNPRIVILEGED_ID));
	expect_private(false, false);
	turn++;
	await_turn(2);
	expect_private(false, false);
	return unused;
}

/* Threads with different credentials get different answers. */
static void thread_user(void)
{
	pthread_t thread;

	create_tree();
	leave();
	thread = start_thread(change_user, NULL);
	await_turn(1);
	expect_private(true, true);
	turn++;
	join_thread(thread);
	expect_stayed();
}

/* Each round makes 300 lookups that the cache can answer, and 10 that it cannot. */
static void repeat(void)
{
	create_tree();
	leave();
	probe_ready();
	while (probe_more()) {
		for (int i = 0; i < 150 / ROUNDS; i++) {
			expect_size("one/file", 1);
			expect_size("one/missing", -ENOENT);
		}
		expect_result(access("one/file", W_OK), 0);
	}
}

/* Returns one of many paths, valid until the next call. */
static const char *numbered(int number)
{
	static char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/one/%020d", top, number);
	return path;
}

/* Every tenth path exists, and has its number as its size. */
static void create_numbered(int count)
{
	for (int i = 0; i < count; i += 10)
		create(numbered(i), i);
}

static void check_numbered(int number)
{
	expect_equal(size_at(AT_FDCWD, numbered(number)), number % 10 ? -ENOENT : number);
}

/* many COUNT: looks up so many paths twice each, and then every seventh of them again. */
static void many(void)
{
	int count;

	create_tree();
	count = atoi(next_argument());
	create_numbered(count);
	leave();
	for (int i = 0; i < 2 * count; i++)
		check_numbered(i / 2);
	for (int i = 0; i < count; i += 7)
		check_numbered(i);
	expect_stayed();
}

/*
 * revival COUNT: looks up COUNT paths once in each of ROUNDS rounds. Before each round, the probe
 * creates and removes a file in the parent of DIRECTORY.
 */
static void revival(void)
{
	char temporary[PATH_MAX];
	int count;

	create_tree();
	count = atoi(next_argument());
	create_numbered(count);
	leave();
	for (int round = 0; round < ROUNDS; round++) {
		must(close(must(mkstemp(below_top(temporary, "../probe-names.XXXXXX")))));
		must(unlink(temporary));
		for (int i = 0; i < count; i++)
			check_numbered(i);
	}
	expect_stayed();
}

/* Makes only lookups until two/flag exists. By then one/file must have the size 5. */
static void outage(void)
{
	create_tree();
	leave();
	expect_size("one/file", 1);
	probe_ready();
	while (access("two/flag", F_OK)) {
		long size;

		expect_equal(errno, ENOENT);
		size = size_at(AT_FDCWD, "one/file");
		expect(size == 1 || size == 5, "%ld", size);
	}
	expect_size("one/file", 5);
	expect_stayed();
}

CASES(NAMED(cwd), NAMED(root), NAMED(credentials), NAMED(users), NAMED(descriptors),
      NAMED(arguments), NAMED(link_atime), NAMED(shared_cwd), NAMED(thread_cwd),
      NAMED(thread_descriptors), NAMED(thread_user), NAMED(repeat), NAMED(many), NAMED(revival),
      NAMED(outage))

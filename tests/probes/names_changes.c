// SPDX-License-Identifier: GPL-2.0-only
/*
 * A guest's cached lookups follow every change that the guest can know of:
 *
 *	probe-names_changes NODE run DIRECTORY TABLE METHOD
 *
 * The parent stays at home, and its child is the guest. For each scene of TABLE, the parent builds
 * a tree in DIRECTORY, the guest repeats its lookups until they are cached, the tree changes, and
 * the guest learns of the change by METHOD. The guest's results must equal the parent's native
 * results byte for byte. The guest prints the name of each scene that has passed.
 *
 * The probe needs root. DIRECTORY is an absolute path that every user can search.
 */
#include "names_scenes.h"
#include <grp.h>
#include <sched.h>

/* The first lookups after an arrival or a mount change are forwarded, and cache nothing. */
#define WARM_ROUNDS 4
/* The first lookup after a long wait is forwarded, which would hide a missing invalidation. */
#define ROUNDS 5

/* The ways in which the guest learns of a change. */
static const struct {
	const char *name;
	enum method {
		PIPE,		/* it reads a byte that the parent writes */
		SIGNAL,		/* it computes until the parent's signal arrives */
		POLL,		/* it calls only access(), until the parent has created a file */
		THREAD,		/* a second thread reads the byte, and stores to memory */
		PROCESS,	/* a second process reads the byte, and stores to shared memory */
		SELF,		/* it makes the change itself */
		CHILD,		/* it waits for a child that makes the change */
	} method;
} methods[] = {
	{ "pipe", PIPE }, { "signal", SIGNAL }, { "poll", POLL }, { "thread", THREAD },
	{ "process", PROCESS }, { "self", SELF }, { "child", CHILD },
};

static const char *top;
static const struct scene *scenes, *scene;
static enum method method;
/* Pipes: requests to the parent, and its notifications and results. */
static int requests[2], notifications[2], results[2];
/* The number of notifications that a signal handler or a listener has received. */
static atomic_int private_count, *notified = &private_count;

/* A guest that changes the tree remains root. Otherwise it is subject to the permissions. */
static bool guest_changes(void)
{
	return method == SELF || method == CHILD;
}

#define PATH_SIZE 256

static char *in_scene(char *buffer, const char *path)
{
	snprintf(buffer, PATH_SIZE, "%s/%td/%s", top, scene - scenes, path ?: "");
	return buffer;
}

/* Returns the absolute form of a path of the current scene, valid in the enclosing block. */
#define absolute(path) in_scene((char[PATH_SIZE]){}, path)

static void run_steps(const struct step *steps, size_t count)
{
	for (size_t i = 0; i < count && steps[i].operation; i++)
		steps[i].operation(absolute(steps[i].path), absolute(steps[i].to));
}

/* Lookups. openat() is last, because a success may take a round trip, which brings notices. */

enum {
	STAT, LSTAT, FSTATAT, STATX, ACCESS, FACCESSAT, FACCESSAT2, READLINK, READLINKAT, GETCWD,
	OPEN, CALLS
};

static const char *const call_names[CALLS] = {
	"stat", "lstat", "newfstatat", "statx", "access(R_OK)", "faccessat(F_OK)",
	"faccessat2(X_OK)", "readlink", "readlinkat", "getcwd", "openat",
};

struct result {
	long value;
	unsigned char data[sizeof(struct statx)];
};

static long look_up(int call, const char *path, void *data)
{
	long fd;

	switch (call) {
	case STAT:
		return syscall(SYS_stat, path, data);
	case LSTAT:
		return syscall(SYS_lstat, path, data);
	case FSTATAT:
		return syscall(SYS_newfstatat, AT_FDCWD, path, data, 0);
	case STATX:
		return syscall(SYS_statx, AT_FDCWD, path, 0, STATX_BASIC_STATS | STATX_BTIME, data);
	case ACCESS:
		return syscall(SYS_access, path, R_OK);
	case FACCESSAT:
		return syscall(SYS_faccessat, AT_FDCWD, path, F_OK);
	case FACCESSAT2:
		return syscall(SYS_faccessat2, AT_FDCWD, path, X_OK, AT_EACCESS);
	case READLINK:
		return syscall(SYS_readlink, path, data, sizeof(struct statx));
	case READLINKAT:
		return syscall(SYS_readlinkat, AT_FDCWD, path, data, 3);
	case GETCWD:
		return syscall(SYS_getcwd, data, sizeof(struct statx));
	default:
		fd = syscall(SYS_openat, AT_FDCWD, path, O_RDONLY);
		return fd < 0 ? fd : close(fd);
	}
}

/* Makes every call @rounds times, but does not repeat a successful openat(). */
static void look(struct result (*found)[CALLS], int rounds)
{
	const char *path = scene->cwd ? scene->path : absolute(scene->path);

	for (int round = 0; round < rounds; round++) {
		for (int call = 0; call < CALLS; call++) {
			struct result *result = &found[round][call];

			memset(result->data, 0xa5, sizeof(result->data));
			if (call == OPEN && round && !found[round - 1][call].value)
				result->value = 0;
			else
				result->value = or_errno(look_up(call, path, result->data));
		}
	}
}

/* The file whose creation tells a polling guest of the change. It is outside the scene's tree. */
static const char *flag(void)
{
	static char path[PATH_SIZE];

	snprintf(path, sizeof(path), "%s/flags/%td", top, scene - scenes);
	return path;
}

/* The parent. */

static void look_as_guest(struct result (*found)[CALLS])
{
	uid_t id = guest_changes() ? 0 : UNPRIVILEGED_ID;

	must(setresgid(id, id, 0));
	must(setresuid(id, id, 0));
	look(found, 1);
	must(setresuid(0, 0, 0));
	must(setresgid(0, 0, 0));
}

static void end_scene(void)
{
	release(NULL, NULL);
	/* Most scenes have no mount, so these calls may fail. */
	umount2(absolute(F), MNT_DETACH);
	umount2(absolute("a/b"), MNT_DETACH);
}

/* Returns false if the guest has ended. */
static bool await_request(void)
{
	char byte;

	return must(read(requests[0], &byte, 1));
}

static bool serve_scene(pid_t guest)
{
	struct result before[CALLS], after[CALLS];

	run_steps(tree, ARRAY_SIZE(tree));
	run_steps(scene->prepare, STEPS);
	must(chdir(absolute(scene->cwd)));
	look_as_guest(&before);
	must(write(results[1], before, sizeof(before)));

	if (!await_request())
		return false;
	if (!guest_changes())
		run_steps(scene->change, STEPS);
	if (method == SIGNAL)
		must(kill(guest, SIGUSR1));
	else if (method == POLL)
		create(flag(), NULL);
	else if (!guest_changes())
		send_byte(notifications[1]);

	/* Look after the guest, so that only the change can have caused an invalidation. */
	if (!await_request())
		return false;
	look_as_guest(&after);
	if (!memcmp(before, after, sizeof(after)) != scene->same)
		probe_fail("%s: the change has %s effect", scene->name, scene->same ? "an" : "no");
	must(write(results[1], after, sizeof(after)));
	return await_request();
}

/* The guest. */

static void receive_results(struct result (*native)[CALLS])
{
	expect_equal(read(results[0], native, sizeof(*native)), sizeof(*native));
}

static void compare(const char *when, struct result (*found)[CALLS], int rounds,
		    const struct result *native)
{
	for (int i = 0; i < rounds * CALLS; i++) {
		const struct result *is = &found[i / CALLS][i % CALLS], *right = &native[i % CALLS];
		char what[128];

		snprintf(what, sizeof(what), "%s: %s, round %d %s the change", scene->name,
			 call_names[i % CALLS], i / CALLS, when);
		if (is->value != right->value)
			probe_fail("%s: result %ld, at home %ld", what, is->value, right->value);
		for (size_t at = 0; at < sizeof(is->data); at++)
			if (is->data[at] != right->data[at])
				probe_fail("%s: byte %zu is %#x, at home %#x", what, at,
					   is->data[at], right->data[at]);
	}
}

static void on_signal(__attribute__((unused)) int number)
{
	++*notified;
}

static void *listen_to_parent(void *unused)
{
	char byte;

	while (must(read(notifications[0], &byte, 1)))
		++*notified;
	return unused;
}

/* Causes the change, and returns as soon as the guest knows of it. */
static void await_change(void)
{
	pid_t child;

	if (method == SELF) {
		run_steps(scene->change, STEPS);
	} else if (method == CHILD) {
		child = probe_helper();
		if (!child) {
			run_steps(scene->change, STEPS);
			_exit(0);
		}
		probe_reap(child);
	} else if (method == POLL) {
		for (int i = 0; i < WARM_ROUNDS; i++)
			expect_equal(or_errno(access(flag(), F_OK)), -ENOENT);
		send_byte(requests[1]);
		while (access(flag(), F_OK))
			expect_equal(errno, ENOENT);
	} else if (method == PIPE) {
		send_byte(requests[1]);
		receive_byte(notifications[0]);
	} else {
		send_byte(requests[1]);
		/* sched_yield() runs on the guest's node, so it brings no reply from home. */
		while (*notified <= scene - scenes)
			sched_yield();
	}
}

static void play_scene(void)
{
	struct result native[CALLS], found[ROUNDS][CALLS];

	receive_results(&native);
	must(chdir(absolute(scene->cwd)));
	look(found, WARM_ROUNDS);
	compare("before", found, WARM_ROUNDS, native);

	await_change();
	look(found, ROUNDS);
	/* In this case the parent still waits for the request for the change. */
	if (guest_changes())
		send_byte(requests[1]);
	send_byte(requests[1]);
	receive_results(&native);
	compare("after", found, ROUNDS, native);
	printf("%s\n", scene->name);
	send_byte(requests[1]);
}

static void run_guest(void)
{
	pid_t listener = 0;
	pthread_t thread = 0;
	int migrations;

	if (!guest_changes())
		drop_privileges();
	must(prctl(PR_SET_PDEATHSIG, SIGKILL));
	signal(SIGUSR1, on_signal);
	if (method == PROCESS)
		notified = must(mmap(NULL, PAGE, READ_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0));
	go_away_with(notified);
	migrations = target_node ? atoi(proc_text(getpid(), "nmigs")) : 0;
	if (method == THREAD)
		thread = start_thread(listen_to_parent, NULL);
	if (method == PROCESS && !(listener = probe_helper())) {
		must(close(requests[1]));
		listen_to_parent(NULL);
		_exit(0);
	}

	for (scene = scenes; scene->name; scene++)
		play_scene();
	expect_away();
	if (target_node)
		expect_equal(atoi(proc_text(getpid(), "nmigs")), migrations);
	must(close(requests[1]));
	if (thread)
		join_thread(thread);
	if (listener)
		probe_reap(listener);
}

static void run(void)
{
	pid_t guest;

	top = next_argument();
	scenes = choose(tables)->scenes;
	method = choose(methods)->method;
	umask(022);
	must(setgroups(0, NULL));
	must(chdir(top));
	must(mkdir("flags", 0755));
	must(pipe(requests));
	must(pipe(notifications));
	must(pipe(results));
	guest = probe_helper();
	if (!guest) {
		must(close(notifications[1]));
		must(close(results[1]));
		run_guest();
		exit(0);
	}
	must(close(requests[1]));
	/* Do not preempt the deputy, whose reply to a request should precede the change. */
	must(sched_setscheduler(0, SCHED_BATCH, &(struct sched_param){}));
	atexit(end_scene);
	for (scene = scenes; scene->name && serve_scene(guest); scene++)
		end_scene();
	await_request();
	must(close(notifications[1]));
	probe_reap(guest);
}

CASES(NAMED(run))

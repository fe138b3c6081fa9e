// SPDX-License-Identifier: GPL-2.0-only
/* Futex operations between the threads of a guest. */
#include "integrity.h"
#include <linux/futex.h>

#ifndef SYS_futex_wait
#define SYS_futex_wait 455
#endif

#define ANY FUTEX_BITSET_MATCH_ANY
#define HOUR_MS 3600000
/* In place of a clock: the timeout is relative. */
#define RELATIVE (-1)

static atomic_uint word, pi_word, handled;

static long futex(atomic_uint *first, int op, long val, long val2, atomic_uint *second, long val3)
{
	return or_errno(syscall(SYS_futex, first, op | FUTEX_PRIVATE_FLAG, val, val2, second, val3));
}

/* Counts the waiters by requeueing them to the same futex. A PI waiter makes that -EINVAL. */
static long waiters(atomic_uint *address)
{
	return futex(address, FUTEX_REQUEUE, 0, INT_MAX, address, 0);
}

static void count_signal(int signal)
{
	handled += signal == SIGUSR1;
}

static void install_handler(int flags)
{
	struct sigaction action = { .sa_handler = count_signal, .sa_flags = flags };

	must(sigaction(SIGUSR1, &action, NULL));
}

static void interrupt(pthread_t thread)
{
	unsigned int before = handled;

	expect_equal(pthread_kill(thread, SIGUSR1), 0);
	await(handled > before);
}

static struct timespec timeout_in(clockid_t clock, int64_t ms)
{
	int64_t ns = ms * MILLISECOND + (clock == RELATIVE ? 0 : probe_now(clock));

	return (struct timespec){ ns / 1000000000, ns % 1000000000 };
}

/* When Linux restarts a wait after a signal handler. The flag is SA_RESTART. */
enum restart { ALWAYS, IF_FLAG, IF_FLAG_AND_UNTIMED };

static const struct wait {
	const char *name;
	long nr;
	int op;
	clockid_t clock;
	enum restart restart;
} waits[] = {
	{ "wait", SYS_futex, FUTEX_WAIT, RELATIVE, IF_FLAG_AND_UNTIMED },
	{ "bitset", SYS_futex, FUTEX_WAIT_BITSET, CLOCK_MONOTONIC, IF_FLAG_AND_UNTIMED },
	{ "bitset_realtime", SYS_futex, FUTEX_WAIT_BITSET, CLOCK_REALTIME, IF_FLAG_AND_UNTIMED },
	{ "lock_pi", SYS_futex, FUTEX_LOCK_PI, CLOCK_REALTIME, ALWAYS },
	{ "lock_pi2", SYS_futex, FUTEX_LOCK_PI2, CLOCK_MONOTONIC, ALWAYS },
	{ "lock_pi2_realtime", SYS_futex, FUTEX_LOCK_PI2, CLOCK_REALTIME, ALWAYS },
	{ "requeue_pi", SYS_futex, FUTEX_WAIT_REQUEUE_PI, CLOCK_MONOTONIC, ALWAYS },
	{ "requeue_pi_realtime", SYS_futex, FUTEX_WAIT_REQUEUE_PI, CLOCK_REALTIME, ALWAYS },
	{ "futex_wait", SYS_futex_wait, FUTEX_WAIT, CLOCK_REALTIME, IF_FLAG },
	{ "futex_waitv", SYS_futex_waitv, FUTEX_WAIT, CLOCK_MONOTONIC, IF_FLAG },
};

static bool is_lock(const struct wait *wait)
{
	return wait->op == FUTEX_LOCK_PI || wait->op == FUTEX_LOCK_PI2;
}

/* Starts a thread that waits on @word, for @ms or, if that is 0, without a timeout. */
static void start_wait(struct call *call, const struct wait *wait, int64_t ms)
{
	static struct futex_waitv vector = { .flags = FUTEX_32 | FUTEX_PRIVATE_FLAG };
	static struct timespec limit;
	long timeout = ms ? (long)&limit : 0, op = wait->op | FUTEX_PRIVATE_FLAG;

	limit = timeout_in(wait->clock, ms);
	word = is_lock(wait) ? gettid() : 0;
	pi_word = 0;
	vector.uaddr = (long)&word;
	if (wait->clock == CLOCK_REALTIME && wait->op != FUTEX_LOCK_PI)
		op |= FUTEX_CLOCK_REALTIME;
	if (wait->nr == SYS_futex)
		*call = CALL(wait->nr, (long)&word, op, 0, timeout, (long)&pi_word, ANY);
	else if (wait->nr == SYS_futex_wait)
		*call = CALL(wait->nr, (long)&word, 0, ANY, vector.flags, timeout, wait->clock);
	else
		*call = CALL(wait->nr, (long)&vector, 1, 0, timeout, wait->clock);
	start_call(call);
}

/* Ends a wait in the regular way. The waiter of a PI operation must then own the lock. */
static void release(struct call *call, const struct wait *wait)
{
	if (is_lock(wait)) {
		expect_equal(futex(&word, FUTEX_UNLOCK_PI, 0, 0, NULL, 0), 0);
		await(call->done);
		expect_equal(word & FUTEX_TID_MASK, call->tid);
	} else if (wait->op == FUTEX_WAIT_REQUEUE_PI) {
		expect_equal(futex(&word, FUTEX_CMP_REQUEUE_PI, 1, 0, &pi_word, 0), 1);
		await(call->done);
		expect_equal(pi_word & FUTEX_TID_MASK, call->tid);
	} else {
		expect_equal(futex(&word, FUTEX_WAKE, 1, 0, NULL, 0), 1);
	}
}

static void interrupt_wait(const struct wait *wait, bool timed, bool sa_restart)
{
	bool restarts = wait->restart == ALWAYS ||
			(sa_restart && (wait->restart == IF_FLAG || !timed));
	struct call call;

	install_handler(sa_restart ? SA_RESTART : 0);
	go_away();
	start_wait(&call, wait, timed ? HOUR_MS : 0);
	await(waiters(&word));
	interrupt(call.thread);
	await(call.done || waiters(&word));
	expect(call.done != restarts, "timed %d, SA_RESTART %d: returned %d, result %ld",
	       timed, sa_restart, call.done, call.result);
	if (restarts)
		release(&call, wait);
	expect_equal(finish_call(&call), restarts ? 0 : -EINTR);
	/* The newer system calls may bring a threaded process home. */
	if (wait->nr == SYS_futex)
		expect_away();
}

static void signalled(void)
{
	const struct wait *wait = choose(waits);
	struct call call;

	for (probe_round = 0; probe_round < 4; probe_round++)
		interrupt_wait(wait, probe_round & 1, probe_round & 2);
	go_away();
	start_wait(&call, wait, 10);
	expect_equal(finish_call(&call), -ETIMEDOUT);
}

/* Linux does not restart a wait that was already requeued to a PI futex. */
static void requeued(void)
{
	const struct wait *wait = choose(waits);
	struct call call;

	/* A process with one thread would come home for most operations on a PI futex. */
	start_idle_threads(1);
	go_away();
	for (probe_round = 0; probe_round < 4; probe_round++) {
		install_handler(probe_round & 2 ? SA_RESTART : 0);
		start_wait(&call, wait, probe_round & 1 ? HOUR_MS : 0);
		await(waiters(&word));
		pi_word = gettid();
		expect_equal(futex(&word, FUTEX_CMP_REQUEUE_PI, 1, 0, &pi_word, 0), 1);
		interrupt(call.thread);
		expect_equal(finish_call(&call), -EAGAIN);
		expect_equal(futex(&pi_word, FUTEX_UNLOCK_PI, 0, 0, NULL, 0), 0);
	}
	expect_away();
}

static void *repeat_nonblocking(void *stop)
{
	const int increment = FUTEX_OP(FUTEX_OP_ADD, 1, FUTEX_OP_CMP_EQ, 0);
	atomic_uint counter = 0;

	while (!*(atomic_bool *)stop) {
		unsigned int before = counter;

		expect_equal(futex(&word, FUTEX_WAKE, 1, 0, NULL, 0), 0);
		expect_equal(futex(&word, FUTEX_WAKE_BITSET, 1, 0, NULL, ANY), 0);
		expect_equal(futex(&word, FUTEX_WAKE_OP, 1, 1, &counter, increment), 0);
		expect_equal(counter, before + 1);
		expect_equal(futex(&word, FUTEX_REQUEUE, 1, 1, &counter, 0), 0);
		expect_equal(futex(&word, FUTEX_CMP_REQUEUE, 1, 1, &counter, 0), 0);
		expect_equal(futex(&word, FUTEX_CMP_REQUEUE_PI, 1, 1, &pi_word, 0), 0);
		expect_equal(futex(&word, FUTEX_WAIT, 1, 0, NULL, 0), -EAGAIN);
		expect_equal(futex(&pi_word, FUTEX_TRYLOCK_PI, 0, 0, NULL, 0), 0);
		expect_equal(futex(&pi_word, FUTEX_UNLOCK_PI, 0, 0, NULL, 0), 0);
		expect_equal(futex(&pi_word, FUTEX_LOCK_PI, 0, 0, NULL, 0), 0);
		expect_equal(futex(&pi_word, FUTEX_UNLOCK_PI, 0, 0, NULL, 0), 0);
	}
	return NULL;
}

static void nonblocking(void)
{
	atomic_bool stop = false;
	pthread_t thread;

	install_handler(0);
	go_away();
	thread = start_thread(repeat_nonblocking, &stop);
	for (probe_round = 0; probe_round < 100; probe_round++)
		interrupt(thread);
	stop = true;
	join_thread(thread);
	expect_away();
}

/* A private futex lies in a file on disk that is too large to migrate with the process. */
static void home_resident(void)
{
	int fd = must(open("/var/tmp", O_TMPFILE | O_RDWR, 0600));
	atomic_uint *address;
	struct call call;

	must(ftruncate(fd, 256 * PAGE));
	address = must(mmap(NULL, 256 * PAGE, READ_WRITE, MAP_SHARED, fd, 0));
	must(close(fd));
	call = CALL(SYS_futex, (long)address, FUTEX_WAIT_PRIVATE);
	start_call(&call);
	await(waiters(address));
	/*
	 * The wait has read the futex, so requests are refused until the memory counts as idle. The
	 * restarted wait may bring the process home at once, so check the number of migrations.
	 */
	if (target_node)
		await((request_migration(target_node, NULL), atoi(proc_text(getpid(), "nmigs"))));
	await(call.done || futex(address, FUTEX_WAKE, 1, 0, NULL, 0) == 1);
	expect_equal(finish_call(&call), 0);
}

/* Maps memory during timed waits, and checks the memory after they have ended. */
static void timed_waits(void)
{
	const int ops[] = { FUTEX_WAIT_PRIVATE, FUTEX_WAIT_BITSET_PRIVATE | FUTEX_CLOCK_REALTIME };
	struct timespec limits[] = {
		timeout_in(RELATIVE, HOUR_MS), timeout_in(CLOCK_REALTIME, HOUR_MS)
	};
	struct call calls[6];
	uint64_t *pages[64];

	for (size_t i = 0; i < ARRAY_SIZE(calls); i++) {
		calls[i] = CALL(SYS_futex, (long)&word, ops[i % 2], 0,
				(long)&limits[i % 2], 0, ANY);
		start_call(&calls[i]);
	}
	await(waiters(&word) == ARRAY_SIZE(calls));
	go_away();
	await(waiters(&word) == ARRAY_SIZE(calls));
	for (size_t i = 0; i < ARRAY_SIZE(pages); i++) {
		pages[i] = must(mmap(NULL, PAGE, READ_WRITE, ANONYMOUS, -1, 0));
		*pages[i] = probe_pattern(0, i);
	}
	expect_equal(futex(&word, FUTEX_WAKE, INT_MAX, 0, NULL, 0), ARRAY_SIZE(calls));
	for (size_t i = 0; i < ARRAY_SIZE(calls); i++)
		expect_equal(finish_call(&calls[i]), 0);
	for (size_t i = 0; i < ARRAY_SIZE(pages); i++)
		expect_equal(*pages[i], probe_pattern(0, i));
	expect_away();
}

static char thread_state(pid_t tid)
{
	char name[32];

	snprintf(name, sizeof(name), "task/%d/stat", tid);
	return strrchr(proc_text(getpid(), name), ')')[2];
}

/* A deputy may sleep briefly for reasons of its own, so one sample is not enough. */
static bool stays_in_state(pid_t tid, char state)
{
	for (int i = 0; i < 20; i++)
		if (thread_state(tid) != state)
			return false;
	return true;
}

static void *wait_then_spin(void *tid)
{
	*(atomic_int *)tid = gettid();
	futex(&word, FUTEX_WAIT, 0, 0, NULL, 0);
	while (word)
		;
	return NULL;
}

static void shown_asleep(void)
{
	pthread_t thread;
	atomic_int tid;

	go_away();
	thread = start_thread(wait_then_spin, &tid);
	await(waiters(&word));
	await(stays_in_state(tid, 'S'));
	word = 1;
	futex(&word, FUTEX_WAKE, 1, 0, NULL, 0);
	await(stays_in_state(tid, 'R'));
	word = 0;
	join_thread(thread);
	expect_away();
}

CASES(NAMED(signalled), NAMED(requeued), NAMED(nonblocking), NAMED(home_resident),
      NAMED(timed_waits), NAMED(shown_asleep))

// SPDX-License-Identifier: GPL-2.0-only
/*
 * probe-clock_threads [suspend [random]]: one thread polls the clock, and is thus almost always in
 * the vDSO. Two others wait on a futex.
 *
 * With "suspend", the main thread suspends the polling thread as a garbage collector does: a signal
 * handler waits for a second signal. It makes several attempts to suspend the thread in the vDSO.
 * The thread is suspended before the first answer, and resumed before the second.
 *
 * With "random", that thread fills a large buffer with getrandom(), which is also in the vDSO.
 */
#include "probe.h"

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <sys/auxv.h>
#include <sys/random.h>
#include <ucontext.h>

#define WAITERS		2
#define VDSO_SIZE	8192
#define ATTEMPTS	50

static atomic_bool is_suspended, must_exit;
static atomic_int attempts;
static sem_t handled, exit_allowed;
static uintptr_t vdso;

static void on_resume(int number)
{
	(void)number;
	is_suspended = false;
}

static void on_suspend(int number, siginfo_t *info, void *context)
{
	uintptr_t ip = ((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP];
	sigset_t none;

	(void)number;
	(void)info;
	sigemptyset(&none);
	is_suspended = ip - vdso < VDSO_SIZE || ++attempts == ATTEMPTS;
	if (is_suspended) {
		sem_post(&handled);
		while (is_suspended)
			sigsuspend(&none);
	}
	sem_post(&handled);
}

static void *poll_clock(void *unused)
{
	struct timespec now;

	while (!must_exit)
		clock_gettime(CLOCK_MONOTONIC, &now);
	return unused;
}

static void *fill_buffer(void *unused)
{
	static char buffer[4 << 20];

	while (!must_exit)
		expect(getrandom(buffer, sizeof(buffer), 0) > 0, "getrandom: %s", strerror(errno));
	return unused;
}

static void *await_exit(void *unused)
{
	must(sem_wait(&exit_allowed));
	return unused;
}

static void send_and_wait(pthread_t thread, int number)
{
	expect(!pthread_kill(thread, number), "signal %d", number);
	must(sem_wait(&handled));
}

int main(int argc, char **argv)
{
	struct sigaction suspend = { .sa_sigaction = on_suspend, .sa_flags = SA_SIGINFO };
	bool suspends = argc > 1 && !strcmp(argv[1], "suspend");
	void *(*work)(void *) = argc > 2 && !strcmp(argv[2], "random") ? fill_buffer : poll_clock;
	pthread_t poller, waiters[WAITERS];

	vdso = getauxval(AT_SYSINFO_EHDR);
	sigaddset(&suspend.sa_mask, SIGUSR2);
	must(sigaction(SIGUSR1, &suspend, NULL));
	signal(SIGUSR2, on_resume);
	must(sem_init(&handled, 0, 0));
	must(sem_init(&exit_allowed, 0, 0));
	for (int i = 0; i < WAITERS; i++)
		expect(!pthread_create(&waiters[i], NULL, await_exit, NULL), "waiter %d", i);
	expect(!pthread_create(&poller, NULL, work, NULL), "the polling thread");

	probe_ready();
	while (probe_more()) {
		if (probe_asked && is_suspended) {
			send_and_wait(poller, SIGUSR2);
		} else if (probe_asked && suspends) {
			while (!is_suspended)
				send_and_wait(poller, SIGUSR1);
			suspends = false;
		}
		usleep(50000);
	}

	must_exit = true;
	pthread_join(poller, NULL);
	for (int i = 0; i < WAITERS; i++)
		must(sem_post(&exit_allowed));
	for (int i = 0; i < WAITERS; i++)
		pthread_join(waiters[i], NULL);
	return probe_done();
}

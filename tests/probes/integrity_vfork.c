// SPDX-License-Identifier: GPL-2.0-only
/* System calls in a guest's vfork() child, which shares its parent's memory. */
#include "integrity.h"
#include <sys/msg.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/time.h>

/* All numbers below those of the x32 ABI, so that new system calls are included. */
#define NUMBERS 512

/* Runs @work in a vfork() child on the target node, and returns the child's wait status. */
static int in_vfork_child(void (*work)(void))
{
	pid_t child;

	go_away();
	child = vfork();
	if (!child) {
		expect_away();
		work();
		_exit(0);
	}
	return wait_status(must(child));
}

static void limit_and_exec(void)
{
	struct rlimit limit = { 100, 200 }, lower = { 77, 200 }, old;

	must(syscall(SYS_setrlimit, RLIMIT_NOFILE, &limit));
	must(syscall(SYS_prlimit64, 0, RLIMIT_NOFILE, &lower, &old));
	expect_equal(old.rlim_cur, 100);
	expect_away();
	must(execl("/bin/sh", "sh", "-c", "exit $(ulimit -n)", NULL));
}

static void rlimit(void)
{
	long before = sysconf(_SC_OPEN_MAX);

	expect_equal(in_vfork_child(limit_and_exec), EXITED(77));
	expect_equal(sysconf(_SC_OPEN_MAX), before);
	expect_away();
}

static void trace_and_fail_exec(void)
{
	must(ptrace(PTRACE_TRACEME, 0, NULL, NULL));
	execl("/dev/null/program", "program", NULL);
	_exit(errno);
}

static void traced(void)
{
	expect_equal(in_vfork_child(trace_and_fail_exec), EXITED(ENOTDIR));
}

static void kill_self(void)
{
	kill(getpid(), SIGKILL);
}

static void killed(void)
{
	expect_equal(in_vfork_child(kill_self), SIGKILL);
	expect_away();
	/* The parent's page stream must still work. */
	go_home();
}

static volatile int handled;

static void on_signal(int number)
{
	handled += number;
}

static void handle_pending_signal(void)
{
	sigset_t none = {};

	must(kill(getpid(), SIGUSR1));
	must(kill(getpid(), SIGRTMAX));
	signal(SIGRTMAX, SIG_IGN);
	/* More changes than a journal holds. */
	for (int round = 0; round < 300; round++)
		signal(SIGRTMAX, round % 2 ? on_signal : SIG_DFL);
	signal(SIGUSR1, on_signal);
	must(sigprocmask(SIG_SETMASK, &none, NULL));
	expect_equal(handled, SIGUSR1);
	expect_away();
}

static void reset_and_exec(void)
{
	signal(SIGUSR1, SIG_IGN);
	signal(SIGUSR2, SIG_IGN);
	signal(SIGUSR2, SIG_DFL);
	must(execl("/bin/grep", "grep", "-q", "^SigIgn:.*200$", "/proc/self/status", NULL));
}

static void handle_and_spin(void)
{
	signal(SIGUSR1, on_signal);
	for (;;)
		;
}

/* Kills the vfork() child of the parent as soon as home knows that it handles SIGUSR1. */
static void kill_when_handling(void)
{
	char name[32];
	pid_t parent = getppid(), child = 0;

	snprintf(name, sizeof(name), "task/%d/children", parent);
	await(sscanf(proc_text(parent, name), "%*d %d", &child) == 1);
	await(strstr(proc_text(child, "status"), "200\nCapInh"));
	must(kill(child, SIGKILL));
}

/* Home learns of the actions of blocked signals in time, although they are sent late. */
static void actions(void)
{
	sigset_t all;
	pid_t helper;

	for (int number = 1; number < SIGRTMIN; number++)
		signal(number, SIG_DFL);
	helper = probe_helper();
	if (!helper) {
		kill_when_handling();
		exit(0);
	}
	sigfillset(&all);
	must(sigprocmask(SIG_SETMASK, &all, NULL));
	expect_equal(in_vfork_child(handle_and_spin), SIGKILL);
	expect_equal(wait_status(helper), EXITED(0));
	expect_equal(in_vfork_child(handle_pending_signal), EXITED(0));
	expect_equal(in_vfork_child(reset_and_exec), EXITED(0));
}

/* The sweep's state, which the vfork() child shares with its parent. */
static volatile long number;
static volatile bool completed;
static long batch_end, filler;

/* Makes a call that may create a process, which exits without touching the shared stack. */
static long call_forking(long nr)
{
	asm volatile("syscall; test %%rax, %%rax; jnz 1f; mov %[exit], %%eax; syscall; 1:"
		     : "+a"(nr) : "D"(filler), "S"(filler), [exit] "i"(SYS_exit)
		     : "rcx", "r11", "memory", "cc");
	if (nr > 0)
		must(waitpid(nr, NULL, __WALL));
	return nr;
}

static long call_plain(long nr)
{
	return or_errno(syscall(nr, filler, filler, filler, filler, filler, filler));
}

static void on_alarm(int signal __attribute__((unused)))
{
}

/* Makes a call that may block until a signal arrives. */
static long call_interrupted(long nr)
{
	struct itimerval periodic = { { 0, 200000 }, { 0, 200000 } }, off = {};
	long result;

	signal(SIGALRM, on_alarm);
	must(setitimer(ITIMER_REAL, &periodic, NULL));
	result = call_plain(nr);
	must(setitimer(ITIMER_REAL, &off, NULL));
	return result;
}

/* Makes a call, and replaces a result that differs from run to run with 1. */
static long call_reproducibly(long nr)
{
	long result;

	switch (nr) {
	case SYS_rt_sigreturn:
		/* An unreadable frame, rather than whatever the stack holds. */
		asm volatile("xor %%esp, %%esp; syscall; ud2" : : "a"(nr) : "memory");
		__builtin_unreachable();
	case SYS_pause:
	case SYS_select:
	case SYS_pselect6:
	case SYS_ppoll:
		return call_interrupted(nr);
	case SYS_clone:
	case SYS_fork:
	case SYS_vfork:
		result = call_forking(nr);
		break;
	case SYS_msgget:
		result = call_plain(nr);
		if (result >= 0)
			must(msgctl(result, IPC_RMID, NULL));
		break;
	case SYS_getpid:
	case SYS_gettid:
	case SYS_setsid:
	case SYS_set_tid_address:
		result = call_plain(nr);
		return result == getpid() ? 1 : result;
	case SYS_brk:
	case SYS_getppid:
	case SYS_getpgrp:
	case SYS_getpgid:
	case SYS_getsid:
	case SYS_time:
	case SYS_times:
		result = call_plain(nr);
		break;
	default:
		return call_plain(nr);
	}
	return result < 0 ? result : 1;
}

/* Stops early after a call that has brought the child home. */
static void call_rest_of_batch(void)
{
	do
		printf("%ld: returns %ld\n", number, call_reproducibly(number));
	while (++number < batch_end && node_of(getpid()) == target_node);
	completed = true;
}

static void run_batch(void)
{
	while (number < batch_end) {
		int status;

		completed = false;
		status = in_vfork_child(call_rest_of_batch);
		if (!completed)
			printf("%ld: wait status %#x\n", number++, status);
		else
			expect_equal(status, EXITED(0));
	}
}

/*
 * sweep FILLER BATCH: prints the result of every system call with FILLER in all arguments. Each
 * BATCH calls have a parent of their own, because some calls change the shared address space.
 */
static void sweep(void)
{
	long batch;

	filler = atol(next_argument());
	batch = atol(next_argument());
	expect(!getuid() && !access("/usr/local/lib/omlab", F_OK), "needs root on a lab node");
	must(setrlimit(RLIMIT_CORE, &(struct rlimit){}));
	must(close_range(3, ~0U, 0));
	drop_privileges();
	go_away();
	for (number = 0; number < NUMBERS; number = batch_end) {
		pid_t parent;
		int status;

		batch_end = number + batch;
		parent = probe_helper();
		if (!parent) {
			run_batch();
			exit(0);
		}
		status = wait_status(parent);
		if (status)
			printf("the parent of batch %ld has wait status %#x\n", number, status);
	}
}

CASES(NAMED(rlimit), NAMED(traced), NAMED(killed), NAMED(actions), NAMED(sweep))

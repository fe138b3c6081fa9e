// SPDX-License-Identifier: GPL-2.0-only
/* Seccomp filters: each action, for calls that a guest forwards and for calls that it runs itself. */
#include "calls.h"
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <sched.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/utsname.h>
#include <ucontext.h>

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define RETURN(action) BPF_STMT(BPF_RET | BPF_K, action)
#define UNLESS(test, value, skip) BPF_JUMP(BPF_JMP | (test) | BPF_K, value, 0, skip)
#define FAIL(error) (SECCOMP_RET_ERRNO | (error))

/* Rules: for a call, and for a call whose field passes a test. */
#define ON(call, action) LOAD(nr), UNLESS(BPF_JEQ, SYS_##call, 1), RETURN(action)
#define WHEN(call, field, test, value, action) \
	LOAD(nr), UNLESS(BPF_JEQ, SYS_##call, 3), LOAD(field), UNLESS(test, value, 1), RETURN(action)
#define ALLOW(call) ON(call, SECCOMP_RET_ALLOW)

#define INSTALL(flags, ...)								\
	do {										\
		struct sock_filter code[] = { __VA_ARGS__ };				\
		struct sock_fprog program = { sizeof(code) / sizeof(*code), code };	\
											\
		must(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0));				\
		away();									\
		must(syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program));	\
	} while (0)

/* Install a filter that allows all other calls. */
#define FILTER(...) INSTALL(0, __VA_ARGS__, RETURN(SECCOMP_RET_ALLOW))

static int status_of(pid_t child)
{
	int status;

	must(waitpid(child, &status, 0));
	return status & ~WCOREFLAG;
}

static void errors(void)
{
	struct timespec pause = { 0, 1000 };
	struct utsname name;
	sigset_t set;
	int word = 0;

	sigemptyset(&set);
	FILTER(ON(uname, FAIL(EACCES)), ON(getppid, FAIL(0)), ON(getuid, FAIL(0xffff)),
	       ON(getpid, FAIL(EIO)), ON(gettid, FAIL(EIO)), ON(sched_yield, FAIL(EBUSY)),
	       ON(nanosleep, FAIL(ENOSYS)), ON(futex, FAIL(EDOM)), ON(rt_sigprocmask, FAIL(EPERM)),
	       ON(clock_gettime, FAIL(ERANGE)), ON(munmap, FAIL(EROFS)), ON(msync, FAIL(EROFS)),
	       ON(getrandom, FAIL(EAGAIN)), ON(getgid, SECCOMP_RET_LOG),
	       ON(getegid, SECCOMP_RET_TRACE), ON(geteuid, SECCOMP_RET_USER_NOTIF));
	for (int round = 0; round < 2; round++) {
		T("uname", uname(&name));
		T("error 0", syscall(SYS_getppid));
		T("largest error", (syscall(SYS_getuid), errno));
		T("getpid", syscall(SYS_getpid));
		T("gettid", syscall(SYS_gettid));
		T("sched_yield", sched_yield());
		T("nanosleep", syscall(SYS_nanosleep, &pause, NULL));
		T("futex", syscall(SYS_futex, &word, FUTEX_WAKE_PRIVATE, 1));
		T("sigprocmask", sigprocmask(SIG_BLOCK, &set, NULL));
		T("clock_gettime", syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &pause));
		D("munmap", munmap(area.plain, PAGE), area.plain, PAGE);
		T("msync", msync(area.plain, PAGE, MS_ASYNC));
		T("getrandom", syscall(SYS_getrandom, &word, sizeof(word), 0));
		T("logged", syscall(SYS_getgid));
		T("no tracer", syscall(SYS_getegid));
		T("no supervisor", syscall(SYS_geteuid));
		turn();
	}
}

static void arguments(void)
{
	const int flags = MAP_PRIVATE | MAP_ANONYMOUS;
	char *page;

	FILTER(WHEN(mmap, args[2], BPF_JSET, PROT_EXEC, FAIL(EPERM)),
	       WHEN(mmap, args[3], BPF_JEQ, flags, FAIL(EMLINK)),
	       WHEN(mprotect, args[2], BPF_JSET, PROT_EXEC, FAIL(EPERM)),
	       WHEN(mremap, args[2], BPF_JEQ, 5 * PAGE, FAIL(E2BIG)),
	       WHEN(madvise, args[2], BPF_JEQ, MADV_DONTNEED, FAIL(EBUSY)),
	       WHEN(chdir, args[0], BPF_JEQ, (uintptr_t)area.plain, FAIL(EXDEV)));
	P("executable", mmap(NULL, PAGE, PROT_EXEC, flags | MAP_STACK, -1, 0));
	P("not populated", mmap(NULL, PAGE, PROT_WRITE, flags, -1, 0));
	page = P("populated", mmap(NULL, PAGE, PROT_WRITE, flags | MAP_POPULATE, -1, 0));
	T("make executable", mprotect(page, PAGE, PROT_EXEC));
	T("make read-only", mprotect(page, PAGE, PROT_READ));
	P("five pages", mremap(page, PAGE, 5 * PAGE, MREMAP_MAYMOVE));
	P("six pages", mremap(page, PAGE, 6 * PAGE, MREMAP_MAYMOVE));
	D("discard", madvise(area.plain, PAGE, MADV_DONTNEED), area.plain, PAGE);
	T("advise", madvise(area.plain, PAGE, MADV_RANDOM));
	/* The filter sees the program's pointer, not that of the deputy's copy. */
	strcpy(area.plain, ".");
	T("this pointer", chdir(area.plain));
	T("another pointer", chdir("."));
}

/* getppid() from one known address. */
extern const char after_call[];
long known_call(void);
asm(".text\nknown_call: mov $110, %eax\nsyscall\nafter_call: ret");

static void address(void)
{
	FILTER(WHEN(getppid, instruction_pointer, BPF_JEQ, (uint32_t)(uintptr_t)after_call, FAIL(EL2HLT)));
	T("from that address", known_call());
	T("from another", getppid() > 0);
}

/* A guest answers repeated lookups and reads from its caches. */
static void files(void)
{
	struct stat status;
	char text[8] = "";
	int fd;

	for (int round = 0; round < 3; round++) {
		T("stat", stat("/etc/passwd", &status));
		T("access", access("/etc/passwd", R_OK));
		fd = must(open("/etc/passwd", O_RDONLY));
		T("pread", pread(fd, text, 4, 0));
		must(close(fd));
	}
	FILTER(ON(newfstatat, FAIL(EIO)), ON(access, FAIL(EIO)), ON(pread64, FAIL(EIO)),
	       WHEN(openat, args[2], BPF_JSET, O_EXCL | O_NOCTTY, FAIL(EROFS)),
	       WHEN(read, args[2], BPF_JEQ, 3, FAIL(EMSGSIZE)),
	       WHEN(write, args[2], BPF_JEQ, 777, FAIL(EDQUOT)));
	for (int round = 0; round < 3; round++) {
		T("stat", stat("/etc/passwd", &status));
		T("access", access("/etc/passwd", R_OK));
		T("open", open("/etc/passwd", O_RDONLY | O_NOCTTY));
		fd = must(open("/etc/passwd", O_RDONLY));
		T("pread", pread(fd, text, 4, 0));
		T("read 3", read(fd, text, 3));
		D("read 4", read(fd, text, 4), text, 4);
		must(close(fd));
	}
	fd = must(open("log", O_WRONLY | O_CREAT | O_APPEND, 0600));
	for (int round = 0; round < 50; round++)
		must(write(fd, area.plain, 100));
	calls_result("write 777", write(fd, area.plain, 777));
	calls_end();
	T("size", lseek(fd, 0, SEEK_END));
}

static void emulate(int number, siginfo_t *info, void *context)
{
	greg_t *regs = ((ucontext_t *)context)->uc_mcontext.gregs;

	regs[REG_RAX] = (number * 1000L + info->si_syscall) * 1000 + info->si_errno * 10 +
			(info->si_call_addr == (void *)regs[REG_RIP]);
}

static void traps(void)
{
	struct sigaction action = { .sa_sigaction = emulate, .sa_flags = SA_SIGINFO };

	must(sigaction(SIGSYS, &action, NULL));
	FILTER(ON(getppid, SECCOMP_RET_TRAP | 7), ON(sched_yield, SECCOMP_RET_TRAP | 8));
	T("forwarded", syscall(SYS_getppid));
	T("local", syscall(SYS_sched_yield));
}

static void *yield(void *returned)
{
	sched_yield();
	*(int *)returned = 1;
	return NULL;
}

static void kills(void)
{
	int returned = 0;
	pthread_t thread;
	pid_t child;

	FILTER(ON(mkdir, SECCOMP_RET_KILL_PROCESS), ON(sched_yield, SECCOMP_RET_KILL_THREAD));
	away();
	child = must(fork());
	if (!child)
		_exit(mkdir("forbidden", 0700));
	T("process", status_of(child));
	T("directory", access("forbidden", F_OK));
	T("create", pthread_create(&thread, NULL, yield, &returned));
	S("thread", pthread_join(thread, NULL), "%d", returned);
	child = must(fork());
	if (!child) {
		away();
		must(prctl(PR_SET_NAME, "doomed"));
		_exit(sched_yield());
	}
	T("last thread", status_of(child));
}

static void strict(void)
{
	pid_t child = must(fork());

	if (!child) {
		away();
		must(prctl(PR_SET_SECCOMP, SECCOMP_MODE_STRICT));
		syscall(SYS_getpid);
		syscall(SYS_exit, 0);
	}
	T("status", status_of(child));
}

/* No call that a migration adds may reach the filter. */
static void allow_list(void)
{
	int fd = must(open("/etc/passwd", O_RDONLY)), word = 0;
	struct timespec pause = { 0, 30 * MILLISECOND }, now;

	INSTALL(0, ALLOW(openat), ALLOW(read), ALLOW(write), ALLOW(close), ALLOW(fstat), ALLOW(exit_group),
		ALLOW(clock_nanosleep), ALLOW(poll), ALLOW(futex), ALLOW(mmap), ALLOW(mremap), ALLOW(madvise),
		ALLOW(getpid), RETURN(SECCOMP_RET_KILL_PROCESS));
	for (int round = 0; round < 4; round++) {
		char *page = P("map", mmap(NULL, PAGE, PROT_WRITE, MAP_PRIVATE | MAP_POPULATE, fd, 0));

		page = P("grow", mremap(page, PAGE, 8 * PAGE, MREMAP_MAYMOVE));
		D("discard", madvise(page, PAGE, MADV_DONTNEED), page, 4);
		T("sleep", nanosleep(&pause, NULL));
		T("poll", poll(NULL, 0, 30));
		T("futex", syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 0, &pause));
		/* The vDSO answers these at home with any clock source. */
		T("time", time(NULL) > 0);
		T("coarse", clock_gettime(CLOCK_REALTIME_COARSE, &now));
		turn();
	}
}

static void children(void)
{
	pid_t child;

	FILTER(ON(uname, FAIL(EACCES)), WHEN(clone, args[0], BPF_JSET, CLONE_NEWUSER, FAIL(EPERM)));
	T("new namespace", syscall(SYS_clone, CLONE_NEWUSER | SIGCHLD, 0, 0, 0, 0));
	child = must(fork());
	if (!child)
		_exit(syscall(SYS_uname, area.plain) ? errno : 0);
	T("forked", status_of(child));
	child = must(fork());
	if (!child) {
		away();
		must(close(STDERR_FILENO));
		execl("/bin/uname", "uname", NULL);
		_exit(99);
	}
	T("executed", status_of(child));
	/* A guest forwards vfork() as clone(). */
	FILTER(ON(clone, FAIL(EAGAIN)), ON(uname, FAIL(EPIPE)), ON(execve, FAIL(ENOEXEC)));
	T("fork", fork());
	away();
	child = vfork();
	if (!child)
		_exit(7);
	T("vfork", status_of(must(child)));
	T("newest filter", syscall(SYS_uname, area.plain));
	T("execve", execl("/bin/true", "true", NULL));
}

static pthread_barrier_t step;

static void *second(void *unused)
{
	for (int round = 0; round < 3; round++) {
		pthread_barrier_wait(&step);
		calls_result("second thread", sched_yield());
		calls_end();
		pthread_barrier_wait(&step);
	}
	return unused;
}

static void both_yield(void)
{
	T("first thread", sched_yield());
	pthread_barrier_wait(&step);
	pthread_barrier_wait(&step);
}

static void threads(void)
{
	int returned = 0;
	pthread_t thread;

	pthread_barrier_init(&step, NULL, 2);
	T("create", pthread_create(&thread, NULL, second, NULL));
	both_yield();
	FILTER(ON(sched_yield, FAIL(EBUSY)), ON(clone3, FAIL(ENOSYS)));
	both_yield();
	INSTALL(SECCOMP_FILTER_FLAG_TSYNC, ON(sched_yield, FAIL(EIO)), RETURN(SECCOMP_RET_ALLOW));
	both_yield();
	T("join", pthread_join(thread, NULL));
	T("create without clone3", pthread_create(&thread, NULL, yield, &returned));
	S("join", pthread_join(thread, NULL), "%d", returned);
}

CALLS(CASE(errors), CASE(arguments), CASE(address), CASE(files), CASE(traps), CASE(kills), CASE(strict),
      CASE(allow_list), CASE(children), CASE(threads))

// SPDX-License-Identifier: GPL-2.0-only
/*
 * The job in checkpoint-2.xz, which every release must restart. Never create that file again.
 *
 * It has what format 2 adds, and was built and saved like checkpoint-1.c, by the user 1000.
 */
#include <asm/ioctls.h>
#include <asm/unistd.h>
#include <linux/errno.h>
#include <linux/filter.h>
#include <linux/landlock.h>
#include <linux/prctl.h>
#include <linux/seccomp.h>
#include <linux/sem.h>

static long call(long nr, long a, long b, long c, long d)
{
	register long r10 asm("r10") = d, r8 asm("r8") = 0;

	asm volatile("syscall" : "+a"(nr) : "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8)
		     : "rcx", "r11", "memory");
	return nr;
}

#define put(fd, text) call(__NR_write, fd, (long)text, sizeof(text) - 1, 0)

static void copy_line(long from)
{
	char line[64];

	call(__NR_write, 1, (long)line, call(__NR_read, from, (long)line, sizeof(line), 0), 0);
}

/* Forbid mkdir() through Landlock, and make getppid() fail with EIO. */
static void confine(void)
{
	static struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, __NR_getppid, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EIO),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	struct sock_fprog filter = { 4, code };
	__u64 handled = LANDLOCK_ACCESS_FS_MAKE_DIR;
	long ruleset = call(__NR_landlock_create_ruleset, (long)&handled, sizeof(handled), 0, 0);

	call(__NR_prctl, PR_SET_NO_NEW_PRIVS, 1, 0, 0);
	call(__NR_landlock_restrict_self, ruleset, 0, 0, 0);
	call(__NR_close, ruleset, 0, 0, 0);
	call(__NR_seccomp, SECCOMP_SET_MODE_FILTER, 0, (long)&filter, 0);
}

__attribute__((force_align_arg_pointer)) void _start(void)
{
	static const char address[] = "\1\0\0checkpoint-2";
	static volatile char pages[1 << 20];
	long server = call(__NR_socket, 1, 1, 0, 0), client = call(__NR_socket, 1, 1, 0, 0);
	long master = call(__NR_open, (long)"/dev/ptmx", 0402, 0, 0);
	long inotify = call(__NR_inotify_init, 0, 0, 0, 0);
	long watch = call(__NR_inotify_add_watch, inotify, (long)"/", 0x400, 0);
	long set = call(__NR_semget, IPC_PRIVATE, 1, 0600, 0);
	long accepted, child, pidfd;
	int locked = 0, status = -1;

	call(__NR_bind, server, (long)address, sizeof(address), 0);
	call(__NR_listen, server, 1, 0, 0);
	call(__NR_connect, client, (long)address, sizeof(address), 0);
	accepted = call(__NR_accept, server, 0, 0, 0);
	put(client, "connection\n");
	call(__NR_semctl, set, 0, SETVAL, 7);
	call(__NR_ioctl, master, TIOCSPTLCK, (long)&locked, 0);
	for (unsigned long i = 0; i < sizeof(pages); i++)
		pages[i] = 'x';
	confine();
	child = call(__NR_fork, 0, 0, 0, 0);
	if (!child) {
		call(__NR_dup2, call(__NR_ioctl, master, TIOCGPTPEER, 0402, 0), 1, 0, 0);
		copy_line(client);
		call(__NR_exit, pages[sizeof(pages) / 2], 0, 0, 0);
	}
	pidfd = call(__NR_pidfd_open, child, 0, 0, 0);

	copy_line(0);
	copy_line(accepted);
	if (!call(__NR_pidfd_send_signal, pidfd, 0, 0, 0))
		put(1, "pidfd\n");
	put(accepted, "terminal");
	copy_line(master);
	call(__NR_wait4, child, (long)&status, 0, 0);
	if (status == 'x' << 8)
		put(1, "\ninherited\n");
	if (!call(__NR_inotify_rm_watch, inotify, watch, 0, 0))
		put(1, "inotify\n");
	if (call(__NR_semctl, set, 0, GETVAL, 0) == 7)
		put(1, "semaphore\n");
	if (call(__NR_mkdir, (long)"/tmp/forbidden", 0700, 0, 0) == -EACCES)
		put(1, "landlock\n");
	if (call(__NR_getppid, 0, 0, 0, 0) == -EIO)
		put(1, "seccomp\n");
	call(__NR_exit, 0, 0, 0, 0);
}

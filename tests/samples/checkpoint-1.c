// SPDX-License-Identifier: GPL-2.0-only
/*
 * The job in checkpoint-1.xz, which every release must restart. Never create that file again.
 *
 * The program was built with "gcc -O1 -static -nostdlib -ffreestanding", and saved while it was
 * waiting for input. The manifest names no processor features, so that any test machine accepts it.
 */
#include <asm/unistd.h>

#define SIGUSR1	10
#define LENGTH(text) (sizeof(text) - 1)

static long call(long nr, long a, long b, long c, long d, long e)
{
	register long r10 asm("r10") = d, r8 asm("r8") = e, r9 asm("r9") = 0;

	asm volatile("syscall" : "+a"(nr) : "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9)
		     : "rcx", "r11", "memory");
	return nr;
}

#define put(fd, text) call(__NR_write, fd, (long)text, LENGTH(text), 0, 0)

static long get(long fd, char *to)
{
	return call(__NR_read, fd, (long)to, 64, 0, 0);
}

static void show(const char *text, long length)
{
	call(__NR_write, 1, (long)text, length, 0, 0);
}

__attribute__((force_align_arg_pointer)) void _start(void)
{
	static char private[64], line[64];
	unsigned long blocked = 1UL << (SIGUSR1 - 1);
	char *shared = (char *)call(__NR_mmap, 0, 4096, 3, 0x21, -1);
	long deleted = call(__NR_open, (long)"/tmp", 020200002, 0600, 0, 0);
	int data[2], gate[2], status = -1;
	long child;

	call(__NR_pipe, (long)data, 0, 0, 0, 0);
	call(__NR_pipe, (long)gate, 0, 0, 0, 0);
	child = call(__NR_fork, 0, 0, 0, 0, 0);
	if (!child) {
		/* The parent sees the second part only if the page is still shared. */
		get(gate[0], shared + 3);
		call(__NR_exit, 5, 0, 0, 0, 0);
	}
	put(data[1], "private\n");
	get(data[0], private);
	put(data[1], "sha");
	get(data[0], shared);
	put(data[1], "pipe\n");
	put(deleted, "a deleted\n");
	call(__NR_lseek, deleted, 2, 0, 0, 0);
	call(__NR_rt_sigprocmask, 0, (long)&blocked, 0, 8, 0);
	call(__NR_kill, call(__NR_getpid, 0, 0, 0, 0, 0), SIGUSR1, 0, 0, 0);

	show(line, get(0, line));
	put(gate[1], "red\n");
	call(__NR_wait4, child, (long)&status, 0, 0, 0);
	show(private, LENGTH("private\n"));
	show(shared, LENGTH("shared\n"));
	show(line, get(deleted, line));
	show(line, get(data[0], line));
	if (call(__NR_rt_sigtimedwait, (long)&blocked, 0, 0, 8, 0) == SIGUSR1)
		put(1, "signal\n");
	if (status == 5 << 8)
		put(1, "child\n");
	call(__NR_exit, 0, 0, 0, 0, 0);
}

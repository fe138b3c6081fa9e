// SPDX-License-Identifier: GPL-2.0-only
/*
 * Writes files in the current directory until a write fails. It then prints "failed", the error
 * number, and the number of successful writes or bytes.
 *
 *	probe-private_writer fill	write one file as fast as possible
 *	probe-private_writer lines	write numbered lines to four files in turn, at a slow pace
 *
 * In the second form, the probe prints "told" and its number of writes twice a second. After each
 * write it also stores that number at the address PROGRESS, where its node can read it.
 */
#include "probe.h"

#include <fcntl.h>
#include <sys/mman.h>

#define LINE 128
#define CHUNK 32771
#define PROGRESS ((volatile uint64_t *)0x200000000)
/* The rounds after which the files are certainly private. */
#define WARM_UP 16

enum { APPENDED, WRITTEN, POSITIONED, REPLACED, FILES };

static const char *const names[] = { "appended", "written", "positioned", "replaced" };

static int fail(long count)
{
	printf("failed %d %ld\n", errno, count);
	return 0;
}

static int fill(void)
{
	static char chunk[CHUNK];
	int fd = must(open("filled", O_WRONLY | O_CREAT | O_EXCL, 0600));
	long total = 0, done;

	memset(chunk, 'x', sizeof(chunk));
	while ((done = write(fd, chunk, sizeof(chunk))) > 0)
		total += done;
	return fail(total);
}

static long write_line(int file, int fd, long round)
{
	char line[LINE + 1];

	sprintf(line, "%*ld\n", LINE - 1, round);
	if (file == APPENDED || file == WRITTEN)
		return write(fd, line, LINE);
	return pwrite(fd, line, LINE, file == POSITIONED ? round * LINE : 0);
}

static void publish(long count)
{
	char text[24];

	sprintf(text, "%08ld", count);
	*PROGRESS = *(uint64_t *)text;
}

static int write_lines(void)
{
	int64_t next_message = 0;
	int fds[FILES];

	must(mmap((void *)PROGRESS, sizeof(*PROGRESS), PROT_READ | PROT_WRITE,
		  MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1, 0));
	for (int file = 0; file < FILES; file++)
		fds[file] = must(open(names[file], O_WRONLY | O_CREAT | (file ? 0 : O_APPEND), 0600));
	for (long round = 0;; round++) {
		int64_t start = probe_now(CLOCK_MONOTONIC);

		for (int file = 0; file < FILES; file++) {
			long done = write_line(file, fds[file], round);

			if (done < 0)
				return fail(round * FILES + file);
			expect(done == LINE, "a write of %ld bytes", done);
			publish(round * FILES + file + 1);
		}
		if (round >= WARM_UP && start >= next_message) {
			dprintf(STDOUT_FILENO, "told %ld\n", (round + 1) * FILES);
			next_message = start + 500 * MILLISECOND;
		}
		while (probe_now(CLOCK_MONOTONIC) < start + 2 * MILLISECOND)
			;
	}
}

int main(int argc, char **argv)
{
	if (argc == 2 && !strcmp(argv[1], "fill"))
		return fill();
	expect(argc == 2 && !strcmp(argv[1], "lines"), "see the source for the usage");
	return write_lines();
}

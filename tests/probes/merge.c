// SPDX-License-Identifier: GPL-2.0-only
/*
 * The parts of a mapping merge again after a migration or a restart. mremap() resizes only a single
 * mapping, so it fails with EFAULT if they do not. One area of each shape is split at all times.
 */
#include "probe.h"
#include <sys/mman.h>

#define PART (4 * 4096)
#define SIZE (3 * PART)
#define RW (PROT_READ | PROT_WRITE)
#define PRIVATE (MAP_PRIVATE | MAP_ANONYMOUS)

/* The ways to split off the middle part. Only the first leaves pages in it. */
enum shape { READ_ONLY, EMPTY, NO_DUMP, HOLE, SHAPES };

static const char *const names[SHAPES] = { "read-only", "empty", "excluded from dumps", "unmapped" };

/* The hole is in an area of its own, far from the addresses that mmap() chooses. */
static char *place(enum shape shape, unsigned long round)
{
	return (char *)0x200000000000 + (shape * 2 + round % 2) * 0x100000L;
}

static void split(enum shape shape, char *area)
{
	char *middle = area + PART;

	must(mmap(area, SIZE, RW, PRIVATE | MAP_FIXED_NOREPLACE, -1, 0));
	area[0] = 'a';
	area[SIZE - 1] = 'z';
	switch (shape) {
	case READ_ONLY:
		middle[0] = 'm';
		must(mprotect(middle, PART, PROT_READ));
		break;
	case EMPTY:
		must(mprotect(middle, PART, PROT_NONE));
		break;
	case NO_DUMP:
		must(madvise(middle, PART, MADV_DONTDUMP));
		break;
	default:
		must(munmap(middle, PART));
	}
}

static void join(enum shape shape, char *area)
{
	char *middle = area + PART;

	if (shape == NO_DUMP)
		must(madvise(middle, PART, MADV_DODUMP));
	else if (shape == HOLE)
		must(mmap(middle, PART, RW, PRIVATE | MAP_FIXED_NOREPLACE, -1, 0));
	else
		must(mprotect(middle, PART, RW));
	expect(mremap(area, SIZE, 2 * SIZE, 0) == area, "%s: %s", names[shape], strerror(errno));
	expect(area[0] == 'a' && middle[0] == (shape == READ_ONLY ? 'm' : 0) && area[SIZE - 1] == 'z',
	       "%s: %#x %#x %#x", names[shape], area[0], middle[0], area[SIZE - 1]);
	must(munmap(area, 2 * SIZE));
}

/* A new mapping below an old read-only one, which remains for the life of the process. */
static void prepend(char *area)
{
	must(mmap(area, PART, RW, PRIVATE | MAP_FIXED_NOREPLACE, -1, 0));
	area[0] = 'n';
}

static void join_prepended(char *area)
{
	must(mprotect(area + PART, PART, RW));
	expect(mremap(area, 2 * PART, SIZE, 0) == area, "prepended: %s", strerror(errno));
	expect(area[0] == 'n' && area[PART] == 'o', "%#x %#x", area[0], area[PART]);
	must(munmap(area + 2 * PART, PART));
	must(munmap(area, PART));
	must(mprotect(area + PART, PART, PROT_READ));
}

int main(void)
{
	for (enum shape shape = 0; shape < SHAPES; shape++)
		split(shape, place(shape, 0));
	for (int i = 0; i < 2; i++) {
		char *old = place(SHAPES, i) + PART;

		must(mmap(old, PART, RW, PRIVATE | MAP_FIXED_NOREPLACE, -1, 0));
		old[0] = 'o';
		must(mprotect(old, PART, PROT_READ));
	}
	prepend(place(SHAPES, 0));
	probe_ready();
	for (unsigned long round = 0; probe_more(); round++) {
		for (enum shape shape = 0; shape < SHAPES; shape++) {
			split(shape, place(shape, round + 1));
			join(shape, place(shape, round));
		}
		prepend(place(SHAPES, round + 1));
		join_prepended(place(SHAPES, round));
	}
	return probe_done();
}

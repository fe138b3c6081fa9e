// SPDX-License-Identifier: GPL-2.0-only
/*
 * Keeps regions of memory that could consist of transparent huge pages:
 *
 *	probe-huge NODE CASE FILE
 *
 * The probe fills one region of each kind at home and one as a guest, and prints their names and
 * addresses. Each round verifies them. Before it answers a question, the probe replaces the plain
 * late region with a single read of FILE, which it has created.
 */
#include "integrity.h"

#define HUGE_PAGE (2L << 20)
#define SIZE (2 * HUGE_PAGE)
#define WORDS (SIZE / sizeof(uint64_t))
/* The distance between the words that hold the pattern. */
#define STRIDE (PAGE / sizeof(uint64_t) / 2)

static const struct {
	const char *name;
	int advice;
} kinds[] = {
	{ "plain", MADV_NORMAL }, { "advised", MADV_HUGEPAGE }, { "refused", MADV_NOHUGEPAGE },
};

#define KINDS ARRAY_SIZE(kinds)

static uint64_t *regions[2 * KINDS];

static void fill_regions(size_t first, const char *when)
{
	for (size_t i = first; i < first + KINDS; i++) {
		/* The inaccessible rest keeps each region a mapping of its own. */
		char *room = must(mmap(NULL, SIZE + 2 * HUGE_PAGE, PROT_NONE, ANONYMOUS, -1, 0));

		regions[i] = (uint64_t *)(((uintptr_t)room + HUGE_PAGE) & -HUGE_PAGE);
		must(mprotect(regions[i], SIZE, READ_WRITE));
		must(madvise(regions[i], SIZE, kinds[i - first].advice));
		for (size_t at = 0; at < WORDS; at += STRIDE)
			regions[i][at] = probe_pattern(i, at);
		printf("%s %s %lx\n", when, kinds[i - first].name, (uintptr_t)regions[i]);
	}
}

static void verify(void)
{
	for (size_t i = 0; i < ARRAY_SIZE(regions); i++)
		for (size_t at = 0; at < WORDS; at += STRIDE)
			expect(regions[i][at] == probe_pattern(i, at) && !regions[i][at + 1],
			       "region %zu, word %zu", i, at);
}

static void hold(bool disables_early, bool disables_late)
{
	int fd = must(open(next_argument(), O_RDWR | O_CREAT | O_EXCL, 0600));

	if (disables_early)
		must(prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0));
	fill_regions(0, "early");
	go_away();
	if (disables_late) {
		must(prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0));
		go_away();
	}
	fill_regions(KINDS, "late");
	expect_equal(write(fd, regions[KINDS], SIZE), SIZE);
	expect_away();
	printf("filled\n");
	probe_ready();
	while (probe_more()) {
		if (probe_asked) {
			for (size_t at = 0; at < WORDS; at += STRIDE)
				regions[KINDS][at] = 0;
			expect_equal(pread(fd, regions[KINDS], SIZE, 0), SIZE);
		}
		verify();
	}
	expect_equal(prctl(PR_GET_THP_DISABLE, 0, 0, 0, 0), disables_early || disables_late);
}

static void enabled(void) { hold(false, false); }
static void disabled(void) { hold(true, false); }
static void disabled_away(void) { hold(false, true); }

CASES(NAMED(enabled), NAMED(disabled), NAMED(disabled_away))

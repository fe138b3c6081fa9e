# SPDX-License-Identifier: GPL-2.0-only
"""A pool of four workers. The optional arguments are the number of tasks and the steps of each."""

import multiprocessing
import sys

TASKS, STEPS = map(int, sys.argv[1:] or (200, 20_000))


def task(number: int) -> int:
    """Computes for about a millisecond per 20,000 steps on a real machine."""
    return sum(i * i % number for i in range(STEPS))


if __name__ == "__main__":
    with multiprocessing.Pool(4) as pool:
        print(sum(pool.imap_unordered(task, range(1, TASKS + 1))))

# SPDX-License-Identifier: GPL-2.0-only
"""A pool of four workers with many short tasks."""

import multiprocessing


def task(number: int) -> int:
    """Computes for a few milliseconds on a real machine."""
    return sum(i * i % number for i in range(20_000))


if __name__ == "__main__":
    with multiprocessing.Pool(4) as pool:
        print(sum(pool.imap_unordered(task, range(1, 201))))

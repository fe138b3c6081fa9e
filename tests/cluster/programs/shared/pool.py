# SPDX-License-Identifier: GPL-2.0-only
"""Runs tasks in a pool of two workers, until one of them has ended ten tasks on another node."""

import collections
import concurrent.futures
import ctypes
import importlib
import multiprocessing
import os
import sys
import time
from pathlib import Path

AWAY = 10


def task(number):
    """Compute for a time that grows with NUMBER, so that it becomes long on any host."""
    end = time.process_time() + 0.3 + number / 100
    while time.process_time() < end:
        sum(range(20_000))
    return number, os.getpid(), *(int(Path("/proc/self", name).read_text()) for name in ("where", "nmigs"))


def create_pool(kind):
    """Return a pool of that kind."""
    if kind == "pool":
        return multiprocessing.get_context("fork").Pool(2)
    if kind == "executor":
        return concurrent.futures.ProcessPoolExecutor(2, multiprocessing.get_context("spawn"))
    return importlib.import_module("joblib.externals.loky").get_reusable_executor(2, timeout=None)


def main():
    """Print the PID of a worker, and at the end the migrations of both."""
    away, migrations, first = collections.Counter(), {}, 0
    # With a stay reason in the parent, a worker has one too until it can migrate without a family.
    locked = ctypes.c_int()
    assert ctypes.CDLL(None).mlock(ctypes.byref(locked), 1) == 0
    with create_pool(sys.argv[1]) as pool:
        while max(away.values(), default=0) < AWAY:
            numbers = range(first, first + 4)
            results = list(pool.map(task, numbers))
            assert [result[0] for result in results] == list(numbers), results
            if not first:
                print("worker", results[0][1], flush=True)
            for _, pid, node, count in results:
                away[pid] += node != 0
                migrations[pid] = count
            first += 4
    print("migrations", *sorted(migrations.values()))


if __name__ == "__main__":
    main()

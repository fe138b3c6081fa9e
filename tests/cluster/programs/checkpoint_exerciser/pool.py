# SPDX-License-Identifier: GPL-2.0-only

import multiprocessing
import os
import sys


def work(task):
    with open(f"{task}.tmp", "x") as file:
        for part in range(3):
            print(task, part, pow(task + 2, 10**30, 10**20 + 39), file=file, flush=True)
    os.rename(f"{task}.tmp", f"{task}.result")
    return task


with multiprocessing.get_context("fork").Pool(2) as pool:
    for task in pool.imap(work, range(1, 3 * int(sys.argv[1]) + 1)):
        if task % 3 == 0:
            print(task // 3, flush=True)

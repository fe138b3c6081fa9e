# SPDX-License-Identifier: GPL-2.0-only

import multiprocessing
import os
import time


def work(seed):
    if seed == 20:
        open("begun", "w").write("yes")  # noqa: SIM115
        while not os.path.exists("go"):
            time.sleep(0.2)
    return pow(seed, 10**50, 10**20 + 39)


with multiprocessing.Pool(3) as pool:
    for value in pool.imap(work, range(60)):
        print(value, flush=True)

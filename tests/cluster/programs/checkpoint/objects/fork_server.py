# SPDX-License-Identifier: GPL-2.0-only

import multiprocessing
import os
import time

if __name__ == "__main__":
    context = multiprocessing.get_context("forkserver")
    with context.Pool(2) as pool:
        print(pool.map(abs, [-1, -2]), flush=True)
        while not os.path.exists("go"):
            time.sleep(0.2)
        with context.Pool(1) as later:
            print(pool.map(abs, [-3]), later.map(abs, [-4]))

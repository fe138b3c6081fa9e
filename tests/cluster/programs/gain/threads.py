# SPDX-License-Identifier: GPL-2.0-only
# Computes in one thread and then in four, writes a little meanwhile, and prints its migrations to descriptor 3.

import hashlib
import os
import threading
import time

BLOCK = bytes(1 << 20)


def compute(until):
    while time.process_time() < until:
        os.write(1, hashlib.sha512(BLOCK).digest())


compute(3)
threads = [threading.Thread(target=compute, args=[7]) for _ in range(4)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
with open("/proc/self/nmigs", "rb") as file:
    os.write(3, file.read())

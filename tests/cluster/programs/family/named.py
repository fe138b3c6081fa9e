# SPDX-License-Identifier: GPL-2.0-only
# Its objects have descriptors and names: a counter with a lock, and a block that others may open.

import multiprocessing
import sys
import time
from multiprocessing import resource_tracker, shared_memory


def work(counter, block):
    while True:
        with counter.get_lock():
            if counter.value < 0:
                return
            counter.value += 1
            block.buf[:8] = counter.value.to_bytes(8, "little")
        time.sleep(0.001)


if __name__ == "__main__":
    context = multiprocessing.get_context("fork")
    counter = context.Value("q", 0)
    block = shared_memory.SharedMemory("openmosix-test", create=True, size=100000)
    resource_tracker.unregister(block._name, "shared_memory")
    workers = [context.Process(target=work, args=(counter, block)) for _ in range(2)]
    for worker in workers:
        worker.start()
    print("workers", *[worker.pid for worker in workers], flush=True)
    sys.stdin.readline()
    with counter.get_lock():
        last, counter.value = counter.value, -1
    for worker in workers:
        worker.join()
    print("counted", last == int.from_bytes(block.buf[:8], "little") > 0, flush=True)

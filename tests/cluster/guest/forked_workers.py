# SPDX-License-Identifier: GPL-2.0-only
"""forked_workers.py SHAPE: workers share 24 MiB, and each checks its own view after the gate."""

import ctypes
import mmap
import os
import random
import sys
import time
import zlib

PAGE, SIZE, WORKERS = 4096, 24 << 20, 5


def diverge(data, number):
    """Make this process differ from the others: in scattered pages, a hole, and a longer heap."""
    for page in random.Random(number).sample(range(SIZE // PAGE), 100):
        data[page * PAGE] ^= 1 + number
    data.madvise(mmap.MADV_DONTNEED, number * 16 * PAGE, 8 * PAGE)
    libc = ctypes.CDLL(None)
    libc.malloc.restype = ctypes.c_void_p
    for _ in range(8 * number):
        ctypes.memset(libc.malloc(60000), number, 60000)


def await_gate(ready):
    """Report that this process is ready, and wait until the test has created the file `go`."""
    os.write(ready, b"x")
    while not os.path.exists("go"):
        time.sleep(0.5)


def work(data, number, ready):
    """Check that the memory is unchanged after the gate, and that a store stays private."""
    diverge(data, number)
    before = zlib.crc32(data)
    await_gate(ready)
    is_intact = zlib.crc32(data) == before
    data[-1] = number
    is_intact &= all(os.waitstatus_to_exitcode(status) == 0 for status in children())
    return 0 if is_intact and data[-1] == number else 1


def children():
    """Yield the wait status of each child."""
    try:
        while True:
            yield os.wait()[1]
    except ChildProcessError:
        return


def main(shape):
    """Fork the workers. With "freed" the parent drops the data, and with "chain" each forks the next."""
    data = mmap.mmap(-1, SIZE, mmap.MAP_PRIVATE)
    chance = random.Random(0)
    for _ in range(SIZE >> 20):
        data.write(chance.randbytes(1 << 20))
    waiting, ready = os.pipe()
    for number in range(1, WORKERS + 1):
        if os.fork() == 0:
            if shape == "chain" and number < WORKERS:
                os.setsid()
                continue
            os._exit(work(data, number, ready))
        if shape == "chain":
            if number > 1:
                os._exit(work(data, number - 1, ready))
            break
    if shape == "freed":
        data.close()
        data = mmap.mmap(-1, SIZE, mmap.MAP_PRIVATE)
    for _ in range(WORKERS):
        os.read(waiting, 1)
    sys.exit(work(data, 0, os.open("ready", os.O_WRONLY | os.O_CREAT)))


if __name__ == "__main__":
    main(*sys.argv[1:])

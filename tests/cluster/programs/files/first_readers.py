# SPDX-License-Identifier: GPL-2.0-only
# Threads race to be the first in a new mount of /mfs, and print their errors.

import ctypes
import os
import sys
import threading

ROUNDS, READERS = 1000, 8
libc, barrier = ctypes.CDLL(None), threading.Barrier(READERS + 1)


def read():
    for _ in range(ROUNDS):
        barrier.wait()
        try:
            os.close(os.open("/mfs/1" + sys.argv[1] + "/file", os.O_RDONLY))
        except OSError as error:
            print(error)
        barrier.wait()


for _ in range(READERS):
    threading.Thread(target=read, daemon=True).start()
for _ in range(ROUNDS):
    barrier.wait()
    barrier.wait()
    assert libc.umount(b"/mfs") == libc.mount(b"mfs", b"/mfs", b"mfs", 0, None) == 0

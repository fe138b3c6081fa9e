# SPDX-License-Identifier: GPL-2.0-only
# Clears argv[1] bytes in a private file mapping. The page before them and the page behind them stay clean.

import ctypes  # noqa: F401
import mmap
import os  # noqa: F401
import sys
import time

size = int(sys.argv[1])
file = open(sys.argv[2], "w+b", 0)  # noqa: SIM115
file.write(b"A" * (size + 8192))
data = mmap.mmap(file.fileno(), size + 8192, mmap.MAP_PRIVATE)
data[4096:-4096] = bytes(size)


def await_write():
    while data[-1:] != b"X":
        time.sleep(0.1)

# SPDX-License-Identifier: GPL-2.0-only
# Maps a file that it does not keep open, so that a migration delegates the mapping.

import ctypes
import os
import time

libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
with open("data", "r+b") as file:
    data = libc.mmap(None, 4096, 3, 1, file.fileno(), 0)


def gate(number):
    open(f"gates/at{number}", "w").write("here")  # noqa: SIM115
    while not os.path.exists(f"gates/go{number}"):
        time.sleep(0.2)


gate(1)
ctypes.c_byte.from_address(data).value += 1
os.unlink("data")
gate(2)
open("out", "wb").write(ctypes.string_at(data))  # noqa: SIM115

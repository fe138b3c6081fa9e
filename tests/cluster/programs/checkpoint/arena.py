# SPDX-License-Identifier: GPL-2.0-only
# Maps 512 MiB, writes one byte in each step of 64 MiB, and makes that step read-only.

import ctypes
import mmap
import os
import time

libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_long
STEP = 64 << 20
start = libc.mmap(None, 8 * STEP, 0, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, ctypes.c_long(0))
steps = [ctypes.c_void_p(start + index * STEP) for index in range(8)]
for step in steps:
    assert libc.mprotect(step, STEP, mmap.PROT_READ | mmap.PROT_WRITE) == 0
    ctypes.memset(step, ord("x"), 1)
    assert libc.mprotect(step, STEP, mmap.PROT_READ) == 0
print("ready", flush=True)
while not os.path.exists("go"):
    time.sleep(0.2)
zeros = os.open("/dev/zero", os.O_RDONLY)
assert all(ctypes.string_at(step) == b"x" and libc.read(zeros, step, 1) == -1 for step in steps)
print("verified")

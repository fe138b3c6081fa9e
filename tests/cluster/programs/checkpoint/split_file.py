# SPDX-License-Identifier: GPL-2.0-only
# Splits a written private file mapping, and later rejoins and resizes it.

import ctypes
import mmap
import os
import time

libc = ctypes.CDLL(None)
libc.mmap.restype = libc.mremap.restype = ctypes.c_long
PAGE, RW, MREMAP_MAYMOVE = 4096, mmap.PROT_READ | mmap.PROT_WRITE, 1
file = os.open("/bin/bash", os.O_RDONLY)
area = ctypes.c_void_p(libc.mmap(None, 2 * PAGE, RW, mmap.MAP_PRIVATE, file, ctypes.c_long(0)))
ctypes.memset(area, 1, 2 * PAGE)
assert libc.mprotect(area, PAGE, mmap.PROT_READ) == 0
print("ready", flush=True)
while not os.path.exists("go"):
    time.sleep(0.2)
assert libc.mprotect(area, 2 * PAGE, mmap.PROT_READ) == 0
print("failed" if libc.mremap(area, 2 * PAGE, 3 * PAGE, MREMAP_MAYMOVE) == -1 else "verified")

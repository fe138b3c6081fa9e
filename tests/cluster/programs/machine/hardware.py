# SPDX-License-Identifier: GPL-2.0-only
# Prints the number of usable processors and of page table levels. Only five levels let mmap()
# follow a hint above 47 bits.

import ctypes
import mmap
import os

call = ctypes.CDLL(None).mmap
call.restype, call.argtypes = ctypes.c_long, [ctypes.c_long] * 6
address = call(1 << 50, 4096, mmap.PROT_READ, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)
assert address > 0
print(len(os.sched_getaffinity(0)), 5 if address >> 47 else 4)

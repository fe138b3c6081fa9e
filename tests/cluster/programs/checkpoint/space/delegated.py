# SPDX-License-Identifier: GPL-2.0-only
# Fills a small mapping on node 2, and reads a line. If that is "sync", it writes the mapping back.

import ctypes
import os

SIZE = 1 << 17

c = ctypes.CDLL(None)
c.mmap.restype = ctypes.c_void_p
with open("out", "w+b") as file:
    at = c.mmap(None, file.truncate(SIZE), 3, 1, file.fileno(), None)
os.system(f"migrate {os.getpid()} 2")
ctypes.memset(at, 65, SIZE)
print("here", flush=True)
if input() == "sync":
    os.sync()

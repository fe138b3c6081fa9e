# SPDX-License-Identifier: GPL-2.0-only
# Writes to secret memory, and later passes that memory to a system call without touching it.

import ctypes
import mmap
import os
import sys

descriptor = ctypes.CDLL(None).syscall(447, 0)
os.ftruncate(descriptor, 4096)
data = mmap.mmap(descriptor, 4096)
data[:7] = b"secret "
print("ready", flush=True)
for line in sys.stdin:
    os.writev(1, [memoryview(data)[:7], line.encode()])

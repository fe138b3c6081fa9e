# SPDX-License-Identifier: GPL-2.0-only
# In each turn it needs its home twice: for such memory, and for a call that is only done there.

import ctypes
import mmap
import os
import sys

libc, memory = ctypes.CDLL(None), mmap.mmap(-1, 8192)
told, tell = os.pipe()
if not os.fork():
    os.close(tell)
    os.read(told, 1)
    os._exit(0)
print("ready", flush=True)
sys.stdin.readline()
for _turn in range(20):
    memory[0] += 1
    assert libc.shmdt(None) == -1
print("turns", memory[0], flush=True)

# SPDX-License-Identifier: GPL-2.0-only

import ctypes
import mmap
import os
import sys

fd = os.open(sys.argv[1], os.O_RDWR)
view, memory = mmap.mmap(fd, 1 << 20), os.open("/proc/self/mem", os.O_RDONLY)
print("mapped", flush=True)
input()
os.posix_fadvise(fd, 0, 1 << 20, os.POSIX_FADV_WILLNEED)
os.pread(memory, 1, ctypes.addressof(ctypes.c_char.from_buffer(view)))

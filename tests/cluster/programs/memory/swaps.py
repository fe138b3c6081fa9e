# SPDX-License-Identifier: GPL-2.0-only

import ctypes, mmap, sys
held, part = mmap.mmap(-1, 400 << 20, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS), bytes(range(256)) * 4096
for at in range(0, len(held), len(part)):
    held[at:at + len(part)] = part
held.madvise(21)  # MADV_PAGEOUT
print("ready", flush=True)
sys.stdin.readline()

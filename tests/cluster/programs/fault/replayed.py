# SPDX-License-Identifier: GPL-2.0-only

import ctypes, mmap, sys
sys.stdin.readline()
areas = [mmap.mmap(-1, 4096, flags=mmap.MAP_PRIVATE) for _ in range(20)]
starts = [ctypes.addressof(ctypes.c_char.from_buffer(area)) for area in areas]
with open("/proc/self/maps") as maps:
    ranges = [range(*(int(end, 16) for end in line.split()[0].split("-"))) for line in maps]
sys.exit(not all(any(start in known for known in ranges) for start in starts))

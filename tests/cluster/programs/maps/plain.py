# SPDX-License-Identifier: GPL-2.0-only

import mmap, os, sys
fd = os.memfd_create("probe")
os.write(fd, b"old")
held = mmap.mmap(fd, 3, mmap.MAP_PRIVATE, mmap.PROT_READ)
print("first", held[:3].decode(), flush=True)
sys.stdin.readline()

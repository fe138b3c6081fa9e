# SPDX-License-Identifier: GPL-2.0-only

import mmap, os, sys, time
fd = os.open(sys.argv[1], os.O_RDONLY)
held = mmap.mmap(fd, 0, mmap.MAP_SHARED, mmap.PROT_READ)
os.close(fd)
print("first", held[:3].decode(), flush=True)
while held[:3] == b"old":
    pass
print("then", held[:3].decode(), flush=True)
sys.stdin.readline()

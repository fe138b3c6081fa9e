# SPDX-License-Identifier: GPL-2.0-only
"""together.py FILE BYTES GUESTS: after a line of input, guests on node 2 hash the same mapped bytes."""

import hashlib
import mmap
import os
import sys

path, size, guests = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
start, release = os.pipe()
results, report = os.pipe()
for _ in range(guests):
    if not os.fork():
        with open("/proc/self/goto", "w") as goto:
            goto.write("2")
        with open(path, "rb") as file:
            mapping = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
        # This fetches the code of the hash function.
        os.write(report, hashlib.md5(bytes(4096)).hexdigest().encode())
        os.read(start, 1)
        os.write(report, hashlib.md5(memoryview(mapping)[:size]).hexdigest().encode())
        os._exit(0)
os.close(report)
for _ in range(guests):
    os.read(results, 32)
input("ready\n")
os.write(release, bytes(guests))
print("digests", *(os.read(results, 32).decode() for _ in range(guests)), "end")

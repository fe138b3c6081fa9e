# SPDX-License-Identifier: GPL-2.0-only

import mmap, sys
with open(sys.argv[1], "rb") as file:
    held = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
print("first", held[:3].decode(), flush=True)
sys.stdin.readline()
held.close()
print("closed", flush=True)
sys.stdin.readline()

# SPDX-License-Identifier: GPL-2.0-only
"""pages.py FILE: maps FILE, and prints its byte at each offset that the input names."""

import mmap
import sys

with open(sys.argv[1], "rb") as file:
    mapping = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
print("ready", flush=True)
for line in sys.stdin:
    print(f"byte {int(line)} is {mapping[int(line)]}", flush=True)

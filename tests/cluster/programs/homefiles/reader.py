# SPDX-License-Identifier: GPL-2.0-only

import mmap
import sys

with open(sys.argv[1], "rb") as file:
    held = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
for _line in sys.stdin:
    print("has", held[:8].decode(), held[-8:].decode(), flush=True)

# SPDX-License-Identifier: GPL-2.0-only

import mmap
import os
import sys

print("ready", flush=True)
sys.stdin.readline()
fd = os.open(sys.argv[1], os.O_RDWR)
held = mmap.mmap(fd, 0, prot=mmap.PROT_READ)
print("found", held[:3].decode(), flush=True)

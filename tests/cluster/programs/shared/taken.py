# SPDX-License-Identifier: GPL-2.0-only

import mmap
import os
import sys

fd = os.open(sys.argv[1], os.O_RDWR)
held = mmap.mmap(fd, 0, trackfd=False)
os.close(fd)
print("ready", flush=True)
while text := sys.stdin.readline().strip():
    held[:3] = text.encode()
    print("stored", text, flush=True)

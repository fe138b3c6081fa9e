# SPDX-License-Identifier: GPL-2.0-only
# Has a guard region whose markers need 180 MiB, and more data than the buffers of a connection hold.

import mmap
import sys

region = mmap.mmap(-1, 90 << 30, flags=mmap.MAP_PRIVATE, prot=0)
region.madvise(102)
data = b"x" * (16 << 20)
print("ready", flush=True)
sys.stdin.read()
print(data.count(b"x"))

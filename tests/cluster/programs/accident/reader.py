# SPDX-License-Identifier: GPL-2.0-only
# Reads a file by a mapping, until SIGUSR1: there is always a page that comes from home.

import mmap, signal, sys, zlib
told, found = sys.argv[2:], set()
signal.signal(signal.SIGUSR1, lambda *_: told.append("stop"))
with open(sys.argv[1], "rb") as file:
    print("reads", flush=True)
    while not (told and found):
        with mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ) as view:
            found.add(zlib.crc32(view))
print(found)

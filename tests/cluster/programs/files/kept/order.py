# SPDX-License-Identifier: GPL-2.0-only
# Prints the names of the files in a directory in the order of their writes, up to the file "end".

import ctypes
import os
import struct
import sys

IN_MODIFY, libc = 2, ctypes.CDLL(None)
events = libc.inotify_init()
libc.inotify_add_watch(events, sys.argv[1].encode(), IN_MODIFY)
print("watching", flush=True)
names = []
while b"end" not in names:
    data = os.read(events, 1 << 16)
    while data:
        size = 16 + struct.unpack_from("12xI", data)[0]
        names.append(data[16:size].rstrip(bytes(1)))
        data = data[size:]
print(*(name.decode() for name in names))

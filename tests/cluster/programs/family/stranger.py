# SPDX-License-Identifier: GPL-2.0-only
# Another process has the memory open, which it does not map.

import mmap
import os
import time

memory, parent = os.memfd_create("shared"), os.getpid()
os.truncate(memory, 4096)
if not os.fork():
    while os.getppid() == parent:
        time.sleep(0.1)
    os._exit(0)
place = mmap.mmap(memory, 4096)
print("ready", flush=True)
while not place[0]:
    place[1] = (place[1] + 1) % 256
    time.sleep(0.001)

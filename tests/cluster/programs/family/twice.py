# SPDX-License-Identifier: GPL-2.0-only
# As some compilers write code: one window writes, another one shows that, and there are new ones now and then.

import mmap
import os
import select
import sys
import time

memory = os.memfd_create("twice")
os.truncate(memory, 1 << 20)
writes, shows, turn = mmap.mmap(memory, 1 << 16), mmap.mmap(memory, 1 << 17, prot=mmap.PROT_READ), 0
print("ready", flush=True)
while True:
    while not select.select([sys.stdin], [], [], 0)[0]:
        turn += 1
        writes[turn % 65536] = turn % 251
        assert shows[turn % 65536] == turn % 251
        time.sleep(0.001)
    if not sys.stdin.readline().strip():
        break
    with mmap.mmap(memory, 1 << 16) as window:
        print("same", window[:] == writes[:] == shows[: 1 << 16], flush=True)

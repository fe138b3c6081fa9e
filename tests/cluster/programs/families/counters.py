# SPDX-License-Identifier: GPL-2.0-only
# Each child counts in a place of its own until the first byte is set; a line has the parent tell who still does. There is memory
# before there are children, who are made after the first line.

import mmap
import os
import struct
import sys
import time

memory = mmap.mmap(-1, 1 << 16)
memory[4096:8192] = b"x" * 4096
print("ready", flush=True)
sys.stdin.readline()


def count(place):
    number = 0
    assert memory[4096:8192] == b"x" * 4096
    while not memory[0]:
        number += 1
        struct.pack_into("Q", memory, place, number)
        if number % 64 == 0:
            time.sleep(float(sys.argv[2]))
    os._exit(0)


children = [os.fork() or count(64 * place) for place in (1, 2, 3)]
print("children", *children, flush=True)
while sys.stdin.readline().strip():
    before, alive = memory[:256], set()
    until = time.monotonic() + 20
    while time.monotonic() < until and len(alive) < int(sys.argv[1]):
        time.sleep(0.01)
        alive |= {
            place for place in (1, 2, 3) if memory[64 * place : 64 * place + 8] != before[64 * place : 64 * place + 8]
        }
    print("alive", *sorted(alive), flush=True)
memory[0] = 1
print("ended", *sorted(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) for child in children), flush=True)

# SPDX-License-Identifier: GPL-2.0-only
# Two members that give their own orders. meet() checks that they still share their memory.

import mmap
import os
import sys
import time

PAGES = range(4096, 1 << 16, 4096)
memory = mmap.mmap(-1, 1 << 16)
for page in PAGES:
    memory[page] = 7
child = os.fork()
mine, other = (0, 1) if child else (1, 0)


def meet():
    memory[mine] += 1
    end = time.monotonic() + 40
    while memory[other] < memory[mine]:
        assert time.monotonic() < end, "the other member's store is lost"
        time.sleep(0.001)
    assert all(memory[page] == 7 for page in PAGES), "a page has lost its content"


def go(node):
    with open("/proc/self/goto", "w") as goto:
        goto.write(node)


if sys.argv[1] == "leader":
    meet()
    if child:
        go("2")
    meet()
    if child:
        print("away", flush=True)
        sys.stdin.readline()
else:
    # The second order comes while the first member gathers the family.
    for delay in (0.01, 0.03, 0.1, 0.2):
        meet()
        time.sleep(0 if child else delay)
        go("3" if child else "2")
        meet()
        go("home")
meet()
assert not child or os.waitpid(child, 0)[1] == 0

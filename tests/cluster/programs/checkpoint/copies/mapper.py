# SPDX-License-Identifier: GPL-2.0-only
# Stores to small shared mappings of files that it does not keep open. argv[1] selects the case.
#
# sparse, allocated, hidden-hole: fills one half of a mapping after gate 4, and the other after gate 6.
# many, unlinked: fills twelve mappings after gate 4.

import ctypes
import os
import sys

case = sys.argv[1]
c = ctypes.CDLL(None)
c.mmap.restype = ctypes.c_void_p


def create(name, size):
    with open(name, "w+b") as file:
        if case == "allocated":
            os.write(file.fileno(), bytes(size))
        elif case == "hidden-hole":
            assert not os.system("head -c 124K /dev/zero >out; truncate -s 128K out; fallocate -n -o 1M -l 4K out")
        else:
            if case == "unlinked":
                os.unlink(name)
            file.truncate(size)
        return c.mmap(None, size, 3, 1, file.fileno(), None)


def gate(n):  # A fork would end the delegation.
    with open(f"../gates/at{n}", "w") as file:
        file.write("here")
    while not os.path.exists(f"../gates/go{n}"):
        c.usleep(200000)


if case in ("many", "unlinked"):
    size = 1 << 18
    maps = [create("out" + "x" * n, size) for n in range(12)]
    gate(4)
    for at in maps:
        ctypes.memset(ctypes.c_void_p(at), 65, size)
    gate(5)
    if case == "unlinked":
        assert all(ctypes.string_at(at, size) == b"A" * size for at in maps)
else:
    size = 1 << 17
    at = create("out", size)
    for n in range(2):
        gate(4 + 2 * n)
        ctypes.memset(at + n * size // 2, 65, size // 2)
        gate(5 + 2 * n)

# SPDX-License-Identifier: GPL-2.0-only
# Fills the first 13 MiB of a vast sparse mapping, in the way that argv[1] names.

import mmap
import os
import sys

SIZE = 13 << 20

way = sys.argv[1]
file = open("out", "w+b")  # noqa: SIM115
memory = mmap.mmap(file.fileno(), file.truncate(1 << 30))
memory.madvise(mmap.MADV_NOHUGEPAGE)
view = memoryview(memory)[:SIZE]
if way == "store":
    view[:] = bytes(SIZE)
elif way == "read":
    assert os.readv(os.open("/dev/zero", os.O_RDONLY), [view]) == SIZE
elif way == "direct":
    assert os.readv(os.open("source", os.O_DIRECT), [view]) == SIZE
else:
    assert way == "fork"
    for n in range(8):
        if not os.fork():
            view[n << 12::8 << 12] = bytes(SIZE >> 15)
            os._exit(0)
    assert not any(os.wait()[1] for _ in range(8))

# SPDX-License-Identifier: GPL-2.0-only
# Maps argv[1] bytes of the file "out", and stores to the first argv[2]. Further words select what it
# does in between: "unlink" removes the file, and "other" writes 6 MiB to another one.

import mmap
import os
import sys

size, end, *steps = sys.argv[1:]
file = open("out", "w+b")  # noqa: SIM115
file.truncate(int(size))
memory = mmap.mmap(file.fileno(), 0)
# Without the advice, khugepaged may keep the disk busy after the job has ended.
memory.madvise(mmap.MADV_NOHUGEPAGE)
if "unlink" in steps:
    os.unlink("out")
if "other" in steps:
    with open("other", "wb") as other:
        other.write(bytes(6 << 20))
for at in range(0, int(end), 4096):
    memory[at] = 1

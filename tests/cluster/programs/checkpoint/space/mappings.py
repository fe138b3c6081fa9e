# SPDX-License-Identifier: GPL-2.0-only
# Maps argv[1] sparse files of argv[2] bytes, executes the statement argv[3], and fills the mappings.

import mmap
import os  # noqa: F401
import sys

count, size = map(int, sys.argv[1:3])
files = [open(f"out{n}", "w+b") for n in range(count)]  # noqa: SIM115
maps = [mmap.mmap(file.fileno(), file.truncate(size)) for file in files]
exec(sys.argv[3])  # noqa: S102
for memory in maps:
    memory[:] = bytes(size)

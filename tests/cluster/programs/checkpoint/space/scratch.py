# SPDX-License-Identifier: GPL-2.0-only
# Fills two mappings of argv[1] bytes, whose files have no name, argv[2] times. With several rounds
# it deletes each mapping as soon as it is full.

import mmap
import sys
import tempfile

size, rounds = map(int, sys.argv[1:])
for _ in range(rounds):
    with tempfile.TemporaryFile(dir=".") as first, tempfile.TemporaryFile(dir=".") as second:
        maps = {file: mmap.mmap(file.fileno(), file.truncate(size)) for file in (first, second)}
        for file, memory in maps.items():
            memory[:] = bytes(size)
            if rounds > 1:
                memory.close()
                file.close()

# SPDX-License-Identifier: GPL-2.0-only
# Writes the holes of a private mapping to descriptor 3.

import mmap
import os

SIZE = 6 << 20

file = open("out", "w+b")  # noqa: SIM115
assert os.write(3, mmap.mmap(file.fileno(), file.truncate(SIZE), mmap.MAP_PRIVATE)) == SIZE

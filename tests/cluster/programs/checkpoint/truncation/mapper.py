# SPDX-License-Identifier: GPL-2.0-only
# Maps a file without keeping a descriptor of it.

import mmap
import os

with open("in/data") as file:
    data = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
os.closerange(3, 64)
os.system("gate 1; wc -c <in/data >size")

# SPDX-License-Identifier: GPL-2.0-only

import mmap
import os
import time

file = open("data", "r+b")  # noqa: SIM115
data = mmap.mmap(file.fileno(), 0)
open("mapped", "w").write("yes")  # noqa: SIM115
while not os.path.exists("store"):
    time.sleep(0.1)
data[2] = ord("O")

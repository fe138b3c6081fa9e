# SPDX-License-Identifier: GPL-2.0-only

import mmap
import os

data = mmap.mmap(os.open("/dev/zero", os.O_RDONLY), 4096, mmap.MAP_PRIVATE)

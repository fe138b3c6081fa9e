# SPDX-License-Identifier: GPL-2.0-only
# Reads the last byte before a guard region of the probe, and the first byte in it.

import errno
import os
import sys

memory = os.open(f"/proc/{sys.argv[1]}/mem", os.O_RDONLY)
print(os.pread(memory, 2, 0x400000FFF))
try:
    os.pread(memory, 1, 0x400001000)
except OSError as error:
    print(errno.errorcode[error.errno])

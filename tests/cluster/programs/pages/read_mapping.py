# SPDX-License-Identifier: GPL-2.0-only

import errno
import os
import sys

line = next(line for line in open(f"/proc/{sys.argv[1]}/maps") if sys.argv[2] in line)  # noqa: SIM115
try:
    print(os.pread(os.open(f"/proc/{sys.argv[1]}/mem", os.O_RDONLY), 4, int(line.split("-")[0], 16)).hex())
except OSError as error:
    print(errno.errorcode[error.errno])

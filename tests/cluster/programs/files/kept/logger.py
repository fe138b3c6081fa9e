# SPDX-License-Identifier: GPL-2.0-only
# Appends lines until it is killed, and keeps their number in a local file.

import os
import sys
import time

log, count = (
    os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_APPEND),
    os.open(sys.argv[2], os.O_WRONLY | os.O_CREAT),
)
for lines in range(1, 1 << 30):
    os.write(log, b"line\n")
    os.pwrite(count, b"%d" % lines, 0)
    time.sleep(0.001)

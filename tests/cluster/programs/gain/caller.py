# SPDX-License-Identifier: GPL-2.0-only
# At home, the kernel counts only reads and writes, so this looks like a computation.

import os

print("ready", flush=True)
while True:
    os.getppid()

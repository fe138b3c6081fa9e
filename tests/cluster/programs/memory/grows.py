# SPDX-License-Identifier: GPL-2.0-only

import sys
print("ready", flush=True)
for line in sys.stdin:
    held = bytearray(int(line) << 20)
    held[::4096] = b"x" * len(held[::4096])
    print("has", line, flush=True)

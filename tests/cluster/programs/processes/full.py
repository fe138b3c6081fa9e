# SPDX-License-Identifier: GPL-2.0-only
# Leaves 260 MiB.

import mmap, re, signal
def available():
    return int(re.search(r"MemAvailable:\s*(\d+)", open("/proc/meminfo").read()).group(1)) << 10
held = mmap.mmap(-1, available() - (260 << 20))
for at in range(0, len(held), 4096):
    held[at] = 1
print("full", flush=True)
signal.pause()

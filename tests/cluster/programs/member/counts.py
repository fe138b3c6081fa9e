# SPDX-License-Identifier: GPL-2.0-only
# Says which processors it was told that it runs on.

import ctypes, os, time
libc, told, end = ctypes.CDLL(None), set(), time.monotonic() + 3
print("begins", flush=True)
while time.monotonic() < end:
    told.add(libc.sched_getcpu())
print(os.sysconf("SC_NPROCESSORS_CONF"), *sorted(told), flush=True)

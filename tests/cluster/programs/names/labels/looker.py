# SPDX-License-Identifier: GPL-2.0-only
# Enters a directory and a profile, migrates, and repeats a lookup.

import os
import sys

os.chdir(sys.argv[1])
goto, label = os.open("/proc/self/goto", os.O_WRONLY), os.open("/proc/self/attr/current", os.O_WRONLY)
os.write(label, b"changeprofile " + sys.argv[2].encode())
os.write(goto, b"2")
for _ in range(200):
    os.stat("/etc/passwd")
print("done", flush=True)
input()

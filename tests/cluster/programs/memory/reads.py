# SPDX-License-Identifier: GPL-2.0-only

import sys
pid, at = map(int, sys.argv[1:])
wanted = bytes(range(1, 251)) * 8192
with open("/proc/%d/mem" % pid, "rb", 0) as memory:
    for number in range(400):
        start = number * 40503 % (len(wanted) - 64)
        memory.seek(at + start)
        assert memory.read(64) == wanted[start:start + 64], "other data, time %d" % number
print("right")

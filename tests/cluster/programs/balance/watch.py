# SPDX-License-Identifier: GPL-2.0-only
# Tells how many pages had been swapped out when the first of these processes was away.

import sys, time
while all(open("/proc/%s/where" % pid).read() == "0\n" for pid in sys.argv[1:]):
    time.sleep(0.01)
print(next(line for line in open("/proc/vmstat") if line.startswith("pswpout")), end="")

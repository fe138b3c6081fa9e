# SPDX-License-Identifier: GPL-2.0-only
# A job that writes more than the quota has left, and learns of that only at the end.

import os
import sys

out = os.open("disk/out", getattr(os, sys.argv[1]) | os.O_CREAT)
os.write(out, b"x" * (6 << 20))
os.system("gate 1")
os.close(out)

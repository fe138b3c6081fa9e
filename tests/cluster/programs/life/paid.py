# SPDX-License-Identifier: GPL-2.0-only

import os, sys, time
data = os.urandom(48 << 20)
for line in sys.stdin:
    print("used", time.process_time_ns(), flush=True)

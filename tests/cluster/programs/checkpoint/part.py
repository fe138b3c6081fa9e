# SPDX-License-Identifier: GPL-2.0-only

import os
import sys
import time

data = os.urandom(1 << 20) * int(sys.argv[1])
print("ready", flush=True)
while not os.path.exists("go"):
    time.sleep(0.2)
print(data[: 1 << 20] == data[-1 << 20 :])

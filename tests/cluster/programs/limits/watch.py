# SPDX-License-Identifier: GPL-2.0-only

import os, time
most = 0
print("watching", flush=True)
while not os.path.exists("/tmp/watched"):
    most = max(most, len(os.listdir("/proc/hpc/remote")))
    time.sleep(0.01)
print("most", most)

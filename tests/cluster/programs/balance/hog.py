# SPDX-License-Identifier: GPL-2.0-only

import time
held = []
while True:
    memory = dict(line.split()[:2] for line in open("/proc/meminfo"))
    if int(memory["MemAvailable:"]) > int(memory["MemTotal:"]) // 20:
        held.append(bytearray(b"x" * (4 << 20)))
    time.sleep(0.05)

# SPDX-License-Identifier: GPL-2.0-only
"""own_request.py ROUNDS: request a migration right after another thread has, and print the node."""

import os
import sys
import threading

goto, where = os.open("/proc/self/goto", os.O_WRONLY), os.open("/proc/self/where", os.O_RDONLY)
for _ in range(int(sys.argv[1])):
    other = threading.Thread(target=os.write, args=(goto, b"2"))
    other.start()
    other.join()
    os.write(goto, b"2")
    print(int(os.pread(where, 16, 0)))
    os.write(goto, b"home")

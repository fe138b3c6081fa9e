# SPDX-License-Identifier: GPL-2.0-only
# Ends its main thread after a second. Its last thread is younger, and prints the age of the process.

import ctypes
import os
import re
import threading
import time


def report():
    while open("/proc/self/stat").read().split()[2] != "Z":  # noqa: SIM115
        pass
    print(re.search(r"since_ms: (\d+)", open("/proc/self/why").read())[1], flush=True)  # noqa: SIM115
    os._exit(0)


time.sleep(1)
threading.Thread(target=report).start()
ctypes.CDLL(None).syscall(60, 0)

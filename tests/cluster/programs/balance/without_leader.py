# SPDX-License-Identifier: GPL-2.0-only
# Ends its main thread, and computes in another one.

import ctypes, threading
def compute():
    while open("/proc/self/stat").read().split()[2] != "Z":
        pass
    print("ready", flush=True)
    while True:
        pass
threading.Thread(target=compute).start()
ctypes.CDLL(None).syscall(60, 0)

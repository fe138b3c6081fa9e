# SPDX-License-Identifier: GPL-2.0-only
# Ends its main thread, and waits in another one.

import ctypes
import signal
import threading


def wait():
    while open("/proc/self/stat").read().split()[2] != "Z":  # noqa: SIM115
        pass
    print("ready", flush=True)
    signal.pause()


threading.Thread(target=wait).start()
ctypes.CDLL(None).syscall(60, 0)

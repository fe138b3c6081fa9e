# SPDX-License-Identifier: GPL-2.0-only
# Ends its main thread, and migrates with a shared file mapping that stays at home.

import ctypes
import mmap
import os
import tempfile
import threading

file = tempfile.TemporaryFile()  # noqa: SIM115
file.truncate(1 << 20)
memory = mmap.mmap(file.fileno(), 1 << 20)
other = open(f"/proc/self/fd/{file.fileno()}", "r+b")  # noqa: SIM115


def move():
    while open("/proc/self/stat").read().split()[2] != "Z":  # noqa: SIM115
        pass
    os.write(os.open("/proc/self/goto", os.O_WRONLY), b"2")
    print(open("/proc/self/where").read().strip(), flush=True)  # noqa: SIM115
    os._exit(0)


threading.Thread(target=move).start()
ctypes.CDLL(None).syscall(60, 0)

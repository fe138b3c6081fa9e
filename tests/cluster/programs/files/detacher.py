# SPDX-License-Identifier: GPL-2.0-only
# Detaches /mfs at various moments of a first access.

import ctypes
import os
import sys
import threading
import time

MNT_DETACH, libc = 2, ctypes.CDLL(None)
for index in range(300):
    reader = threading.Thread(target=os.path.exists, args=["/mfs/1/etc"])
    reader.start()
    end = time.monotonic() + index % 30 / 20000
    while time.monotonic() < end:
        pass
    assert libc.umount2(b"/mfs", MNT_DETACH) == 0
    reader.join()
    assert os.path.ismount(sys.argv[1]), "the unmount has reached the original"
    assert libc.mount(b"mfs", b"/mfs", b"mfs", 0, None) == 0

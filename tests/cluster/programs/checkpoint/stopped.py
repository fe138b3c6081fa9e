# SPDX-License-Identifier: GPL-2.0-only

import os
import threading

event = threading.Event()
threading.Thread(target=event.wait, args=(1000,)).start()
print("ready", flush=True)
print(os.read(os.open("fifo", os.O_RDWR), 9), flush=True)
event.set()

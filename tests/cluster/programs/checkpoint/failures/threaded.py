# SPDX-License-Identifier: GPL-2.0-only
# Maps a file, handles SIGUSR2, and counts the threads that have kept their ids.

import mmap
import os
import signal
import threading
import time

with open("mapped") as file:
    mapping = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ, trackfd=False)
signal.signal(signal.SIGUSR2, print)
gate, kept = threading.Event(), []


def compare():
    gate.wait()
    kept.append(os.readlink("/proc/thread-self").endswith(f"/{threading.current_thread().native_id}"))


threads = [threading.Thread(target=compare) for _ in range(3)]
for thread in threads:
    thread.start()
with open("pid", "w") as file:
    print(os.getpid(), file=file)
while not os.path.exists("go"):
    time.sleep(0.2)
gate.set()
for thread in threads:
    thread.join()
print(sum(kept))

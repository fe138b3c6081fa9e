# SPDX-License-Identifier: GPL-2.0-only
# Two threads wait on a futex and one for the terminal, with a locked file of another node open.

import fcntl, os, sys, threading
done = threading.Event()
for _ in range(2):
    threading.Thread(target=done.wait).start()
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
fcntl.flock(fd, fcntl.LOCK_EX)
os.write(fd, b"before ")
print("ready", flush=True)
sys.stdin.readline()
os.write(fd, b"after")
os.fsync(fd)
done.set()

# SPDX-License-Identifier: GPL-2.0-only
# Its second thread begins another program, while the first one waits, or when that has ended.

import ctypes, os, sys, threading, time
lock = "/proc/%d/lock" % os.getpid()
with open(lock, "w") as file:
    file.write("1")
def state():
    with open("/proc/self/task/%d/stat" % os.getpid()) as file:
        return file.read().rpartition(") ")[2][0]
def become():
    while state() != ("Z" if sys.argv[1] == "ends" else "S"):
        time.sleep(0.01)
    with open(lock) as file:
        print(file.read().strip(), flush=True)
    os.execvp("sh", ["sh", "-c", "cat /proc/$$/lock; sh -c 'cat /proc/$$/lock; true'; true"])
threading.Thread(target=become).start()
if sys.argv[1] == "ends":
    ctypes.CDLL(None).syscall(60, 0)
time.sleep(1000)

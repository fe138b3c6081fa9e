# SPDX-License-Identifier: GPL-2.0-only
# Sixty threads wait. After a line of input, one of them computes without any system call.
import threading

never, go = threading.Event(), threading.Event()


def compute():
    go.wait()
    while True:
        pass


worker = threading.Thread(target=compute, daemon=True)
for thread in [worker, *(threading.Thread(target=never.wait, daemon=True) for _ in range(59))]:
    thread.start()
input("waiting\n")
print("running", worker.native_id, flush=True)
go.set()
never.wait()

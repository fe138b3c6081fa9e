# SPDX-License-Identifier: GPL-2.0-only
# Starts one thread for each lock request, reports the first refusal, and then prints all errors.

import errno
import fcntl
import sys
import threading
import time

threading.stack_size(1 << 18)
errors = []


def wait():
    try:
        with open(sys.argv[1]) as file:
            fcntl.flock(file, fcntl.LOCK_SH)
    except OSError as error:
        errors.append(errno.errorcode[error.errno])


threads = []
for _ in range(int(sys.argv[2])):
    threads.append(threading.Thread(target=wait))
    threads[-1].start()
while not errors:
    time.sleep(0.1)
print("refused", flush=True)
for thread in threads:
    thread.join()
print(*errors)

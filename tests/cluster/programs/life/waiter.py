# SPDX-License-Identifier: GPL-2.0-only
# Waits for 20 s. A timer reports when half of that has passed. A second timer expires just before a
# wait that was restarted after the report would end.

import os, select, time
def timer(seconds):
    fd = os.timerfd_create(time.CLOCK_MONOTONIC)
    os.timerfd_settime(fd, initial=seconds)
    return fd
half = timer(10)
if not os.fork():
    os.read(half, 8)
    print("half", flush=True)
    os._exit(0)
waiter, begin = select.epoll(), time.monotonic()
waiter.register(timer(29), select.EPOLLIN)
print("restarted" if waiter.poll(20) else "early" if time.monotonic() - begin < 20 else "expired")

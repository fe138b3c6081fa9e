# SPDX-License-Identifier: GPL-2.0-only
# Has a buffer that KSM may merge, and a connection to a child that sends zeros in two parts.

import mmap
import os
import signal
import socket

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
here, there = socket.socketpair()
if not os.fork():
    there.sendall(bytes((2 << 20) - 1))
    signal.sigwait([signal.SIGUSR1])
    there.sendall(bytes(1))
    os._exit(0)
data = mmap.mmap(-1, 2 << 20, mmap.MAP_PRIVATE)
data[:] = b"A" * len(data)
data.madvise(mmap.MADV_MERGEABLE)

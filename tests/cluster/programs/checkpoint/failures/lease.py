# SPDX-License-Identifier: GPL-2.0-only
# Delays the next open() of that file until a line arrives on the terminal.

import fcntl
import os
import signal

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
fcntl.fcntl(os.open("mapped", os.O_RDONLY), fcntl.F_SETLEASE, fcntl.F_WRLCK)
print("leased", flush=True)
signal.sigwait([signal.SIGIO])
print("contended", flush=True)
input()

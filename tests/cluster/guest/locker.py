# SPDX-License-Identifier: GPL-2.0-only
"""Take POSIX locks on one file, with one command per line. Each result is a line that starts with "="."""

import errno
import fcntl
import os
import signal
import sys
import threading

KINDS = {"read": fcntl.LOCK_SH, "write": fcntl.LOCK_EX, "try": fcntl.LOCK_EX | fcntl.LOCK_NB, "unlock": fcntl.LOCK_UN}


def interrupt(_number, _frame):
    raise OSError(errno.EINTR, "signal")


def execute(fd, kind, start, length, count):
    """Apply a request to COUNT ranges, each twice its length after the one before."""
    try:
        for index in range(count):
            fcntl.lockf(fd, KINDS[kind], length, start + 2 * length * index)
        result = "0"
    except OSError as error:
        result = errno.errorcode[error.errno]
    os.write(1, f"={result}\n".encode())


def main():
    """A command is: main|thread DESCRIPTOR KIND START LENGTH COUNT. Each argument is opened as a descriptor."""
    signal.signal(signal.SIGUSR1, interrupt)
    fds = [os.open(path, os.O_RDWR | os.O_CREAT) for path in sys.argv[1:]]
    for line in sys.stdin:
        where, index, kind, *numbers = line.split()
        request = (fds[int(index)], kind, *map(int, numbers))
        if where == "thread":
            threading.Thread(target=execute, args=request).start()
        else:
            execute(*request)


main()

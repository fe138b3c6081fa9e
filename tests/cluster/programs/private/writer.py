# SPDX-License-Identifier: GPL-2.0-only
# Opens a file in the directory argv[1], and executes the statements in argv[2].

import ctypes  # noqa: F401
import fcntl
import os
import signal  # noqa: F401
import sys
import time  # noqa: F401


def count(name, key):
    return int(open("/proc/self/" + name).read().split(key + ":")[1].split()[0])


def append(first, last):
    for number in range(first, last):
        assert os.write(fd, b"%15d\n" % number) == 16


def counted(writes):
    """Print the round trips for so many writes."""
    trips, calls = count("why", "calls_forwarded"), count("io", "syscw")
    append(0, writes)
    assert count("io", "syscw") - calls == writes
    print(count("why", "calls_forwarded") - trips)


def told():
    """A process at home, and the writer itself, find each append that they have been told of."""
    global fd
    os.close(fd)
    (asked, ask), (answered, answer) = os.pipe(), os.pipe()
    if not os.fork():
        open("/proc/self/goto", "w").write("home")  # noqa: SIM115
        os.close(ask)
        while os.read(asked, 1):
            os.write(answer, b"%d" % os.stat("file").st_size)
        os._exit(0)
    fd = os.open("file", os.O_WRONLY)
    for turn in range(30):
        append(10 * turn, 10 * turn + 5)
        assert os.lseek(fd, 0, os.SEEK_CUR) == os.stat("file").st_size == 160 * turn + 80
        append(10 * turn + 5, 10 * turn + 10)
        os.write(ask, b"?")
        assert int(os.read(answered, 99)) == 160 * (turn + 1)


def frozen():
    """The writer freezes and thaws its own file system. In between it closes one of two private files."""
    freeze, thaw = 0xC0045877, 0xC0045878
    other = os.open("other", os.O_WRONLY | os.O_CREAT)
    for _ in range(20):
        os.write(other, b"data")
    append(0, 20)
    fcntl.ioctl(fd, freeze, 0)
    os.close(other)
    fcntl.ioctl(fd, thaw, 0)
    append(20, 40)


os.chdir(sys.argv[1])
fd = os.open("file", os.O_WRONLY | os.O_CREAT)
exec(sys.argv[2])  # noqa: S102

# SPDX-License-Identifier: GPL-2.0-only
# Uses the image of a child under a timer, whose signals interrupt every call that waits.

import ctypes
import errno
import os
import signal
import struct
import subprocess

HEADER, FREEZE, HEAD_REQUEST = struct.Struct("<IH18x"), 0x90, 0x92
libc, buffer = ctypes.CDLL(None, use_errno=True), ctypes.create_string_buffer(4096)


def read(image):
    if libc.read(image, buffer, len(buffer)) < 0:
        return errno.errorcode[ctypes.get_errno()]
    return {0x91: "Frozen", 0x9B: "Failure"}[HEADER.unpack_from(buffer)[1]]


def read_past(image, *ignored):
    while (result := read(image)) in ignored:
        pass
    return result


child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
# Popen() returns during execve(), while the child's files in /proc still belong to root.
child.stdout.read(child.stdin.write(b"x"))
polled, blocking = (os.open(f"/proc/{child.pid}/image", os.O_RDWR | flag) for flag in (os.O_NONBLOCK, 0))
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.005, 0.005)
print(*{read(polled) for _ in range(20000)})
os.write(polled, HEADER.pack(0, FREEZE))
print(read_past(polled, "EAGAIN"))
try:
    while True:
        os.write(polled, HEADER.pack(0, HEAD_REQUEST))
except BlockingIOError:
    print("full")
child.kill()
child.wait()
print(read_past(blocking, "EAGAIN", "EINTR"))
signal.setitimer(signal.ITIMER_REAL, 0)

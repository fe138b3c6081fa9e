# SPDX-License-Identifier: GPL-2.0-only
"""interrupt_save.py kill|power|stop PID FILE: run a save, and interrupt it while it copies the memory."""

import ctypes
import fcntl
import os
import signal
import struct
import sys

EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2
PTRACE_TRACEME, PTRACE_DETACH, PTRACE_SYSCALL = 0, 17, 24
# The checkpoint has reached this offset when the accident happens.
OFFSET = 8 << 20
NR_PWRITE = "18"

ptrace = ctypes.CDLL(None).ptrace


def start(argv):
    """Run the tool until it is about to write at OFFSET or beyond, and return its id."""
    tool = os.fork()
    if not tool:
        ptrace(PTRACE_TRACEME, 0, 0, 0)
        os.execvp(argv[0], argv)
    while True:
        assert os.WIFSTOPPED(os.waitpid(tool, 0)[1]), "the save has ended early"
        with open(f"/proc/{tool}/syscall", encoding="ascii") as file:
            call = file.read().split()
        if call[0] == NR_PWRITE and int(call[4], 16) >= OFFSET:
            return tool
        ptrace(PTRACE_SYSCALL, tool, 0, 0)


def main(accident, pid, file):
    """Cause the accident. The save must fail."""
    tool = start(["migrate", pid, "chkexit", "-C", file])
    if accident == "kill":
        os.kill(tool, signal.SIGKILL)
    elif accident == "power":
        # The file system drops everything that is not on its disk yet.
        fcntl.ioctl(os.open(os.path.dirname(file), os.O_RDONLY), EXT4_IOC_SHUTDOWN, struct.pack("I", NOLOGFLUSH))
        ptrace(PTRACE_DETACH, tool, 0, 0)
    else:
        os.kill(tool, signal.SIGSTOP)
        ptrace(PTRACE_DETACH, tool, 0, 0)
        os.waitpid(tool, os.WUNTRACED)
        input("stopped\n")
        os.kill(tool, signal.SIGCONT)
    assert os.waitpid(tool, 0)[1] != 0, "the save has succeeded"


if __name__ == "__main__":
    main(*sys.argv[1:])

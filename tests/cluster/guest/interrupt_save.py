# SPDX-License-Identifier: GPL-2.0-only
"""interrupt_save.py kill|power|stop|stop-late PID FILE: run a save, and interrupt it.

That happens while it copies the memory, or for stop-late when it syncs the complete file.
"""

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
NR_FSYNC, NR_FUTEX = "74", "202"

ptrace = ctypes.CDLL(None).ptrace


def written(pid):
    """Return the number of bytes that a process has written."""
    with open(f"/proc/{pid}/io", encoding="ascii") as file:
        return int(dict(line.split() for line in file)["wchar:"])


def start(argv, is_late):
    """Run the tool until the moment of the accident, and return its id."""
    tool = os.fork()
    if not tool:
        ptrace(PTRACE_TRACEME, 0, 0, 0)
        os.execvp(argv[0], argv)
    while True:
        assert os.WIFSTOPPED(os.waitpid(tool, 0)[1]), "the save has ended early"
        with open(f"/proc/{tool}/syscall", encoding="ascii") as file:
            call = file.read().split()
        # The traced thread passes the memory to one that writes it.
        if call[0] == (NR_FSYNC if is_late else NR_FUTEX) and written(tool) >= OFFSET:
            return tool
        ptrace(PTRACE_SYSCALL, tool, 0, 0)


def main(accident, pid, file):
    """Cause the accident. The save must fail."""
    tool = start(["migrate", pid, "chkexit", "-C", file], accident == "stop-late")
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

# SPDX-License-Identifier: GPL-2.0-only
"""older_kernel.py COMMAND…: run a tool that sees the previous version of /proc/PID/image, until it executes another."""

import ctypes
import os
import struct
import sys

from messages import Frozen, Header

PTRACE_TRACEME, PTRACE_DETACH, PTRACE_SYSCALL, PTRACE_SETOPTIONS = 0, 17, 24, 0x4200
PTRACE_O_TRACESYSGOOD, PTRACE_O_TRACEEXEC, PTRACE_EVENT_EXEC = 1, 0x10, 4
SYSCALL_STOP, NR_READV = 0x85, "19"

ptrace = ctypes.CDLL(None).ptrace


def lower_version(tool, vector):
    """Decrement the version in the frame that readv() has stored, if it is Frozen."""
    with open(f"/proc/{tool}/mem", "r+b", buffering=0) as memory:
        def read(record, address):
            return record.decode(os.pread(memory.fileno(), record.size, address))
        header, _, payload = struct.unpack("<3Q", os.pread(memory.fileno(), 24, vector))
        if read(Header, header).kind == Frozen.KIND:
            frozen = read(Frozen, payload)
            os.pwrite(memory.fileno(), bytes(frozen._replace(interface=frozen.interface - 1)), payload)


def main(argv):
    """Print the program that the tool executes, and return the exit status."""
    tool = os.fork()
    if not tool:
        ptrace(PTRACE_TRACEME, 0, 0, 0)
        os.execvp(argv[0], argv)
    os.waitpid(tool, 0)
    ptrace(PTRACE_SETOPTIONS, tool, 0, PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEEXEC)
    ptrace(PTRACE_SYSCALL, tool, 0, 0)
    while os.WIFSTOPPED(status := os.waitpid(tool, 0)[1]):
        if status >> 16 == PTRACE_EVENT_EXEC:
            print(os.readlink(f"/proc/{tool}/exe"), flush=True)
            ptrace(PTRACE_DETACH, tool, 0, 0)
        elif os.WSTOPSIG(status) == SYSCALL_STOP:
            with open(f"/proc/{tool}/syscall", encoding="ascii") as file:
                call = file.read().split()
            if call[0] == NR_READV:
                lower_version(tool, int(call[2], 16))
            ptrace(PTRACE_SYSCALL, tool, 0, 0)
        else:
            ptrace(PTRACE_SYSCALL, tool, 0, os.WSTOPSIG(status))
    return os.waitstatus_to_exitcode(status)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

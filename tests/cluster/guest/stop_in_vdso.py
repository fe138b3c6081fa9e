# SPDX-License-Identifier: GPL-2.0-only
"""stop_in_vdso.py PID STEPS: leave a process stopped STEPS instructions after its next entry into the vDSO."""

import ctypes
import os
import signal
import sys

SINGLESTEP, GETREGS, ATTACH, DETACH = 9, 12, 16, 17
INSTRUCTION_POINTER = 16

libc = ctypes.CDLL(None, use_errno=True)


def main(pid, steps):
    """Single-step the process, and detach with SIGSTOP."""
    def trace(request, data=0):
        if libc.ptrace(request, pid, None, ctypes.c_void_p(data)):
            raise OSError(ctypes.get_errno(), f"ptrace request {request}")

    def step():
        trace(SINGLESTEP)
        os.waitpid(pid, 0)

    def is_inside():
        registers = (ctypes.c_ulong * 27)()
        trace(GETREGS, ctypes.addressof(registers))
        return start <= registers[INSTRUCTION_POINTER] < end

    with open(f"/proc/{pid}/maps", encoding="utf-8") as maps:
        line = next(line for line in maps if "[vdso]" in line)
    start, end = (int(word, 16) for word in line.split()[0].split("-"))
    trace(ATTACH)
    os.waitpid(pid, 0)
    while is_inside():
        step()
    while not is_inside():
        step()
    for _ in range(steps):
        step()
    trace(DETACH, signal.SIGSTOP)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))

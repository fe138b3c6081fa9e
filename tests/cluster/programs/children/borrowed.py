# SPDX-License-Identifier: GPL-2.0-only
# A child that borrows the memory of its parent has a descriptor that tells of its end.

import ctypes
import os
import select
import sys

sys.stdin.readline()
libc = ctypes.CDLL(None, use_errno=True)
for path in b"/bin/sh", b"/nowhere/program":
    child, arguments = (
        ctypes.c_int(),
        (ctypes.c_char_p * 4)(b"sh", b"-c", b"read where < /proc/$$/where; exit $where", None),
    )
    descriptor = libc.pidfd_spawn if hasattr(libc, "pidfd_spawn") else None
    error = libc.posix_spawn(ctypes.byref(child), path, None, None, arguments, None)
    if error:
        print("error", error, flush=True)
        continue
    print("status", os.waitstatus_to_exitcode(os.waitpid(child.value, 0)[1]), flush=True)
    if descriptor:
        error = descriptor(ctypes.byref(child), path, None, None, arguments, None)
        select.select([child.value], [], [])
        print("status", os.waitid(os.P_PIDFD, child.value, os.WEXITED).si_status, flush=True)
sys.stdin.readline()

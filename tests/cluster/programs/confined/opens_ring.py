# SPDX-License-Identifier: GPL-2.0-only
# Opens a ring if it can, as libuv does.

import ctypes
import errno
import sys

libc = ctypes.CDLL(None, use_errno=True)
fd = libc.syscall(425, 4, ctypes.create_string_buffer(120))
print("ring" if fd >= 0 else errno.errorcode[ctypes.get_errno()], flush=True)
sys.stdin.read()

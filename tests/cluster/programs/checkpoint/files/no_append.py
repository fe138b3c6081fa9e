# SPDX-License-Identifier: GPL-2.0-only
# Overwrites the first byte of the file `data`, which is open for appending, with AIO and RWF_NOAPPEND.

import ctypes
import os
import struct

call, context, byte = ctypes.CDLL(None).syscall, ctypes.c_ulong(), ctypes.create_string_buffer(b"X")
file = os.open("data", os.O_WRONLY | os.O_APPEND)
block = ctypes.create_string_buffer(
    struct.pack("QIIHhIQQqQII", 0, 0, 0x20, 1, 0, file, ctypes.addressof(byte), 1, 0, 0, 0, 0)
)
assert call(206, 1, ctypes.byref(context)) == 0
assert call(209, context, ctypes.c_long(1), ctypes.byref(ctypes.c_void_p(ctypes.addressof(block)))) == 1
assert call(207, context) == 0

# SPDX-License-Identifier: GPL-2.0-only
# Is almost always within the vDSO's getrandom(), which takes the last bytes from a new batch.

import ctypes
import os

libc, buffer = ctypes.CDLL(None), ctypes.create_string_buffer((4 << 20) + 32)
libc.getrandom(buffer, len(buffer), 0)
print("ready", flush=True)
while not os.path.exists("go"):
    libc.getrandom(buffer, len(buffer), 0)
print(buffer[-8:].hex())

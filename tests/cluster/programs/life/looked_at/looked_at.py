# SPDX-License-Identifier: GPL-2.0-only

import ctypes, signal
held = ctypes.create_string_buffer(bytes(range(256)) * 64)
print("at", ctypes.addressof(held), len(held), flush=True)
signal.pause()

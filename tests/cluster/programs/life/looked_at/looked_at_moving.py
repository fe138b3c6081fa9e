# SPDX-License-Identifier: GPL-2.0-only

import ctypes, mmap, signal
held = ctypes.create_string_buffer(bytes(range(256)) * 64)
untouched = mmap.mmap(-1, 64 << 20, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
print("at", ctypes.addressof(held), ctypes.addressof(ctypes.c_char.from_buffer(untouched)), flush=True)
signal.pause()

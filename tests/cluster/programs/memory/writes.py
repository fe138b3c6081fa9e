# SPDX-License-Identifier: GPL-2.0-only

import ctypes, os
held = ctypes.create_string_buffer(bytes(range(1, 251)) * 8192)
print("at", ctypes.addressof(held), flush=True)
with open("/var/tmp/writes", "wb", buffering=0) as file:
    os.unlink("/var/tmp/writes")
    while True:
        file.seek(0)
        file.write(held)

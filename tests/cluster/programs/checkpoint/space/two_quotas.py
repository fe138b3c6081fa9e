# SPDX-License-Identifier: GPL-2.0-only
# After gate 2, writes to a file of its own group, and allocates 4 MiB in one of another group.

import os

own, shared = [os.open(name, os.O_RDWR | os.O_CREAT) for name in ("out", "shared/out")]
os.write(shared, b"x")
os.system("../gates/gate 2")
os.write(own, b"x")
os.posix_fallocate(shared, 0, 4 << 20)

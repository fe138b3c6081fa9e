# SPDX-License-Identifier: GPL-2.0-only
# Allocates 8 MiB, and at once 14 MiB more.

import os

fd = os.open("out0", os.O_RDWR | os.O_CREAT)
os.posix_fallocate(fd, 0, 8 << 20)
os.posix_fallocate(fd, 8 << 20, 14 << 20)

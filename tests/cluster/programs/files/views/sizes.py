# SPDX-License-Identifier: GPL-2.0-only

import array
import fcntl
import os
import sys

source, copy = os.open(sys.argv[1], os.O_RDONLY), os.open(sys.argv[1] + ".copy", os.O_WRONLY | os.O_CREAT)
print("open", flush=True)
size = array.array("i", [0])
input()
fcntl.ioctl(source, int(sys.argv[2]), size)
print("size", size[0], flush=True)
input()
print("copied", os.copy_file_range(source, copy, 100), flush=True)

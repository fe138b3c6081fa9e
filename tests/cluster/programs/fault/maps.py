# SPDX-License-Identifier: GPL-2.0-only

import mmap, sys
sys.stdin.readline()
with open(sys.argv[1], "rb") as file:
    print(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)[:5].decode(), flush=True)

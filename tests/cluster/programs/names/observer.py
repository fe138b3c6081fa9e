# SPDX-License-Identifier: GPL-2.0-only
# For each line of input, prints all distinct results of many lookups of one file.

import os
import sys


def look():
    try:
        status = os.stat("file")
    except FileNotFoundError:
        return "missing"
    return f"{status.st_mode & 0o777:o}/{status.st_size}"


for line in sys.stdin:
    print(f"={line.strip()}", *{look() for _ in range(100)}, "end", flush=True)

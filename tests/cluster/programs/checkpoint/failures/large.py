# SPDX-License-Identifier: GPL-2.0-only
# Has 24 MiB of memory, and answers each line on its terminal.

import sys

data = b"x" * (24 << 20)
for _line in sys.stdin:
    print("intact", data.count(b"x") >> 20, flush=True)

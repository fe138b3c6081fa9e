# SPDX-License-Identifier: GPL-2.0-only
# Evaluates each line of its input, and prints the result.

import sys

print("ready", flush=True)
for line in sys.stdin:
    print("result:", eval(line), flush=True)

# SPDX-License-Identifier: GPL-2.0-only

import os
import sys

sys.stdin.readline()
for _ in range(2):
    try:
        child = os.fork()
    except OSError as error:
        print("refused", error.errno, flush=True)
        continue
    if not child:
        os._exit(5)
    print("ended", os.waitstatus_to_exitcode(os.waitpid(-1, 0)[1]), flush=True)
try:
    os.wait()
except ChildProcessError:
    print("none is left", flush=True)
sys.stdin.readline()

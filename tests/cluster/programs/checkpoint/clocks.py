# SPDX-License-Identifier: GPL-2.0-only

import os
import sys
import time

before = time.monotonic()
# A child whose dynamic loader has the library open would be saved with it as an input file.
os.unsetenv("LD_LIBRARY_PATH")
print("ready", flush=True)
os.system(sys.argv[1])
assert time.monotonic() > before and abs(time.time() - os.stat("go").st_mtime) < 3600
print(sum("vdso" in line for line in open("/proc/self/maps")), time.clock_getres(time.CLOCK_MONOTONIC) > 0)  # noqa: SIM115

# SPDX-License-Identifier: GPL-2.0-only
# Appends numbers to a file, and logs each start of the program in another one. It goes on for as
# long as the test needs, and its output does not depend on how long that is.

import os
import sys
import time

open("starts", "a").write("start\n")  # noqa: SIM115
number = 0
while not os.path.exists("go"):
    number += 1
    os.write(1, b"%d\n" % number)
    time.sleep(0.02)
sys.exit(7)

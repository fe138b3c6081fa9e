# SPDX-License-Identifier: GPL-2.0-only
# Suspend this node to RAM for as many seconds as the argument says.
import os
import sys

CLOCK_BOOTTIME_ALARM = 9

os.timerfd_settime(os.timerfd_create(CLOCK_BOOTTIME_ALARM), initial=int(sys.argv[1]))
with open("/sys/power/state", "w", encoding="ascii") as state:
    state.write("mem")

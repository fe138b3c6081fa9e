# SPDX-License-Identifier: GPL-2.0-only
# Prints the TCP segments that each of some calls sends when it is repeated.

import os
import sys


def sent():
    return int([line for line in open("/proc/net/snmp") if line.startswith("Tcp")][1].split()[11])


os.chdir(sys.argv[1])
os.setgroups([])
os.setgid(1000)
os.setuid(1000)
log, fixed = os.open("log", os.O_RDONLY), os.open("ro/file", os.O_RDONLY)
for call in sys.argv[2:]:
    eval(call)
    before = sent()
    for _ in range(200):
        eval(call)
    print(sent() - before)

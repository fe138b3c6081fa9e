# SPDX-License-Identifier: GPL-2.0-only
# Polls the record of its own migration. It sees the first stage only if it runs during that stage.

import re, sys
print("ready", flush=True)
sys.stdin.readline()
print("watching", flush=True)
while not re.search(r"(?s)stage: *prepare.*result: *running", open("/proc/self/migration").read()):
    pass
print("ran meanwhile", flush=True)
sys.stdin.readline()

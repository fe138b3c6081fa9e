# SPDX-License-Identifier: GPL-2.0-only

import os
import signal
import sys

sys.stdin.readline()
child = os.fork() or signal.pause()
os.kill(child, signal.Signals[sys.argv[1]])
print("sent", flush=True)
print("ended", os.wait()[1], flush=True)
sys.stdin.readline()

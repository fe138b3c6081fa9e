# SPDX-License-Identifier: GPL-2.0-only
# Says what becomes of a child: when it stops, goes on and ends, and how often SIGCHLD came for that.

import os, signal, sys
told = []
signal.signal(signal.SIGCHLD, lambda *_: told.append(1))
child = os.posix_spawn("/bin/sh", ["sh", "-c", "trap 'exit 7' USR1; while :; do :; done"], os.environ)
print("child", child, flush=True)
words = {os.CLD_STOPPED: "stopped", os.CLD_CONTINUED: "goes on", os.CLD_EXITED: "ended"}
while True:
    what = os.waitid(os.P_PID, child, os.WSTOPPED | os.WCONTINUED | os.WEXITED)
    print(words[what.si_code], what.si_status, len(told), flush=True)
    if what.si_code == os.CLD_EXITED:
        break

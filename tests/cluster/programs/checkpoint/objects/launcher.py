# SPDX-License-Identifier: GPL-2.0-only
# Has a zombie that leads a session, and a fork that shares its memory and writes to a raw pseudoterminal.

import os
import sys
import termios
import tty

zombie = os.fork() or os.setsid() or os._exit(0)
os.waitid(os.P_PID, zombie, os.WEXITED | os.WNOWAIT)
(master, slave), (gate, opener) = os.openpty(), os.pipe()
tty.setraw(slave)
termios.tcsetwinsize(slave, (12, 34))
if not os.fork():
    os.dup2(slave, 1)
    os.write(1, b"!")
    os.read(gate, 1)
    os.write(1, b"%d %d\n" % termios.tcgetwinsize(1))
    os._exit(0)
os.read(master, 1)
input("ready")
os.write(opener, b"!")
print(os.read(master, 99), os.getsid(zombie) == zombie)
sys.exit()

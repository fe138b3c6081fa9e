# SPDX-License-Identifier: GPL-2.0-only

import socket
import sys

listener = socket.socket(socket.AF_UNIX)
listener.bind(sys.argv[1])
listener.listen(9)
while True:
    socket.socket(socket.AF_UNIX).connect(sys.argv[1])
    print("connected", flush=True)
    input()

# SPDX-License-Identifier: GPL-2.0-only

import _thread
import socket

server = socket.create_server(("127.0.0.1", 47002))

kept = []
_thread.start_new_thread(lambda: kept.append(server.accept()[0]) or kept[0].send(b"!"), ())

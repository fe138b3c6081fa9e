# SPDX-License-Identifier: GPL-2.0-only

import ctypes
import socket
import struct

server = socket.create_server(("127.0.0.1", 0), reuse_port=True)
code = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
server.setsockopt(socket.SOL_SOCKET, 51, struct.pack("HP", 1, ctypes.addressof(code)))

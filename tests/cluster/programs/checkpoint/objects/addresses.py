# SPDX-License-Identifier: GPL-2.0-only

import socket

port = socket.create_server(("10.1.0.1", 47001))
path, name = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
path.bind("socket")
name.bind("\0name")

# SPDX-License-Identifier: GPL-2.0-only
"""Follow omd's events with the query argv[1]. Prints "ready", and then one event per line."""

import http.client
import json
import socket
import sys

connection = http.client.HTTPConnection("localhost")
connection.sock = socket.socket(socket.AF_UNIX)
connection.sock.connect("/run/openmosix/omd.sock")
connection.request("GET", "/v1/events" + sys.argv[1])
response = connection.getresponse()
assert response.status == 200, response.read()
print("ready", flush=True)
for line in response:
    if line.startswith(b"data: "):
        print(json.dumps(json.loads(line[6:])["event"]), flush=True)

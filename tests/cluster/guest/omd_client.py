# SPDX-License-Identifier: GPL-2.0-only
"""A client of omd's Unix socket.

    omd_client.py METHOD PATH [BODY]    prints [status, document]
    omd_client.py follow QUERY          prints "ready", and then one event per line
"""

import http.client
import json
import socket
import sys


def request(method, path, body=None):
    """Send a request, and return the response."""
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect("/run/openmosix/omd.sock")
    connection.request(method, path, body)
    return connection.getresponse()


def follow(query):
    """Print the events of a stream."""
    response = request("GET", "/v1/events" + query)
    assert response.status == 200, response.read()
    print("ready", flush=True)
    for line in response:
        if line.startswith(b"data: "):
            print(json.dumps(json.loads(line[6:])["event"]), flush=True)


if sys.argv[1] == "follow":
    follow(sys.argv[2])
else:
    answer = request(*sys.argv[1:])
    print(json.dumps([answer.status, json.load(answer)]))

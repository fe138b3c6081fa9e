# SPDX-License-Identifier: GPL-2.0-only
"""`omlab web`: forwards a port of the host to the cluster page of a node."""

import errno
import json
import os
import signal
import socket
import socketserver
import tempfile
from typing import Any

from lab import place
from lab.cluster import Cluster, say
from lab.execute import PASSED_ON, Execution


def request_link(cluster: Cluster, node: int, user: str) -> dict[str, Any]:
    """Run `openmosix web` on the node, and return its link."""
    with tempfile.TemporaryFile() as output:
        command = ["openmosix", "web", "--json"]
        if Execution(cluster, node, command, user, files=(None, output.fileno(), 2)).run():
            raise place.Failure(f"node {node} has no cluster page; run 'omd --detach' on it")
        output.seek(0)
        link: dict[str, Any] = json.load(output)["link"]
        return link


class Forwarder(socketserver.ForkingTCPServer):
    """Passes each connection to a socat on the node. The host has no route to the nodes."""

    allow_reuse_address = True
    block_on_close = False
    request_queue_size = 64

    def __init__(self, cluster: Cluster, node: int, port: int, node_port: int) -> None:
        super().__init__(("127.0.0.1", port), socketserver.BaseRequestHandler)
        self.cluster, self.node, self.node_port = cluster, node, node_port

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Serve one connection in a child process."""
        self.socket.close()
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        command = ["socat", "-t0.05", "-", f"TCP:127.0.0.1:{self.node_port},nodelay"]
        files = (request.fileno(), request.fileno(), os.open(os.devnull, os.O_WRONLY))
        try:
            Execution(self.cluster, self.node, command, files=files).run()
        except (place.Failure, OSError, SystemExit):
            pass  # The browser sees a closed connection, and the page reports it.


def serve(cluster: Cluster, node: int, user: str, port: int | None) -> None:
    """Print a link, and forward connections until the process is interrupted."""
    handlers = {number: signal.getsignal(number) for number in PASSED_ON}
    link = request_link(cluster, node, user)
    # An execution passes these signals on to its command.
    signal.set_wakeup_fd(-1)
    for number, handler in handlers.items():
        signal.signal(number, handler)
    try:
        server = Forwarder(cluster, node, link["port"] if port is None else port, link["port"])
    except OSError as error:
        if port is not None or error.errno != errno.EADDRINUSE:
            raise place.Failure(f"cannot listen on port {port or link['port']}: {error.strerror}") from None
        server = Forwarder(cluster, node, 0, link["port"])
    with server:
        print(f"http://127.0.0.1:{server.server_address[1]}/#token={link['token']}", flush=True)
        say(f"open this link to see the cluster as {user} on node {node}; it works once. Ctrl-C ends the forwarding")
        server.serve_forever()

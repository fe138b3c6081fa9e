# SPDX-License-Identifier: GPL-2.0-only
"""A switch in the daemon, for computers where users may not make taps: it passes the frames of QEMU's own sockets on.

It offers what `network` does with the kernel's bridge, but for a limited rate.
"""

import asyncio
import socket

from lab import network, place

LENGTH = 4            # bytes before each frame: its length
LONGEST = 1 << 16     # no frame is longer
WAITING = 4 << 20     # bytes that wait for a slow node at most: like any switch we then lose frames
ADDRESS = 6           # bytes of an Ethernet address, the receiver's is first
GROUP = 1             # bit in the first byte of an address that is nobody's own


class Switch:
    """All nodes' cables."""

    def __init__(self, rate):
        self.limit(0, rate)
        self.ports = {}  # address -> port

    def limit(self, _node: int, rate: str | None) -> None:
        """Refuse any limit on the rate."""
        if rate:
            raise place.Failure("--rate needs /dev/net/tun, which you may not open here (sudo chmod 666 /dev/net/tun)")

    async def plug(self, node):
        """QEMU's end of NODE's cable: a value for -netdev, and the socket that it names."""
        ours, theirs = socket.socketpair()
        address = bytes.fromhex(network.mac(node).replace(":", ""))
        await asyncio.get_running_loop().connect_accepted_socket(lambda: Port(self, address), ours)
        return "stream,server=off,addr.type=fd,addr.str=%d" % theirs.fileno(), theirs

    def port(self, node):
        """The port of NODE."""
        return self.ports[bytes.fromhex(network.mac(node).replace(":", ""))]

    def cut(self, node):
        """Silence both ways."""
        self.port(node).silent = True

    def heal(self, node):
        """The end of that."""
        self.port(node).silent = False


class Port(asyncio.Protocol):
    """The end of a cable at the switch."""

    def __init__(self, switch, address):
        self.switch, self.address = switch, address
        self.received = bytearray()
        self.silent = address in switch.ports and switch.ports[address].silent  # powered on again while it was cut
        self.transport = None

    def connection_made(self, transport):
        self.transport = transport
        self.switch.ports[self.address] = self

    def data_received(self, data):
        """Hand on all frames that are whole."""
        self.received += data
        at, there = 0, {}
        while len(self.received) - at >= LENGTH:
            size = int.from_bytes(self.received[at:at + LENGTH], "big")
            if size > LONGEST:
                self.transport.abort()
                return
            end = at + LENGTH + size
            if len(self.received) < end:
                break
            to = bytes(self.received[at + LENGTH:at + LENGTH + ADDRESS])
            for port in self.receivers(to):
                there.setdefault(port, []).append(self.received[at:end])
            at = end
        del self.received[:at]
        for port, frames in there.items():
            port.transport.write(b"".join(frames))

    def receivers(self, address):
        """The ports that get a frame to ADDRESS."""
        if self.silent or not address:
            return []
        ports = self.switch.ports
        wanted = [ports[address]] if address in ports else ports.values() if address[0] & GROUP else []
        return [port for port in wanted if port is not self and not port.silent and not port.transport.is_closing()
                and port.transport.get_write_buffer_size() < WAITING]

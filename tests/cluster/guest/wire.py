# SPDX-License-Identifier: GPL-2.0-only
"""The protocol of openMosix as a peer speaks it: see Documentation/openmosix/internals/wire.rst."""

import socket

from handshake import HELLO, PROOF, Side
from messages import MESSAGES, Greeting, Header, Purpose
from stranger import PORT, read_all

CONTROL, PROCESS, PAGES, FILES = Purpose.CONTROL, Purpose.PROCESS, Purpose.PAGES, Purpose.FILES
PAGE = 4096

KINDS = {name: message.KIND for name, message in MESSAGES.items()}
NAMES = {number: name for name, number in KINDS.items()}


def frame(message):
    """Returns the name and the payload of a message."""
    return type(message).__name__, bytes(message)


class Over(Exception):
    """The peer has ended the connection."""


class Lane:
    """A proved connection, and frames on it."""

    def __init__(self, call, epoch=0):
        self.call, self.epoch = call, epoch

    def send(self, kind, payload=b"", seq=0, epoch=None):
        """Send a frame; KIND is a name or any number."""
        number = KINDS.get(kind, kind)
        head = bytes(Header(len(payload), number, epoch=self.epoch if epoch is None else epoch, seq=seq))
        try:
            self.call.sendall(head + payload)
        except OSError as error:
            raise Over(str(error)) from None

    def tell(self, message, seq=0):
        """Send a message."""
        self.send(*frame(message), seq)

    def hear(self, seconds=20):
        """The next frame: (name, payload, seq)."""
        self.call.settimeout(seconds)
        try:
            head = read_all(self.call, Header.size)
            if len(head) < Header.size:
                raise Over("closed")
            header = Header.decode(head)
            self.epoch = header.epoch
            payload = read_all(self.call, header.len)
        except OSError as error:
            raise Over(str(error) or "silence") from None
        if len(payload) < header.len:
            raise Over("closed")
        return NAMES.get(header.kind, header.kind), payload, header.seq

    def until(self, *names, seconds=20):
        """The next frame of one of these kinds."""
        while True:
            heard = self.hear(seconds)
            if heard[0] in names:
                return heard

    def ended(self, seconds):
        """Whether the peer ends the connection in time, whatever it says before."""
        try:
            while True:
                self.hear(seconds)
        except Over as over:
            return str(over) not in ("timed out", "silence")

    def close(self):
        """End it."""
        self.call.close()


def dial(address, me, purpose, epoch=0):
    """Call a node."""
    call = socket.create_connection((address, PORT), 20)
    call.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    side = Side(me, purpose)
    call.sendall(side.hello)
    side.agree(read_all(call, HELLO), True)
    call.sendall(side.proof(b"client"))
    if read_all(call, PROOF) != side.proof(b"server"):
        raise Over("refused")
    side.encrypt(call, True)
    return Lane(call, epoch)


def answer(call, me):
    """Be called: (purpose, lane)."""
    call.settimeout(20)
    call.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    theirs = read_all(call, HELLO)
    if len(theirs) < HELLO:
        raise Over("closed")
    purpose = Greeting.decode(theirs).hello.purpose
    side = Side(me, purpose)
    call.sendall(side.hello)
    side.agree(theirs, False)
    if read_all(call, PROOF) != side.proof(b"client"):
        raise Over("closed")
    call.sendall(side.proof(b"server"))
    side.encrypt(call, False)
    return purpose, Lane(call)

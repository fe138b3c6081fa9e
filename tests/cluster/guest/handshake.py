# SPDX-License-Identifier: GPL-2.0-only
"""How two nodes prove the cluster key to each other and encrypt what follows: see Documentation/openmosix/internals/wire.rst."""

import hashlib
import hmac
import os
import socket
import struct

from messages import VERSION, Greeting, Hello, Purpose

MAGIC = b"openMosi"
HELLO, PROOF = Greeting.size, 32

P = 2 ** 255 - 19
BASE = (9).to_bytes(32, "little")

TCP_ULP, SOL_TLS, TLS_TX, TLS_RX = 31, 282, 1, 2
TLS_1_3, AES_GCM_128 = 0x0304, 51


def x25519(scalar, point):
    """The curve of RFC 7748, by its ladder."""
    number = int.from_bytes(scalar, "little") & ~(7 | 1 << 255) | 1 << 254
    u = int.from_bytes(point, "little") & (1 << 255) - 1
    x2, z2, x3, z3, swapped = 1, 0, u, 1, 0
    for at in reversed(range(255)):
        bit = number >> at & 1
        if bit != swapped:
            x2, z2, x3, z3, swapped = x3, z3, x2, z2, bit
        a, b, c, d = x2 + z2, x2 - z2, x3 + z3, x3 - z3
        da, cb, aa, bb = d * a % P, c * b % P, a * a % P, b * b % P
        x3, z3 = (da + cb) ** 2 % P, u * (da - cb) ** 2 % P
        x2, z2 = aa * bb % P, (aa - bb) * (aa + 121665 * (aa - bb)) % P
    if swapped:
        x2, z2 = x3, z3
    return (x2 * pow(z2, P - 2, P) % P).to_bytes(32, "little")


def multiply(secret, point):
    """Return X25519 of a secret and a point. None stands for the scalar 1, which needs no ladder."""
    return point if secret is None else x25519(secret, point)


def key():
    """The cluster's key."""
    with open("/etc/openmosix/key", "rb") as file:
        return hashlib.sha256(file.read()).digest()


def mac(secret, use, first, second):
    """One use of a secret, after two hellos."""
    return hmac.new(secret, b"openMosix " + use + first + second, hashlib.sha256).digest()


class Side:
    """One side of a handshake. Without IS_PRIVATE, a listener could compute the keys, but it is far quicker."""

    def __init__(self, node, purpose=Purpose.CONTROL, version=VERSION, is_private=False):
        self.secret = os.urandom(32) if is_private else None
        self.hello = bytes(Greeting(MAGIC, version, Hello(node, purpose, public=multiply(self.secret, BASE))))
        self.shared, self.hellos = b"", ()

    def agree(self, theirs, client, cluster_key=None):
        """Take the other hello; CLIENT says whether this side has called."""
        self.hellos = (self.hello, theirs) if client else (theirs, self.hello)
        signed = mac(cluster_key or key(), b"shared", *self.hellos)
        public = Greeting.decode(theirs).hello.public
        self.shared = hmac.new(multiply(self.secret, public), signed, hashlib.sha256).digest()

    def proof(self, role):
        """The bytes that show that this side has the key."""
        return mac(self.shared, role, *self.hellos)

    def encrypt(self, call, client):
        """All that follows goes in records of TLS."""
        call.setsockopt(socket.IPPROTO_TCP, TCP_ULP, b"tls")
        there, back = self.proof(b"c to s"), self.proof(b"s to c")
        for direction, secret in ((TLS_TX, there if client else back), (TLS_RX, back if client else there)):
            info = struct.pack("<HH8s16s4s8x", TLS_1_3, AES_GCM_128, secret[20:28], secret[:16], secret[16:20])
            call.setsockopt(SOL_TLS, direction, info)

# SPDX-License-Identifier: GPL-2.0-only
"""A stranger calls at a node's port: argv are its address, a manner, and how often.

Prints what became of the last call: "closed" when the node hung up, "answered N" when it sent
N bytes first. A node that neither answers nor hangs up in time is an error.
"""

import random
import socket
import sys
import threading

from handshake import HELLO, PROOF, Side
from messages import Header, Ping

PORT = 4660
PATIENCE = 90
NOISE = random.Random(1)
# The record of a frame without a payload: a header of TLS, the frame, its kind, and a tag.
PING = 5 + Header.size + 1 + 16


def read_all(call, size):
    """SIZE bytes, or what came before the end."""
    data = b""
    while len(data) < size:
        part = call.recv(size - len(data))
        if not part:
            break
        data += part
    return data


def prove(call, node, secret=None, is_private=False):
    """The handshake as a client, and encryption if the node takes it; how many bytes came back."""
    side = Side(node, is_private=is_private)
    call.sendall(side.hello)
    theirs = read_all(call, HELLO)
    if len(theirs) < HELLO:
        return len(theirs)
    side.agree(theirs, True, secret)
    call.sendall(side.proof(b"client"))
    proof = read_all(call, PROOF)
    if proof == side.proof(b"server"):
        side.encrypt(call, True)
    return HELLO + len(proof)


def scan(call):
    """Look whether the port is open."""
    call.shutdown(socket.SHUT_WR)


def noise(call):
    """Random bytes, many."""
    call.sendall(NOISE.randbytes(65536))


def short(call):
    """Half a hello, and then silence."""
    call.sendall(Side(2).hello[:40])


def version(call):
    """Another protocol."""
    call.sendall(Side(2, version=999).hello)


def unknown(call):
    """The right key, but a node that is not in the table."""
    prove(call, 4711)


def keyless(call):
    """A node of the table, with a wrong key."""
    prove(call, 2, b"\0" * 32)


def replayed(call):
    """A proof that somebody with the key has given on another connection."""
    side = Side(2)
    with socket.create_connection(call.getpeername(), PATIENCE) as other:
        other.sendall(side.hello)
        side.agree(read_all(other, HELLO), True)
    call.sendall(side.hello)
    read_all(call, HELLO)
    call.sendall(side.proof(b"client"))


def traitor(call):
    """The right key, and then random bytes instead of frames."""
    if prove(call, 3, is_private=True) < 96:
        raise SystemExit("the right key was refused")
    call.sendall(NOISE.randbytes(65536))


def spoiled(call, spoil):
    """The right key, and then two pings. On their way somebody has SPOIL(first, second) make other bytes of their records."""
    with socket.create_server(("127.0.0.1", 0)) as door:
        near = socket.create_connection(door.getsockname())
        far = door.accept()[0]

    def pass_on():
        for size in HELLO, PROOF:
            call.sendall(read_all(far, size))
            far.sendall(read_all(call, size))
        call.sendall(spoil(*(read_all(far, PING) for _ in range(2))))

    relay = threading.Thread(target=pass_on)
    relay.start()
    if prove(near, 3) < 96:
        raise SystemExit("the right key was refused")
    for _ in range(2):
        near.sendall(bytes(Header(0, Ping.KIND)))
    relay.join()


def changed(call):
    """A bit is another one."""
    spoiled(call, lambda first, second: first[:-1] + bytes([first[-1] ^ 1]) + second)


def repeated(call):
    """A good record comes twice."""
    spoiled(call, lambda first, _: first + first)


def left_out(call):
    """Something is missing."""
    spoiled(call, lambda _, second: second)


def torn(call):
    """Half a record, and then silence."""
    spoiled(call, lambda first, _: first[:PING // 2])


def huge(call):
    """The right key, and then a frame that says it is enormous."""
    if prove(call, 3) < 96:
        raise SystemExit("the right key was refused")
    call.sendall(bytes(Header(0xffffffff, Ping.KIND)))


def halted(call):
    """The right key, and then a frame that stops in its middle."""
    if prove(call, 3) < 96:
        raise SystemExit("the right key was refused")
    call.sendall(bytes(Header(64, Ping.KIND)) + b"abc")


def main():
    """Call, misbehave, and see what the node does."""
    address, manner, times = sys.argv[1], globals()[sys.argv[2]], int(sys.argv[3])
    got = 0
    for _ in range(times):
        with socket.create_connection((address, PORT), PATIENCE) as call:
            try:
                manner(call)
                while True:
                    data = call.recv(65536)
                    if not data:
                        break
                    got += len(data)
            except (ConnectionResetError, BrokenPipeError):
                pass
    print("answered %d" % got if got else "closed")


if __name__ == "__main__":
    main()

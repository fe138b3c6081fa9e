# SPDX-License-Identifier: GPL-2.0-only
"""Lies of a node that uses files of others: names that nobody has given it, users that it has not, bytes that are none."""

import struct

from wire import FILES, Over, dial

NOBODY = 65534
ROOT, LOOKUP, GETATTR, OPEN, READ, MKNOD, RENAME, HELLO, SET_USERS, CODES = 1, 2, 3, 7, 11, 21, 26, 39, 46, 49  # OpCode
ESTALE, EACCES, EINVAL, EBADF, ENOTDIR = -116, -13, -22, -9, -20
TABLE, STRICT = 1, 2            # flags of SET_USERS
OBJECT = 64                     # bytes of struct mfs_object


class Client:
    """A lane for operations."""

    def __init__(self, forger, node, announces=True):
        self.lane = dial(forger.others[node], forger.me, FILES)
        self.session, self.seq = forger.rng.getrandbits(64), 0
        self.ask(request(HELLO))
        if announces:
            self.ask(request(SET_USERS, pos=1))

    def ask(self, request, names=(b"", b""), data=b"", user=NOBODY, room=4096, flags=0, caps=0, seconds=20):
        """An operation: its result, the object that it tells of, and the number of what it has opened."""
        self.seq += 1
        names = [name and name + b"\0" for name in names]
        head = struct.pack("<QHHIIIQIHH", self.session, flags, self.seq % 4, room, user, user, caps, 0, *map(len, names))
        self.lane.send("Operation", head + request + b"".join(names) + data, self.seq)
        _, payload, _ = self.lane.until("Outcome", seconds=seconds)
        result, found, target_handle, found_handle = struct.unpack_from("<q40x64s128xQ136xQ", payload)
        return result, found, target_handle or found_handle


def request(code, at=bytes(OBJECT), to=bytes(OBJECT), flags=0, opened=0, pos=0, size=0, options=0):
    """struct mfs_request."""
    return struct.pack("<HHI", code, 0, flags) + at + to + struct.pack("<5Q64xQ96x", opened, 0, pos, 0, size, options)


def damaged(rng, old):
    """Bytes with one of them changed."""
    place = rng.randrange(len(old))
    return old[:place] + bytes([old[place] ^ 1 << rng.randrange(8)]) + old[place + 1:]


def rights(forger, client):
    """What is refused by name."""
    result, root, _ = client.ask(request(ROOT))
    for name, wanted in ((b"..", EINVAL), (b".", EINVAL), (b"etc/shadow", EINVAL), (b"/etc", EINVAL), (b"", EINVAL)):
        got = client.ask(request(LOOKUP, root), (name, b""))[0]
        if result or got != wanted:
            forger.fault("a look-up of %r says %d" % (name, got))
    etc = client.ask(request(LOOKUP, root), (b"etc", b""))[1]
    shadow = client.ask(request(LOOKUP, etc), (b"shadow", b""))[1]
    for user in (0, NOBODY):
        got = client.ask(request(OPEN, shadow), user=user, caps=(1 << 64) - 1)[0]
        if got != EACCES:
            forger.fault("user %d with all capabilities opens /etc/shadow: %d" % (user, got))
    program = root
    for name in (b"usr", b"bin", b"env"):
        program = client.ask(request(LOOKUP, program), (name, b""))[1]
    for code, at, to in ((LOOKUP, program, root), (MKNOD, program, root), (RENAME, program, root), (RENAME, root, program)):
        got = client.ask(request(code, at, to), (b"x", b"x"))[0]
        if got != ENOTDIR:
            forger.fault("operation %d takes a program for a directory: %d" % (code, got))
    for _ in range(100):
        got = client.ask(request(GETATTR, damaged(forger.rng, shadow)))[0]
        if got != ESTALE:
            forger.fault("a forged name is known: %d" % got)
    for opened in (1, 1 << 32, (1 << 64) - 1):
        got = client.ask(request(READ, opened=opened, size=4096))[0]
        if got != EBADF:
            forger.fault("file %#x is read, which nobody has opened: %d" % (opened, got))
    return [root, etc, shadow]


def users(forger, client):
    """A session has access only while its latest valid announcement of users is accepted."""
    for what, version, flags, table, wanted in (
            ("version 0", 0, 0, b"", (0, EACCES)),
            ("an unordered table", 1, TABLE, b"2 b\n1 a", (EINVAL, EACCES)),
            ("no table to compare", 2, STRICT, b"", (0, EACCES)),
            ("an overtaken announcement", 1, 0, b"", (0, EACCES)),
            ("another name", 3, TABLE | STRICT, b"1000 bob", (0, EACCES)),
            ("the same name", 4, TABLE | STRICT, b"1000 user", (0, 0))):
        got = client.ask(request(SET_USERS, flags=flags, pos=version), data=table)[0], client.ask(request(ROOT))[0]
        if got != wanted:
            forger.fault("announcing %s and asking for the root give %s" % (what, got))


def storm(forger, rounds):
    """Right operations with wrong parts, as a user who owns nothing."""
    rng, node = forger.rng, 2
    users(forger, Client(forger, node, announces=False))
    known = rights(forger, Client(forger, node))
    for _ in range(rounds):
        client = Client(forger, node)
        opened = [rng.getrandbits(64)]
        try:
            for _ in range(200):
                numbers = [rng.choice((0, 1, 4095, 4096, 1 << 20, 1 << 32, (1 << 63) - 1, (1 << 64) - 1)) for _ in range(3)]
                ask = request(rng.randrange(CODES + 2), rng.choice(known), rng.choice(known),
                              rng.choice((0, 1, 2, rng.getrandbits(32))), rng.choice(opened), *numbers[:2],
                              options=rng.choice((0, 0, 3, 4, 11)))
                names = [rng.choice((b"", b"x", b"tmp", rng.randbytes(9).replace(b"\0", b"/"), b"n" * 300)) for _ in range(2)]
                if rng.randrange(4) == 0:
                    ask = damaged(rng, ask)
                # It waits for leases that this node does not give back: leave in the middle of it.
                result, found, number = client.ask(ask, names, rng.randbytes(rng.choice((0, 8, 32, 5000))), seconds=0.2,
                                                   room=rng.choice((0, 7, 4096, 65537, 1 << 20)), flags=rng.choice((0, 0, 1)))
                forger.note("done" if result >= 0 else "refused")
                if number:
                    opened.append(number)
                if found[8:16] != bytes(8):
                    known = [*known[-20:], found]
        except (Over, OSError):
            forger.note("ended")
        client.lane.close()
    # The node serves others as before.
    rights(forger, Client(forger, node))

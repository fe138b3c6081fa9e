# SPDX-License-Identifier: GPL-2.0-only
"""Lies of a node that uses files of others: names that nobody has given it, users that it has not, bytes that are none."""

from messages import FileRequest, OpCode, Operation, Outcome
from wire import FILES, Over, dial
from wire_codec import U64

NOBODY = 65534
ESTALE, EACCES, EINVAL, EBADF, ENOTDIR = -116, -13, -22, -9, -20
TABLE, STRICT = 1, 2            # flags of SET_USERS


class Client:
    """A lane for operations."""

    def __init__(self, forger, node, announces=True):
        self.lane = dial(forger.others[node], forger.me, FILES)
        self.session, self.seq = forger.rng.getrandbits(64), 0
        self.ask(request(OpCode.HELLO))
        if announces:
            self.ask(request(OpCode.SET_USERS, pos=1))

    def ask(self, request, names=(b"", b""), data=b"", user=NOBODY, room=4096, flags=0, caps=0, seconds=20):
        """An operation: its result, the object that it tells of, and the number of what it has opened."""
        self.seq += 1
        names = [name and name + b"\0" for name in names]
        self.lane.tell(Operation(self.session, flags, self.seq % 4, room, user, user, caps, name=len(names[0]),
                                 name2=len(names[1]), request=request, rest=b"".join(names) + data), self.seq)
        reply = Outcome.decode(self.lane.until("Outcome", seconds=seconds)[1]).reply
        return reply.result, b"".join(map(U64.encode, reply.object)), reply.target.handle or reply.found.handle


def request(code, at=b"", to=b"", flags=0, opened=0, pos=0, size=0, options=0):
    """An encoded FileRequest."""
    return bytes(FileRequest(code, flags=flags, at=at, to=to, handle=opened, pos=pos, len=size, options=options))


def damaged(rng, old):
    """Bytes with one of them changed."""
    place = rng.randrange(len(old))
    return old[:place] + bytes([old[place] ^ 1 << rng.randrange(8)]) + old[place + 1:]


def rights(forger, client):
    """What is refused by name."""
    result, root, _ = client.ask(request(OpCode.ROOT))
    for name, wanted in ((b"..", EINVAL), (b".", EINVAL), (b"etc/shadow", EINVAL), (b"/etc", EINVAL), (b"", EINVAL)):
        got = client.ask(request(OpCode.LOOKUP, root), (name, b""))[0]
        if result or got != wanted:
            forger.fault("a look-up of %r says %d" % (name, got))
    etc = client.ask(request(OpCode.LOOKUP, root), (b"etc", b""))[1]
    shadow = client.ask(request(OpCode.LOOKUP, etc), (b"shadow", b""))[1]
    for user in (0, NOBODY):
        got = client.ask(request(OpCode.OPEN, shadow), user=user, caps=(1 << 64) - 1)[0]
        if got != EACCES:
            forger.fault("user %d with all capabilities opens /etc/shadow: %d" % (user, got))
    program = root
    for name in (b"usr", b"bin", b"env"):
        program = client.ask(request(OpCode.LOOKUP, program), (name, b""))[1]
    for code, at, to in ((OpCode.LOOKUP, program, root), (OpCode.MKNOD, program, root), (OpCode.RENAME, program, root), (OpCode.RENAME, root, program)):
        got = client.ask(request(code, at, to), (b"x", b"x"))[0]
        if got != ENOTDIR:
            forger.fault("operation %d takes a program for a directory: %d" % (code, got))
    for _ in range(100):
        got = client.ask(request(OpCode.GETATTR, damaged(forger.rng, shadow)))[0]
        if got != ESTALE:
            forger.fault("a forged name is known: %d" % got)
    for opened in (1, 1 << 32, (1 << 64) - 1):
        got = client.ask(request(OpCode.READ, opened=opened, size=4096))[0]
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
        got = client.ask(request(OpCode.SET_USERS, flags=flags, pos=version), data=table)[0], client.ask(request(OpCode.ROOT))[0]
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
                ask = request(rng.randrange(max(OpCode) + 2), rng.choice(known), rng.choice(known),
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

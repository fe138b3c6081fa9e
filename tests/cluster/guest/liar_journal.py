# SPDX-License-Identifier: GPL-2.0-only
"""Journals of a guest. Home must replay a valid one, and end the process that sends an invalid one."""

import os
import struct

from images import DATA, KERNEL, PAGE, READ, WRITE
from messages import CallFlag, Deferred, DirectProgress, Journal, Mm, NewMapping, ReplyFlag
from wire import Over

NR_READ, NR_OPEN, NR_CLOSE, NR_LSEEK, NR_MPROTECT = 0, 2, 3, 8, 10
EBADF, ENOMEM = -9, -12
PRIVATE, SHARED, ANONYMOUS, LOCKED = 0x2, 0x1, 0x20, 0x2000
MAX_ENTRIES = 256
PERMITS = ReplyFlag.MAY_DEFER | ReplyFlag.MAY_DEFER_LAYOUT

PATH = b"/etc/passwd\0"
# The path as input of the first argument, and one byte of output of the second: see openmosix/pure/syscall/request.rs.
OPEN_REQUEST = struct.pack("<HBBHIQ", 1, 0, 1, 0, len(PATH), DATA) + PATH
READ_REQUEST = struct.pack("<HBBHIQ", 1, 1, 2, 0, 1, DATA)
UNUSED = 1 << 40  # an address at which the process has no mapping
SECONDS = 30      # for which a busy home node may be silent
ATTEMPTS = 100    # to get a file whose access time is up to date


class NotPrepared(Exception):
    """Home has not given the guest what a case needs."""


class Keeper:
    """A guest that may keep a journal, and for which home has pinned a file."""

    def __init__(self, guest):
        self.guest = guest
        mm = Mm.decode(dict(guest.frames)["Mm"])
        self.brk, self.vdso = mm.brk, mm.vdso
        self.file = None
        for _ in range(ATTEMPTS):
            self.fd, reply = self.call(NR_OPEN, DATA, 0, data=OPEN_REQUEST)
            self.file = reply.file[0] if reply.file else None
            self.call(NR_READ, self.fd, DATA, 1, data=READ_REQUEST)
            flags = self.call(NR_CLOSE, self.fd)[1].flags
            if self.file and self.file.pin and flags & PERMITS == PERMITS:
                return
        raise NotPrepared("descriptor %d, flags %#x, %s" % (self.fd, flags, self.file))

    def call(self, number, *args, data=b"", entries=(), flags=CallFlag.WANTS_VIEW):
        """Returns the result of a call, and its reply."""
        flags |= CallFlag.CARRIED if data else 0
        reply = self.guest.call(number, *args, data=data, flags=flags, entries=entries, seconds=SECONDS)
        if reply is None:
            raise NotPrepared("no reply to call %d" % number)
        return reply.result, reply

    def position(self, entries=(), alone=False):
        """Sends ENTRIES, in a Journal frame if ALONE, and returns the position of the descriptor."""
        if alone:
            self.guest.lane.tell(Journal(entries))
        return self.call(NR_LSEEK, self.fd, 0, os.SEEK_CUR, entries=() if alone else entries)[0]

    def lose_permit(self):
        """Makes a call whose reply gives no permit. Returns no entries."""
        self.call(NR_LSEEK, self.fd, 0, os.SEEK_CUR, flags=0)
        return []

    def open(self, flags=os.O_RDONLY, fd=None, lease_xor=0, pin_xor=0):
        """Returns an entry that opens the pinned file."""
        return Deferred.Open(fd=self.fd if fd is None else fd, flags=flags,
                             lease=self.file.leases[0] ^ lease_xor, pin=self.file.pin ^ pin_xor)

    def map(self, addr=UNUSED, prot=READ, flags=PRIVATE | ANONYMOUS):
        """Returns an entry that maps memory, or the pinned file."""
        lease = 0 if flags & ANONYMOUS else self.file.leases[0]
        return Deferred.Map(value=NewMapping(self.fd, addr, PAGE, prot, flags, lease=lease))


def valid(keeper):
    """The entries from which the invalid ones are derived have their effects."""
    def check(what, expected, got):
        if got != expected:
            keeper.guest.forger.fault("%s gives %d instead of %d" % (what, got, expected))

    for alone in (False, True):
        seeks = [Deferred.Seek(fd=keeper.fd, position=position) for position in range(1, MAX_ENTRIES)]
        check("a full journal", MAX_ENTRIES - 1, keeper.position([keeper.open()] + seeks, alone))
        maps = [keeper.map(), keeper.map(UNUSED + PAGE, flags=PRIVATE),
                Deferred.Protect(addr=UNUSED, len=PAGE, prot=READ | WRITE), Deferred.Brk(end=keeper.brk + PAGE)]
        check("a closed descriptor", EBADF, keeper.position(maps + [Deferred.Close(fd=keeper.fd)], alone))
        check("mapped memory", 0, keeper.call(NR_MPROTECT, UNUSED, 2 * PAGE, READ)[0])
        keeper.position([Deferred.Unmap(addr=UNUSED, len=2 * PAGE)], alone)
        check("unmapped memory", ENOMEM, keeper.call(NR_MPROTECT, UNUSED, PAGE, READ)[0])


INVALID = {
    "an unknown kind": lambda it: [Deferred.Close(number=max(Deferred.variants) + 1)],
    "direct access to a file of the home node": lambda it: [Deferred.Direct(value=DirectProgress(it.fd, 1))],
    "a write in doubt to such a file": lambda it: [Deferred.DirectInDoubt(value=DirectProgress(it.fd, 1))],
    "a field that is not zero": lambda it: [Deferred.Close(fd=it.fd, padding=1)],
    "too many entries": lambda it: [Deferred.Mask()] * (MAX_ENTRIES + 1),
    "an open with a wrong pin": lambda it: [it.open(pin_xor=1)],
    "an open with a wrong lease": lambda it: [it.open(lease_xor=1 << 62)],
    "an open for writing": lambda it: [it.open(os.O_RDWR)],
    "an open that truncates": lambda it: [it.open(os.O_TRUNC)],
    "an open with a wrong descriptor": lambda it: [it.open(fd=it.fd + 1)],
    "an open without a permit": lambda it: it.lose_permit() + [it.open()],
    "a mapping without a permit": lambda it: it.lose_permit() + [it.map()],
    "a mapping over the vDSO": lambda it: [it.map(it.vdso)],
    "a mapping at address zero": lambda it: [it.map(0)],
    "a mapping in the kernel": lambda it: [it.map(KERNEL)],
    "a locked mapping": lambda it: [it.map(flags=PRIVATE | ANONYMOUS | LOCKED)],
    "a mapping of a closed file": lambda it: [it.map(flags=PRIVATE)],
    "a writable shared mapping": lambda it: [it.open(), it.map(prot=READ | WRITE, flags=SHARED)],
    "an unmapping of the vDSO": lambda it: [Deferred.Unmap(addr=it.vdso, len=PAGE)],
    "a writable vDSO": lambda it: [Deferred.Protect(addr=it.vdso, len=PAGE, prot=READ | WRITE)],
    "a heap without a permit": lambda it: it.lose_permit() + [Deferred.Brk(end=it.brk + PAGE)],
}


def invalid(name, alone):
    """Returns a case that sends the journal NAME."""
    def case(keeper):
        entries = INVALID[name](keeper)
        try:
            keeper.position(entries, alone)
            keeper.guest.forger.fault("home replays %s" % name)
        except Over:
            keeper.guest.forger.note("ended")
    return case


def run(forger, name, case):
    """Runs a case with a new process."""
    def lie(guest, _payload, _seq):
        try:
            case(Keeper(guest))
            forger.note("cases")
        except (NotPrepared, Over) as error:
            forger.fault("%s: %r" % (name, error))
    forger.next(("Resume", name, lie)).close()


def storm(forger):
    """Runs every case. The invalid journals alternate between a Call and a Journal frame."""
    run(forger, "a valid journal", valid)
    for index, name in enumerate(INVALID, forger.rng.randrange(2)):
        run(forger, name, invalid(name, index % 2 == 1))

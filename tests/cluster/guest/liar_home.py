# SPDX-License-Identifier: GPL-2.0-only
"""Lies of a home: to the node where its guest is."""

import os
import struct
import time

import images
import messages as m
from images import CODE, DATA, HOLE, KERNEL, MAPPED, ODD, PAGE, SHARE, STACK_END, TOP
from wire import PAGES, PROCESS, Over, dial

NODE = 2
NR_READ, NR_MMAP, NR_MPROTECT, NR_MUNMAP, NR_BRK, NR_SIGACTION, NR_SIGMASK = 0, 9, 10, 11, 12, 13, 14
NR_MREMAP, NR_NANOSLEEP, NR_GETPID, NR_CHDIR = 25, 35, 39, 80
NR_OPEN, NR_CLOSE, NR_STAT, NR_FSTAT, NR_LSEEK, NR_PREAD, NR_ACCESS, NR_GETDENTS = 2, 3, 4, 5, 8, 17, 21, 217
ENOENT, EIO, ENOSYS = -2, -5, -38
ANSWERED, NOTICES_LOST = m.ReplyFlag.ANSWERED, m.ReplyFlag.NOTICES_LOST
MAX_NOTICES, MAX_STEPS = 512, 64
UNLIMITED = (1 << 64) - 1

# Something of everything that home answers; what is mapped of a file is read in between.
BUSY = b"".join((
    images.call(NR_GETPID), images.call(NR_READ, 0, DATA, 64), images.call(NR_BRK, DATA + 32 * PAGE),
    images.call(NR_MMAP, 0, 2 * PAGE, 3, 0x22, (1 << 64) - 1, 0), images.call(NR_MUNMAP, DATA + 8 * PAGE, PAGE),
    images.call(NR_MREMAP, DATA + 4 * PAGE, PAGE, 2 * PAGE, 1), images.call(NR_MPROTECT, DATA, PAGE, 3),
    images.call(NR_SIGACTION, 10, DATA, DATA + 64, 8), images.call(NR_SIGMASK, 0, DATA, DATA + 8, 8),
    images.call(NR_CHDIR, DATA), images.call(NR_MMAP, 0, PAGE, 1, 2, 0, 0),
    b"\x48\xb8" + struct.pack("<Q", MAPPED) + b"\x8a\x00"))  # mov rax, MAPPED; mov al, [rax]
# Asks home all the time, and goes on whatever it says.
TALKS = images.call(NR_CHDIR, DATA)
# Writes the path "/a" to DATA.
STORES_PATH = b"\x48\xb8" + struct.pack("<Q", DATA) + b"\xc7\x00/a\0\0"  # mov rax, DATA; mov [rax], "/a"
# Repeats lookups that the node may cache.
LOOKS_UP = b"".join((
    STORES_PATH, images.call(NR_STAT, DATA, DATA + 64), images.call(NR_ACCESS, DATA, 0),
    images.call(NR_STAT, DATA, DATA + 64), images.call(NR_CHDIR, DATA)))
# Never in the kernel by itself.
IDLE = b"\x90" * 64
# Seconds for which a guest may be silent because its node is busy.
SLOW = 30


def open_file(size, **fields):
    """Returns a Handover whose struct stat has the given st_size."""
    return m.Handover(stat=struct.pack("<48xQ", size), **fields)


class Refused(Exception):
    """The node does not take the process."""


class Guest:
    """A process of ours that a node has taken. Closed with the `with` statement."""

    def __init__(self, forger, model, frames, epoch=None, seconds=SLOW):
        self.forger, self.rng, self.address = forger, forger.rng, forger.others[NODE]
        epoch = forger.rng.randrange(1 << 32) if epoch is None else epoch
        self.lane, self.pages = dial(self.address, forger.me, PROCESS, epoch), None
        try:
            self.lane.tell(model.prepare._replace(home=forger.me, epoch=epoch, resident=0, token=os.urandom(16)), 1)
            kind, reply, _ = self.lane.until("Ready", "Refused")
            if kind == "Refused":
                raise Refused("refused: %r" % reply)
            self.token = m.Ready.decode(reply).token
            for kind, payload in frames:
                self.lane.send(kind, payload)
            if self.lane.until("Installed", "Abort", seconds=seconds)[0] == "Abort":
                raise Refused("abort")
        except Over as over:
            self.close()
            raise Refused(str(over)) from None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def join(self, token=None, purpose=PAGES, seconds=5):
        """Another page lane; whether it was taken."""
        lane = dial(self.address, self.forger.me, purpose, self.lane.epoch)
        try:
            lane.tell(m.Join(token or self.token))
            lane.until("Done", seconds=seconds)
            return lane
        except Over:
            lane.close()
            return None

    def begin(self):
        """Give it away, and let it run."""
        self.pages = self.join(seconds=SLOW)
        if not self.pages:
            raise Refused("the page lane is not taken")
        self.lane.send("Commit")
        self.lane.until("Committed")
        self.lane.send("Resume")
        return self

    def reply(self, seq, result=ENOSYS, flags=0, data=b"", **fields):
        """Answer its call."""
        limits = m.ResourceLimits(8 << 20, UNLIMITED, UNLIMITED)
        self.lane.tell(m.Reply(result, flags=flags, limits=limits, data=data, **fields), seq)

    def live(self, seconds, answer=None, silence=None):
        """Answer it for a while; how many calls it made. It may be silent for as many seconds, or for `silence`."""
        count, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            kind, payload, seq = self.lane.hear(silence or seconds)
            if kind == "Call":
                count += 1
                if answer:
                    answer(payload, seq)
                else:
                    self.reply(seq)
            elif kind == "FetchFile":
                self.lane.tell(m.NoPage(*m.FetchFile.decode(payload)[:2], m.NoPageCause.FAULT), seq)
            elif kind == "Paused":
                self.lane.send("Resume")
            elif kind == "Quiesced":
                return count
        return count

    def close(self):
        """Hang up."""
        for lane in (self.lane, self.pages):
            if lane:
                lane.close()


def begin(forger, model, code=BUSY):
    """A good one, which lives."""
    return Guest(forger, model, images.own(model.frames, code)).begin()


def sound(forger, model):
    """After all that, the node takes a good image, and its program runs."""
    with begin(forger, model) as guest:
        if not guest.live(1, silence=SLOW):
            forger.fault("a good image does not run")


def attempt(forger, model, frames):
    """One image; it lives for a moment if it is taken."""
    try:
        # An incomplete image gets no answer.
        with Guest(forger, model, frames, seconds=3) as guest:
            forger.note("taken")
            guest.begin().live(0.15)
    except Refused:
        forger.note("refused")
    except Over:
        forger.note("ended")


def lying_images(forger, model, rounds):
    """Images that are well-formed and lie."""
    sound(forger, model)
    lies = list(images.forged(images.own(model.frames, BUSY)))
    for name, frames in forger.rng.sample(lies, len(lies))[:rounds]:
        begun = time.monotonic()
        attempt(forger, model, frames)
        if time.monotonic() - begun > 1:
            forger.tell("%s took %.1f s" % (name, time.monotonic() - begun))
    sound(forger, model)


def damaged_images(forger, model, rounds):
    """Images with damage, of the recorded program and of our own."""
    sound(forger, model)
    for _ in range(rounds):
        base = forger.rng.choice((model.frames, images.own(model.frames, BUSY), images.own(model.frames, IDLE)))
        attempt(forger, model, images.mutated(base, forger.rng))
    sound(forger, model)


RESULTS = list(range(-520, -508)) + [-1, -4, -14, -4095, -4096, 0, 1, 64, 1 << 20, -1 << 63, (1 << 63) - 1] + \
    [value if value < 1 << 63 else value - (1 << 64) for value in ODD]


def nonsense_for_cache(guest, payload, seq):
    """Sends a well-formed reply with arbitrary views, notices and steps, which may form cycles."""
    rng = guest.rng

    def word():
        return rng.choice((0, 1, 1, 1, 2, 3, 1 << 63, UNLIMITED))

    notices = [word() for _ in range(rng.choice((0, 0, 0, 1, MAX_NOTICES)))]
    steps = [(word(), word()) for _ in range(rng.choice((0, 1, 1, 2, 3, MAX_STEPS)))]
    scope = m.LookupScope(word(), word(), rng.choice((0, 0, 0, word())))
    cache = {"scope": scope, "latest_notice": word(), "notices": notices, "steps": steps}
    flags = ANSWERED | rng.choice((0,) * 7 + (NOTICES_LOST,))
    # stat() has one output buffer, of which a failed call returns no bytes.
    is_stat = m.Call.decode(payload).nr == NR_STAT
    data = struct.pack("<HI", 1, 0) if is_stat else bytes(2)
    guest.reply(seq, ENOENT, flags, data, **cache)


def cache_replies(forger, model):
    """A guest survives nonsense for the name cache, but a list that is too long ends it."""
    for cache in ({"notices": [1] * (MAX_NOTICES + 1)}, {"steps": [(1, 1)] * (MAX_STEPS + 1)},
                  {"file": [m.Handover()] * 2}):
        with begin(forger, model, LOOKS_UP) as guest:
            try:
                for _ in range(200):
                    nonsense_for_cache(guest, *guest.lane.until("Call", seconds=SLOW)[1:])
                guest.reply(guest.lane.until("Call", seconds=SLOW)[2], **cache)
            except Over:
                forger.fault("a well-formed reply ends a guest")
                continue
            try:
                guest.lane.until("Call", seconds=SLOW)
                forger.fault("a node accepts a list that is too long")
            except Over:
                forger.note("ended")


def uses_file():
    """Returns code that opens a file, and makes every call that a local descriptor can answer."""
    def on_file(number, *args, move=b"\x48\x89\xdf"):  # mov rdi, rbx
        return images.call(number, *args)[:-2] + move + b"\x0f\x05"

    buffer = DATA + PAGE
    return b"".join((
        STORES_PATH, images.call(NR_OPEN, DATA, 0), b"\x48\x89\xc3",  # mov rbx, rax
        on_file(NR_FSTAT, 0, buffer),
        on_file(NR_MMAP, 1 << 40, PAGE, 1, 0x12, 0, 0, move=b"\x49\x89\xd8"),  # mov r8, rbx
        on_file(NR_LSEEK, 0, 1, os.SEEK_CUR), on_file(NR_READ, 0, buffer, 64), on_file(NR_READ, 0, buffer, 8 * PAGE),
        on_file(NR_PREAD, 0, buffer, 64, (1 << 62) - 1), on_file(NR_GETDENTS, 0, buffer, PAGE),
        on_file(NR_LSEEK, 0, UNLIMITED, os.SEEK_END), on_file(NR_READ, 0, buffer, 64),
        on_file(NR_LSEEK, 0, 7, os.SEEK_SET), images.call(NR_CHDIR, DATA), on_file(NR_FSTAT, 0, buffer), on_file(NR_CLOSE, 0)))


def nonsense_file(guest, payload, seq):
    """Sends a well-formed reply that hands over an impossible file, with arbitrary free descriptors."""
    rng, number = guest.rng, m.Call.decode(payload).nr
    sizes = ODD + (64, (1 << 62) - 1, 1 << 62, (1 << 63) - 1)
    lease = rng.choice((1, 2, UNLIMITED))
    file = open_file(flags=rng.choice((0, 0, 1, 6, UNLIMITED)), leases=(lease, lease), file=rng.choice(ODD),
                     pin=rng.choice((1, UNLIMITED)), position=rng.choice(sizes), size=rng.choice(sizes))
    free = rng.choice((0, 1, 3, 1 << 63, 3 << 62, UNLIMITED, rng.getrandbits(64)))
    cache = {"scope": m.LookupScope(view=1, cwd=2), "notices": [lease] * (rng.randrange(8) == 0),
             "steps": [(1, lease)], "free_descriptors": free, "file": [file]}
    permits = m.ReplyFlag.MAY_DEFER | m.ReplyFlag.MAY_DEFER_LAYOUT
    if number == NR_OPEN:
        guest.reply(seq, rng.choice((0, 3, 63, 64, (1 << 32) - 1)), ANSWERED | permits, bytes(2), **cache)
    elif number in (NR_PREAD, NR_READ, NR_GETDENTS):
        data = bytes(rng.choice((0, 1, 64)))
        guest.reply(seq, len(data), ANSWERED | permits, struct.pack("<HI", 1, len(data)) + data, **cache)
    else:
        guest.reply(seq, EIO if number == NR_MMAP else 0, permits, **cache)


def descriptors(forger, model, rounds):
    """A guest survives impossible open files, and does use them on its own node."""
    unseen, calls = {"Open", "Map", "Seek", "Close", "Reads"}, 0
    try:
        with begin(forger, model, uses_file()) as guest:
            # Start a new log of notices, as a rebooted home does. The node would otherwise compare
            # these replies with the log of the real node, and cache none of them.
            guest.reply(guest.lane.until("Call", seconds=SLOW)[2], flags=NOTICES_LOST)
            while calls < 200 * rounds or unseen and calls < 2000 * rounds:
                kind, payload, seq = guest.lane.until("Call", "Journal", seconds=SLOW)
                entries = m.Call.decode(payload).journal if kind == "Call" else m.Journal.decode(payload).entries
                unseen.difference_update(type(entry).__name__ for entry in entries)
                forger.note(kind)
                if kind == "Call":
                    calls += 1
                    nonsense_file(guest, payload, seq)
    except Over as over:
        forger.fault("a well-formed open file ends a guest at call %d: %s" % (calls, over))
    if unseen:
        forger.fault("no journal has entries of the kinds %s" % sorted(unseen))
    sound(forger, model)


def replies(forger, model, rounds):
    """Answers to calls that are none."""
    cache_replies(forger, model)
    rng = forger.rng

    def answer(guest, payload, seq):
        number = m.Call.decode(payload).nr
        ways = (
            lambda: guest.reply(seq, rng.choice(RESULTS), **rng.choice((
                {}, {}, {"flags": m.ReplyFlag.RECALL}, *({"created": kind} for kind in range(1, 6))))),
            lambda: guest.reply(seq, rng.choice(RESULTS), **rng.choice((
                {"flags": ANSWERED}, {"flags": ANSWERED | m.ReplyFlag.RECALL}, {"created": 1 << 24},
                {"flags": -1, "created": -1, "before_file_ref": -1})), data=rng.randbytes(rng.choice((0, 2, 6, 70, PAGE)))),
            lambda: guest.reply(seq, 64, 2, struct.pack("<HI", 1, rng.choice((64, 65, 0xffffffff))) + bytes(64)),
            lambda: guest.reply(seq, 0, blocked=(1 << 64) - 1),
            lambda: guest.lane.send("Reply", bytes(rng.randrange(32)), seq),
            lambda: guest.lane.send(*images.pages(DATA, bytes(PAGE)), seq),
            lambda: guest.lane.send("NoPage", b"\xff" * 16, seq),
            lambda: guest.lane.send(rng.randrange(1 << 16), bytes(8), seq))
        # Mostly what keeps it alive.
        forger.note("reply" if number else "read")
        rng.choice(ways[:1] * 12 + ways)()

    def fetched(guest, payload, seq):
        addr = m.FetchFile.decode(payload).addr
        rng.choice((
            lambda: guest.lane.send(*images.pages(addr, bytes(64 * PAGE)), seq),
            lambda: guest.lane.send(*images.pages(TOP - PAGE, bytes(PAGE)), seq),
            lambda: guest.lane.send("NoPage", b"\xff" * 16, seq),
            lambda: guest.reply(seq)))()

    for _ in range(rounds):
        try:
            with begin(forger, model) as guest:
                for _ in range(200):
                    kind, payload, seq = guest.lane.hear(2)
                    if kind == "Call":
                        answer(guest, payload, seq)
                    elif kind == "FetchFile":
                        fetched(guest, payload, seq)
                    elif kind == "Paused":
                        guest.lane.send(rng.choice(("Resume", "Recall")), bytes(8))
                    elif kind == "ImageEnd":
                        guest.lane.send(rng.choice(("Commit", "Abort", "Abort", "Reply")), bytes(2))
        except (Over, Refused):
            forger.note("ended")
    sound(forger, model)


def signal(number, handler=CODE, flags=0x04000000, blocked=0, saved=0, has_saved=0, code=0):
    """A signal for the guest."""
    return bytes(m.Signal(images.siginfo(number, code), m.ActionRecord(handler, flags, CODE, -1), blocked, saved, has_saved))


def notes(forger, model, rounds):
    """What home says unasked."""
    rng = forger.rng
    everything = (1 << 64) - 1

    def send_signal(guest):
        guest.lane.send("Signal", signal(
            rng.choice((0, -1, 9, 10, 11, 17, 18, 19, 20, 32, 63, 64, 65, 1 << 30)), rng.choice((0, 1, CODE, KERNEL, HOLE)),
            rng.choice((0, 0x04000000, everything)), rng.choice((0, everything)), everything, rng.choice((0, 1)),
            rng.choice((0, -2, -6, 128, 0x7fffffff))))

    ways = (
        send_signal, send_signal, send_signal,
        lambda guest: guest.lane.tell(m.Stale(*(rng.choice(ODD) for _ in range(3)))),
        lambda guest: guest.lane.send("Pause"),
        lambda guest: guest.lane.tell(m.Recall(rng.choice(ODD))),
        lambda guest: guest.lane.send("Resume"),
        lambda guest: guest.lane.send("Kill"),
        lambda guest: guest.lane.send(rng.choice(("Commit", "Abort", "Call", "Prepare", "ImageStart"))))
    for _ in range(rounds):
        try:
            with begin(forger, model, rng.choice((BUSY, IDLE))) as guest:
                for _ in range(rng.randrange(1, 12)):
                    rng.choice(ways)(guest)
                guest.live(0.2)
                forger.note("lived")
        except (Over, Refused):
            forger.note("ended")
    sound(forger, model)


def survivors(forger, model, _rounds):
    """A guest that should not be able to outlive its link."""
    everything = (1 << 64) - 1
    ignored = m.ActionRecord(handler=1)
    handled = m.ActionRecord(CODE, everything, CODE, everything)
    image = images.own(model.frames, IDLE)
    for action in (ignored, handled):
        unkillable = images.with_fields(image, "Signals", blocked=everything, actions=[action] * 64)
        with Guest(forger, model, unkillable).begin() as guest:
            guest.lane.send("Pause")
            guest.lane.until("Paused")
    for number in (9, 19, 20):
        for has_saved in (0, 1):
            with begin(forger, model, IDLE) as guest:
                for handler in (0, CODE):
                    guest.lane.send("Signal", signal(number, handler, everything, everything, everything, has_saved))
                guest.lane.ended(0.5)
    forger.note("survivors")


def flood(forger, model, _rounds):
    """Notes without an end, while the guest waits for an answer, and while it does not."""
    for code in (BUSY, IDLE):
        with begin(forger, model, code) as guest:
            if code == BUSY:
                guest.lane.until("Call")
            frame = signal(10)
            try:
                for _ in range(60000):
                    guest.lane.send("Signal", frame)
                guest.forger.fault("a node takes any number of signals")
            except Over:
                forger.note("ended")
        with begin(forger, model, code) as guest:
            try:
                for _ in range(60000):
                    guest.lane.send("Stale", bytes(24), epoch=guest.lane.epoch ^ 1)
            except Over:
                forger.note("ended")


def lanes(forger, model, rounds):
    """Page lanes: whose they are, and what is asked on them."""
    rng = forger.rng
    with begin(forger, model, IDLE) as guest:
        for token in (bytes(16), rng.randbytes(16), guest.token):
            if guest.join(token):
                forger.fault("a page lane is taken that says %s" % token.hex())
        # It ends with its guest, even if home does not hang up.
        guest.lane.send("Kill")
        if not guest.pages.ended(SLOW):
            forger.fault("a page lane outlives its guest")
    ranges = [(addr, count) for addr in ODD + (MAPPED, SHARE, STACK_END - PAGE, STACK_END - 17 * PAGE)
              for count in (0, 1, 2, 63, 64, 65, 0xffffffff)]
    for _ in range(rounds):
        try:
            with begin(forger, model, rng.choice((IDLE, BUSY))) as guest:
                for addr, count in rng.sample(ranges, len(ranges)):
                    way, page = rng.randrange(8), addr & -PAGE
                    if way < 2:
                        guest.pages.tell(m.Fetch(addr, rng.choice((count, (1 << 64) - 1))), 1)
                    elif way == 2:
                        change = bytes(m.ChangeHead(addr, count)) + bytes(min(count, PAGE))
                        guest.pages.tell(m.Poke(m.PokeKind.STORES, change), 1)
                    elif way == 3:
                        size = rng.choice((1, 100, PAGE, PAGE, 2 * PAGE))
                        change = bytes(m.ChangeHead(page, size)) + rng.randbytes(size)
                        guest.pages.tell(m.Poke(rng.choice((m.PokeKind.STORES, m.PokeKind.ORIGINALS)), change), 1)
                    elif way < 6:
                        size = rng.choice((0, 1, count, PAGE, (1 << 64) - 1))
                        guest.pages.tell(m.Peek(addr, size), 1)
                    elif way == 6:
                        guest.pages.tell(m.UsageRequest(rng.choice((0, 19, 20, -20, 1 << 30, -(1 << 31))), rng.choice((0, 1, 77))), 1)
                    elif rng.randrange(20) == 0:
                        guest.pages.send(rng.randrange(1 << 16), bytes(8), 1)
                    else:
                        continue
                    kind, payload, _ = guest.pages.hear(5)
                    forger.note(kind)
                    if kind in ("Bytes", "Pages") and addr >= HOLE:
                        forger.fault("%d bytes came from %#x" % (len(payload), addr))
        except (Over, Refused):
            forger.note("ended")
    sound(forger, model)


def phases(forger, model, rounds):
    """The transaction in another order, and at other times."""
    good = images.own(model.frames, IDLE)
    for _ in range(rounds):
        try:
            with Guest(forger, model, good) as guest:
                forger.rng.choice((
                    lambda: guest.lane.send("Resume"),
                    lambda: guest.lane.send("Commit", epoch=guest.lane.epoch + 1 & 0xffffffff),
                    lambda: guest.lane.send("Abort", bytes(2)),
                    lambda: [guest.lane.send("Commit") for _ in range(3)],
                    lambda: guest.lane.send("Call", bytes(120)),
                    lambda: (guest.join(), guest.lane.send("Commit"), guest.lane.close()),
                    lambda: (guest.join(), guest.lane.send("Kill")),
                    lambda: guest.join(purpose=PROCESS)))()
                guest.lane.ended(0.1)
        except (Over, Refused, OSError):
            forger.note("ended")
        with_commit = images.with_parts(good, ("Commit", b""))
        attempt(forger, model, forger.rng.choice(([("Commit", b"")], with_commit, good[:3], [])) if
                forger.rng.randrange(4) else good)
    sound(forger, model)


def gossip(forger, model, rounds):
    """The other nodes are suspect, gone, or have left, and nobody can have later news of them."""
    rng = forger.rng
    numbers = (0, 1, forger.life, 0x7fffffff, 0x80000000, 0xfffffffe, 0xffffffff)
    with begin(forger, model, TALKS) as guest:
        for _ in range(rounds):
            for lane in list(forger.links.values()):
                vectors = [forger.vector(node, address, rng.choice((0, 1, 2, 2, 3, 3)), rng.choice(numbers), rng.choice(numbers))
                           for node, address in forger.others.items()]
                lane.tell(m.Gossip(vectors=vectors))
            forger.note("lies")
            if not guest.live(1, silence=SLOW):
                forger.fault("a guest has ended by gossip")
    sound(forger, model)


STORMS = {"gossip": gossip, "images": lying_images, "damage": damaged_images, "replies": replies, "notes": notes,
          "survivors": survivors, "flood": flood, "lanes": lanes, "phases": phases, "descriptors": descriptors}

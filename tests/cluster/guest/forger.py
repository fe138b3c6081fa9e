# SPDX-License-Identifier: GPL-2.0-only
"""A node that holds the key and lies: argv are its id, a storm, a seed, rounds, and ID=ADDRESS of the others.

It takes the place of a node whose kernel part is off. The first process that is sent to it is
recorded, and honestly kept. Prints "ready", "next" when another process may be sent (as a target
it has one more lie then), and "done" with what it has seen. Exit status 1: a node did not do what
it has to.
"""

import os
import queue
import random
import socket
import sys
import threading
import time

import liar_files
import liar_guest
import liar_home
import liar_journal
import liar_seccomp
import messages as m
from wire import CONTROL, PAGE, PAGES, PORT, PROCESS, Over, answer, dial

CONF, UP = 1, 2     # bits of a node's status


def clock():
    """Returns the clocks of this node."""
    return m.Clock(time.monotonic_ns(), time.clock_gettime_ns(time.CLOCK_BOOTTIME), time.time_ns())


class Arrival:
    """A process that a node sends: honest in all where LIE, (the frame it answers, how), is not."""

    def __init__(self, forger, lane, lie):
        self.forger, self.lane, self.stage, self.lie = forger, lane, lie[0], lie[2]
        self.rng = forger.rng
        self.prepare, self.frames, self.memory, self.areas = None, [], {}, []
        self.token, self.seq = None, 0
        self.pages, self.page_answer = None, self.serve_page

    def run(self):
        """Until the process is here and lives; then the lie, if it is about that."""
        try:
            while True:
                kind, payload, seq = self.lane.hear()
                if kind != self.stage:
                    self.honest(kind, payload, seq)
                elif not self.lie(self, payload, seq):
                    return
        except Over:
            pass

    def honest(self, kind, payload, seq):
        """What a target says."""
        if kind == "ClockRequest":
            self.lane.tell(clock(), seq)
        elif kind == "Prepare":
            self.prepare = m.Prepare.decode(payload)
            self.token = self.prepare.token
            self.forger.waiting[self.token] = self
            self.lane.tell(m.Ready(self.token, self.prepare.isa, clock()), seq)
        elif kind == "Commit":
            self.lane.send("Committed")
        elif kind == "Pause":
            self.lane.tell(m.Paused())
        elif kind.startswith("Image") or kind in ("Task", "Mm", "Vmas", "Pages", "Zeros", "Cpu", "Signals"):
            self.frames.append((kind, payload))
            if kind == "Vmas":
                self.areas += m.Vmas.decode(payload).areas
            elif kind == "Pages":
                head, data = m.Pages.decode(payload)
                for at in range(0, len(data), PAGE):
                    self.memory[head.addr + at] = data[at:at + PAGE]
            elif kind == "ImageEnd":
                self.lane.tell(m.Installed(len(self.memory)))

    def serve_pages(self, lane, seq):
        """The page lane, which has said whose it is."""
        self.pages = lane
        lane.tell(m.Done(), seq)
        try:
            while True:
                self.page_answer(*lane.hear(600))
        except Over:
            pass

    def serve_page(self, kind, payload, seq):
        """What a guest's worker says."""
        if kind == "Fetch":
            addr = m.Fetch.decode(payload).addr
            page = self.memory.get(addr)
            if page:
                self.pages.tell(m.Pages(m.PagesHead(addr, 1), page), seq)
            else:
                self.pages.tell(m.NoPage(addr, 1, m.NoPageCause.EMPTY), seq)
        elif kind == "Poke":
            payload, at, count = m.Poke.decode(payload).changes, 0, 0
            while at < len(payload):
                (addr, size), at = m.ChangeHead.take(payload, at)
                page = bytearray(self.memory.get(addr & -PAGE, bytes(PAGE)))
                page[addr % PAGE:addr % PAGE + size] = payload[at:at + size]
                self.memory[addr & -PAGE] = bytes(page)
                at, count = at + size, count + size
            self.pages.tell(m.Done(count), seq)
        elif kind == "Peek":
            addr, size = m.Peek.decode(payload)
            page, start = self.memory.get(addr & -PAGE), addr % PAGE
            if page:
                self.pages.send("Bytes", page[start:start + size], seq)
            else:
                self.pages.tell(m.NoPage(addr, 1, m.NoPageCause.EMPTY), seq)
        elif kind == "UsageRequest":
            self.pages.tell(m.Usage(resident=1 << 20, peak=1 << 20), seq)

    def call(self, number, *args, data=b"", flags=0, cpu_ns=0, entries=(), direct_len=0, seconds=2):
        """A system call at home: its reply, None if none comes in time."""
        self.seq += 1
        self.lane.tell(m.Call(number, flags, args, cpu_ns=cpu_ns, direct_len=direct_len, journal=entries, data=data),
                       self.seq)
        while True:
            try:
                kind, payload, seq = self.lane.hear(seconds)
            except Over as over:
                if str(over) != "timed out":
                    raise
                return None
            if kind == "Reply" and seq == self.seq:
                return m.Reply.decode(payload)

    def area(self, kind, flags=0):
        """The first mapping of a kind."""
        return next(area for area in self.areas if area.kind == kind and area.flags & flags == flags)

    def close(self):
        """Hang up."""
        for lane in (self.lane, self.pages):
            if lane:
                lane.close()


class Forger:
    """The node."""

    def __init__(self, me, seed, others):
        self.me, self.rng, self.others = me, random.Random(seed), others
        self.lies, self.arrivals, self.waiting = [], queue.Queue(), {}
        self.life, self.version, self.platform = int(time.time()), 0, {}
        self.greeted = {node: threading.Event() for node in others}
        self.links = {}
        self.faults, self.seen, self.refused, self.model = [], {}, set(), None
        door = socket.create_server(("", PORT), backlog=64)
        self.begin(self.listen, door)
        for node, address in others.items():
            self.begin(self.link, node, address)
        for event in self.greeted.values():
            if not event.wait(60):
                raise SystemExit("a node did not take the control link")

    @staticmethod
    def begin(what, *args):
        """In a thread of its own."""
        threading.Thread(target=what, args=args, daemon=True).start()

    def link(self, node, address):
        """Live, as far as that node knows."""
        while True:
            try:
                lane = dial(address, self.me, CONTROL)
                own = lane.call.getsockname()[0]
                self.links[node] = lane
                lane.tell(self.gossip(own))
                while True:
                    kind, payload, seq = lane.hear()
                    if kind == "Ping":
                        lane.send("Pong", b"", seq)
                    elif kind == "Gossip":
                        # Processes come if kernel and processor are like theirs.
                        gossip = m.Gossip.decode(payload)
                        self.platform = {"kernel": gossip.vectors[0].kernel, "isa": gossip.vectors[0].isa}
                        if gossip.flags & m.GossipFlag.ASK:
                            lane.tell(self.gossip(own))
                    self.greeted[node].set()
            except (OSError, Over):
                time.sleep(0.2)

    def gossip(self, address):
        """What an idle node says of itself: see openmosix/pure/wire/gossip.rs."""
        self.version += 1
        return m.Gossip(vectors=[self.vector(self.me, address, m.Standing.ALIVE, self.life, self.version)])

    def vector(self, node, address, standing, life, version):
        """The vector of a node that has nothing to do."""
        mapped = bytes(10) + b"\xff\xff" + socket.inet_aton(address)
        return m.VectorRecord(node, CONF | UP, standing, cpus=1, address=mapped, life=life, version=version,
                              speed=10000, free=1 << 29, total=1 << 30, **self.platform)

    def listen(self, door):
        """Take calls."""
        while True:
            self.begin(self.called, door.accept()[0])

    def called(self, call):
        """One call."""
        try:
            purpose, lane = answer(call, self.me)
            if purpose == PAGES:
                _, payload, seq = lane.until("Join")
                self.waiting.pop(m.Join.decode(payload).token).serve_pages(lane, seq)
            elif purpose == PROCESS:
                arrival = Arrival(self, lane, self.lies.pop(0) if self.lies else ("Resume", "", keep))
                arrival.run()
                self.arrivals.put(arrival)
        except (OSError, Over, KeyError):
            call.close()

    def note(self, what):
        """Count something, for people."""
        self.seen[what] = self.seen.get(what, 0) + 1

    @staticmethod
    def tell(what):
        """What is tried now, for who reads how far it came."""
        print(what, flush=True)

    def fault(self, text):
        """A node did not do what it has to."""
        print("fault: %s" % text, flush=True)
        self.faults.append(text)

    def next(self, *lies):
        """Have another process sent, and tell it LIES; the arrival, when the lie is told."""
        self.lies = list(lies)
        while not self.arrivals.empty():
            self.arrivals.get().close()  # the last process was sent twice
        say("next %s" % (lies[0][1] if lies else "to record"))
        return self.arrivals.get(timeout=120)


def keep(_arrival, _payload, _seq):
    """Honest: the process is here."""
    return False


def say(text):
    """To the scenario."""
    print(text, flush=True)


def main():
    """One storm."""
    me, storm, seed, rounds = int(sys.argv[1]), sys.argv[2], sys.argv[3], int(sys.argv[4])
    others = dict((int(node), address) for node, address in (one.split("=") for one in sys.argv[5:]))
    forger = Forger(me, seed, others)
    say("ready")
    recorded = forger.model = forger.next()
    if storm == "files":
        liar_files.storm(forger, rounds)
    elif storm == "journal":
        liar_journal.storm(forger)
    elif storm == "seccomp":
        liar_seccomp.storm(forger)
    elif storm in liar_home.STORMS:
        liar_home.STORMS[storm](forger, recorded, rounds)
    else:
        liar_guest.storm(forger, storm, rounds)
    recorded.close()
    say("done %s" % " ".join("%s:%d" % item for item in sorted(forger.seen.items())))
    sys.stdout.flush()
    os._exit(1 if forger.faults else 0)  # threads may be listening


if __name__ == "__main__":
    main()

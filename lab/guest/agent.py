# SPDX-License-Identifier: GPL-2.0-only
"""The agent of a guest: runs what the host asks for over one virtio-serial port.

It is the only program of the guest that omlab needs, works without the
network, and does nothing unless asked.
"""

import glob
import os
import select
import selectors
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

import clock  # noqa: E402
import frame  # noqa: E402
from session import Session, stay  # noqa: E402

PORT = "org.openmosix.lab"
DRIVER = "/sys/bus/virtio/drivers/virtio_console/"


def find_port():
    """The device of the channel to the host, or None: found by name, as nobody made links in /dev."""
    for path in glob.glob("/sys/class/virtio-ports/*/name"):
        with open(path) as file:
            if file.read().strip() == PORT:
                return "/dev/" + path.split("/")[-2]
    return None


def is_hung_up(port):
    """Return whether the kernel takes the host's end of the port for closed."""
    poll = select.poll()
    poll.register(port, 0)
    return bool(poll.poll(0))


def open_port():
    """Open the channel to the host. A device that has just been bound takes a moment to announce it."""
    for _ in range(6000):
        if path := find_port():
            return os.open(path, os.O_RDWR | os.O_CLOEXEC)
        time.sleep(0.01)
    raise SystemExit("agent: no port " + PORT)


def rebind():
    """Probe the port's device anew. After a suspend, QEMU reports the port as open before the kernel listens."""
    for device in glob.glob(DRIVER + "virtio*"):
        for action in ("unbind", "bind"):
            with open(DRIVER + action, "w") as file:
                file.write(os.path.basename(device))


class Agent:
    """The port, the sessions on it, and the loop that serves both."""

    def __init__(self, port):
        self.port = port
        self.selector = selectors.DefaultSelector()
        self.sessions = {}
        self.parser = frame.Parser()

    def send(self, session, kind, body=b""):
        """Send a frame.  The host always reads, so this may block, but not for long."""
        data = memoryview(frame.pack(session, kind, body))
        while data:
            data = data[os.write(self.port, data):]

    def dispatch(self, number, kind, body):
        """One frame from the host."""
        if kind == frame.OPEN:
            Session(self, number, body)
        elif kind == frame.CLOCK:
            self.send(0, frame.CLOCK, frame.CLOCK_BODY.pack(clock.now()))
        elif kind == frame.STEP:
            clock.step(*frame.CLOCK_BODY.unpack(body))
        elif kind == frame.SLEW:
            clock.slew(*frame.CLOCK_BODY.unpack(body))
        elif number in self.sessions:  # else: it has just ended
            self.sessions[number].take(kind, body)

    def receive(self):
        """Dispatch the frames that have arrived."""
        for number, kind, body in self.parser.feed(os.read(self.port, frame.CHUNK)):
            self.dispatch(number, kind, body)

    def reconnect(self):
        """Continue after a suspend. Frames that the host has sent meanwhile are lost."""
        self.selector.unregister(self.port)
        os.close(self.port)
        rebind()
        self.port, self.parser = open_port(), frame.Parser()
        self.selector.register(self.port, selectors.EVENT_READ, self.receive)
        # The host may be waiting for this reply. The write blocks until the port is open at both ends.
        self.dispatch(0, frame.CLOCK, b"")
        print("agent: reconnected", flush=True)

    def run(self):
        """Serve for ever, from here: without the agent the node is lost."""
        self.held = stay()
        # Answer promptly on a busy node. Commands get the default priority.
        os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
        os.setpriority(os.PRIO_PROCESS, 0, -10)
        self.selector.register(self.port, selectors.EVENT_READ, self.receive)
        self.send(0, frame.HELLO)
        while True:
            ready = self.selector.select(1 if any(s.at_end_of_input() for s in self.sessions.values()) else None)
            if is_hung_up(self.port):
                self.reconnect()
                continue
            if not ready:
                for session in list(self.sessions.values()):
                    if session.at_end_of_input():
                        session.incoming.take(b"")
            for key, _ in ready:
                # An earlier event of this round may have closed this one's file.
                if self.selector.get_map().get(key.fd) is key:
                    key.data()


if __name__ == "__main__":
    Agent(open_port()).run()

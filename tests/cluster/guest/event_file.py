# SPDX-License-Identifier: GPL-2.0-only
"""Checks of /proc/hpc/events: event_file.py CHECK [COUNT]. The exit status is the verdict."""

import contextlib
import ctypes
import errno
import os
import select
import signal
import subprocess
import sys

EVENTS = "/proc/hpc/events"
CAPACITY = 4096
NAME = b"a b=\n\\\xff"


def parse(line):
    """Return the fields of a line."""
    words, _, reason = line.decode("ascii").partition(" reason=")
    kind, *fields = words.split(" ")
    return dict((field.split("=") for field in fields), type=kind, reason=reason)


def drain(fd):
    """Return the lines that a non-blocking file has now."""
    data = b""
    with contextlib.suppress(BlockingIOError):
        while True:
            data += os.read(fd, 65536)
    return data.splitlines()


def open_at_end():
    """Open the file, and skip the past."""
    fd = os.open(EVENTS, os.O_RDONLY | os.O_NONBLOCK)
    drain(fd)
    return fd


@contextlib.contextmanager
def subject(can_migrate=True):
    """Yield the id of a sleeping process of user 1000."""
    with subprocess.Popen(["sleep", "infinity"], user=1000) if can_migrate else locked() as process:
        try:
            yield process.pid
        finally:
            process.kill()


def locked():
    """Start a process with an awkward name and locked memory."""
    code = (f"import ctypes, signal; libc = ctypes.CDLL(None); libc.prctl(15, {NAME!r});"
            "assert libc.mlock(ctypes.c_void_p(id(libc)), 1) == 0; print(flush=True); signal.pause()")
    process = subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE)
    process.stdout.readline()
    return process


def request(pid, target):
    """Ask for a migration."""
    with open(f"/proc/{pid}/goto", "w", encoding="ascii") as file:
        file.write(str(target))


def migrate(fd, pid, target):
    """Ask for a migration, wait with epoll, and return its only event."""
    with select.epoll() as poller:
        poller.register(fd, select.EPOLLIN)
        request(pid, target)
        found = []
        while not found:
            assert poller.poll(120), "no event"
            found = [event for event in map(parse, drain(fd)) if event.get("pid") == str(pid)]
    assert len(found) == 1, found
    return found[0]


def count(times):
    """Every migration gives exactly one event, also between two remote nodes."""
    fd, place = open_at_end(), 0
    with subject() as pid:
        for turn in range(int(times)):
            target = (2, 0, 2, 3, 0)[turn % 5]
            event = migrate(fd, pid, target)
            expected = {"from": str(place), "to": str(target), "result": "ok", "uid": "1000", "comm": "sleep"}
            assert expected.items() <= event.items(), (turn, event)
            place = target
        with open(f"/proc/{pid}/migration", encoding="ascii") as file:
            record = dict(line.rstrip("\n").split(": ") for line in file)
        assert all(event[key] == record[key] for key in ("bytes", "freeze_us", "total_us")), (event, record)
        with open(f"/proc/{pid}/nmigs", encoding="ascii") as file:
            assert int(file.read()) == int(times)
    print(pid)


def next_migration(fd):
    """Read the next migration byte by byte. On a busy host, a node can become suspect at any time."""
    while True:
        line = os.read(fd, 1)
        while not line.endswith(b"\n"):
            assert select.select([fd], [], [], 0)[0], "the rest of a line is readable"
            line += os.read(fd, 1)
        if not line.startswith(b"node "):
            return parse(line[:-1])


def reads():
    """The file behaves like a pipe, for readers with positions of their own."""
    fd, other = open_at_end(), open_at_end()
    with subject(can_migrate=False) as pid:
        if select.select([fd], [], [], 0)[0]:
            assert {parse(line)["type"] for line in drain(fd)} == {"node"}
        event = migrate(fd, pid, 2)
        expected = {"result": "failed", "reason": "mlock", "comm": r"a\x20b\x3d\x0a\x5c\xff"}
        assert expected.items() <= event.items(), event

        libc = ctypes.CDLL(None, use_errno=True)
        assert libc.read(other, None, 100) == -1 and ctypes.get_errno() == errno.EFAULT
        assert os.read(other, 0) == b""
        with contextlib.suppress(OSError):
            raise AssertionError(f"splice() has moved {os.splice(other, os.pipe()[1], 100)} bytes")
        assert next_migration(other) == event

        os.set_blocking(other, True)
        signal.signal(signal.SIGALRM, lambda *_: request(pid, 2))
        signal.setitimer(signal.ITIMER_REAL, 0.2)
        # The signal interrupts the read, and the next one returns without filling its buffer.
        pids = []
        while not pids:
            pids = [it["pid"] for it in map(parse, os.read(other, 4096).splitlines()) if it["type"] != "node"]
        assert pids == [str(pid)], pids
    denied = subprocess.run(["cat", EVENTS], user=1000, capture_output=True, check=False)
    assert b"Permission denied" in denied.stderr


def unfinished():
    """A return by execve(), a withdrawn request and an exit during a request each give one event."""
    fd = open_at_end()

    def events(pid):
        return [(it["type"], it["from"], it["reason"]) for it in map(parse, drain(fd)) if it.get("pid") == str(pid)]
    # The kernel keeps a set-user-ID program at home.
    with subprocess.Popen(["sh", "-c", "read line; exec mount --version"], user=1000, stdin=subprocess.PIPE) as shell:
        migrate(fd, shell.pid, 2)
        shell.communicate(b"\n")
    assert events(shell.pid) == [("exec", "2", "")]

    with subprocess.Popen(["sh", "-c", "echo exec 2 >/proc/$$/goto; exec mount --version"], user=1000) as shell:
        pass
    assert events(shell.pid) == [("migration", "0", "the program has other privileges")]

    with subject() as pid:
        os.kill(pid, signal.SIGSTOP)
        os.waitid(os.P_PID, pid, os.WSTOPPED)
        request(pid, 2)
    found = []
    while not found:
        assert select.select([fd], [], [], 120)[0], "no event"
        found = events(pid)
    assert [kind for kind, _, _ in found] == ["migration"], found


def overflow():
    """A slow reader learns exactly how many events it has missed."""
    fd, slow = open_at_end(), open_at_end()
    with subject(can_migrate=False) as pid:
        first = int(migrate(fd, pid, 2)["seq"])
        for _ in range(CAPACITY + 50):
            last = int(migrate(fd, pid, 2)["seq"])
    missed, *events = map(parse, drain(slow))
    start = int(events[0]["seq"])
    assert (missed["type"], int(missed["count"])) == ("missed", start - first), (missed, start, first)
    assert [int(event["seq"]) for event in events] == list(range(start, start + CAPACITY))
    assert start + CAPACITY > last
    assert len(drain(os.open(EVENTS, os.O_RDONLY | os.O_NONBLOCK))) == CAPACITY, "a new reader has missed nothing"


{"count": count, "reads": reads, "unfinished": unfinished, "overflow": overflow}[sys.argv[1]](*sys.argv[2:])

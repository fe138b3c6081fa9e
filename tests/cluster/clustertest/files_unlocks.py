# SPDX-License-Identifier: GPL-2.0-only
"""oMFS locks while the server may still execute the write of a killed process."""

import contextlib
import os

from .failed import expect
from .fileops import CREATE, Driven, actors, exported, held_write, seen_from
from .files import DATA
from .kit import THERE
from .patience import LONG, until
from .scenario import single

FCNTL = 72
WORKERS = 2048  # the size of a work queue


@contextlib.contextmanager
def lockers(cluster):
    """Start a process on the server and one on the client. Their file is not on the disk that gets frozen.

    Descriptors 0 and 1 have the same path, and 2 reaches the file through another mount at the server.
    """
    with exported(cluster, 2), contextlib.ExitStack() as stack:
        cluster[1].shell(f"cd {DATA}; mkdir locks alias; mount --bind locks alias")
        for number in (1, 2):
            stack.callback(cluster[number].must, ["umount", "--lazy", seen_from(number, DATA + "/alias")])
        paths = [f"{DATA}/{name}/file" for name in ("locks", "locks", "alias")]
        argvs = {number: ["python3", THERE + "/locker.py", *(seen_from(number, path) for path in paths)]
                 for number in (1, 2)}
        yield [Driven(stack.enter_context(cluster[number].start(argv, tty=True))) for number, argv in argvs.items()]


@contextlib.contextmanager
def abandoned(cluster, count=1):
    """Freeze the disk under COUNT writers of the client, and kill the first. Provide a function that kills the next."""
    with actors(cluster, *[2] * count) as writers:
        fds = [writer.open(f"data{index}", CREATE | os.O_SYNC) for index, writer in enumerate(writers)]

        def write():
            for writer, fd in zip(writers, fds, strict=True):
                writer.begin("write", fd, "old")

        def kill():
            process = alive.pop(0).process
            cluster[2].must(["kill", "-9", str(process.pid)])
            process.finish()

        alive = list(writers)
        with held_write(cluster[1], write):
            kill()
            yield kill


def blocks(locker, *command):
    """Send a command, and wait until the main thread sleeps in it."""
    locker.send("main", *command)
    locker.node.until(f"/proc/{locker.process.pid}/syscall", f"^{FCNTL} ", LONG)


def expect_lock_kept(server, client):
    """The client's pending request gets byte 1, and keeps it after the unlock of byte 0 has taken effect."""
    client.returns(0)
    server("main", 0, "write", 0, 1, 1)
    server("main", 0, "try", 1, 1, 1, gives="EAGAIN")


def downgrade(cluster):
    """A downgrade through another descriptor waits for an abandoned write, and a signal interrupts it."""
    with lockers(cluster) as (server, client):
        client("main", 0, "write", 0, 0, 1)
        with abandoned(cluster):
            blocks(client, 1, "read", 0, 0, 1)
            cluster[2].must(["kill", "-USR1", str(client.process.pid)])
            client.returns("EINTR")
            blocks(client, 1, "read", 0, 0, 1)
            blocks(server, 0, "read", 0, 0, 1)
        client.returns(0)
        server.returns(0)


def later_grant(cluster):
    """A delayed unlock does not remove a lock that another thread gets after it has returned."""
    with lockers(cluster) as (server, client):
        server("main", 0, "write", 1, 1, 1)
        client("main", 0, "write", 0, 1, 1)
        client.send("thread", 0, "write", 1, 1, 1)
        cluster[1].until("/proc/locks", "->", LONG)
        with abandoned(cluster):
            client("main", 0, "unlock", 0, 0, 1)
            server("main", 0, "unlock", 0, 0, 1)
            until(lambda: "the thread still waits", lambda: "->" not in cluster[1].read("/proc/locks"))
        expect_lock_kept(server, client)


def alias(cluster):
    """A delayed unlock does not remove a later lock that is taken through another inode of the file."""
    with lockers(cluster) as (server, client):
        client("main", 0, "write", 0, 2, 1)
        with abandoned(cluster):
            client("main", 0, "unlock", 0, 0, 1)
            blocks(client, 2, "write", 1, 1, 1)
        expect_lock_kept(server, client)


def many(cluster):
    """More delayed unlocks than a work queue has workers all take effect."""
    with lockers(cluster) as (server, client):
        client("main", 0, "write", 0, 0, 1)
        with abandoned(cluster, 2) as kill:
            client("main", 0, "unlock", 0, 1, WORKERS + 100)
            client("main", 0, "unlock", 0, 0, 1)
            kill()
            expect("another locker", "EAGAIN", server.attempt("main", 0, "try", 0, 1, 1), 1)
        server("main", 0, "write", 0, 0, 1)


def register():
    """Register the scenarios."""
    for name, run in (("downgrade", downgrade), ("later-grant", later_grant), ("alias", alias), ("many", many)):
        single("files/unlock/" + name, run, cpus=2, slow=run is many, debug=run is later_grant)

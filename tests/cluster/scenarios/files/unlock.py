# SPDX-License-Identifier: GPL-2.0-only
"""oMFS locks while the server may still execute the write of a killed process."""

from clustertest.failed import expect
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures.file_locks import abandoned, blocks, lockers

WORKERS = 2048  # the size of a work queue


@scenario("files/unlock/downgrade", cpus=2)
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


def expect_lock_kept(server, client):
    """The client's pending request gets byte 1, and keeps it after the unlock of byte 0 has taken effect."""
    client.returns(0)
    server("main", 0, "write", 0, 1, 1)
    server("main", 0, "try", 1, 1, 1, gives="EAGAIN")


@scenario("files/unlock/later-grant", cpus=2, debug=True)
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


@scenario("files/unlock/alias", cpus=2, slow=True)
def alias(cluster):
    """A delayed unlock does not remove a later lock that is taken through another inode of the file."""
    with lockers(cluster) as (server, client):
        client("main", 0, "write", 0, 2, 1)
        with abandoned(cluster):
            client("main", 0, "unlock", 0, 0, 1)
            blocks(client, 2, "write", 1, 1, 1)
        expect_lock_kept(server, client)


@scenario("files/unlock/many", cpus=2, slow=True)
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

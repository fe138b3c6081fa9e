# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: programs on several nodes that share data under locks, while one node fails."""

import contextlib
import mmap
import os
import time

from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.patience import until
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.fileops import DISK, actors, disconnected, seen_from
from fixtures.hard_mounts import crashed, hard, logged, short_sessions, uncommitted
from fixtures.outages import LOST

REVOCATION = 12  # seconds


class Connection(fileops.Driven):
    """An sqlite3 shell."""

    def rows(self, expected, after=""):
        """Run the statements AFTER, and check the table."""
        self.send(after, "select '=rows ' || coalesce(group_concat(x), 'none') from t;")
        self.returns("rows " + expected, LOST)

    def insert(self, value):
        """Commit a row, and start no further transaction."""
        self.send(f"insert into t values({value}); select '=' || changes();")
        self.returns(1, LOST)

    def kill(self):
        self.node.must(["kill", "-9", str(self.process.pid)])
        self.process.finish()


def connect(cluster, number, options=""):
    argv = ["sqlite3", "-batch", "-bail", f"file:{seen_from(number, DISK)}/db?{options}"]
    return Connection(cluster[number].start(argv, tty=True))


@contextlib.contextmanager
def connections(cluster, *numbers):
    """Open a new database in WAL mode on each listed node."""
    cluster[1].shell(f"cd {DISK}; rm -f db*; sqlite3 db 'pragma journal_mode = wal; create table t(x)'; sync")
    with contextlib.ExitStack() as stack:
        opened = []
        for number in numbers:
            opened.append(connect(cluster, number))
            stack.enter_context(opened[-1].process)
            opened[-1].rows("none", "pragma synchronous = normal;")
        yield opened


@scenario("files/hard/cut-committer", nodes=3, cpus=2, long=True)
def cut_committer(cluster):
    """A transaction stays although its node is cut off while another node continues"""
    with hard(cluster, 2, 3):
        with connections(cluster, 2, 3) as (other, committer):
            committer.insert(1)
            with disconnected(cluster, 3):
                other.insert(2)
            for connection in (other, committer):
                connection.rows("1,2")
        # The only user of a database caches its log too.
        with connections(cluster, 3) as (committer,):
            committer.insert(1)
            with disconnected(cluster, 3):
                cluster[1].must(["sqlite3", DISK + "/db", "insert into t values(2)"], LOST)
            committer.rows("1,2")


@scenario("files/hard/crashed-index", nodes=3, cpus=2, long=True, debug=True)
def crashed_index(cluster):
    """The connections that outlast a crash of the server see the transactions of all nodes"""
    with hard(cluster, 2, 3), connections(cluster, 2, 3) as (first, second):
        first.insert(1)
        cluster[1].shell(f"sync; sqlite3 {DISK}/db 'insert into t values(2)'")
        # A transaction that has ended with its program must not count as interrupted by the crash.
        killed = connect(cluster, 1)
        killed("begin immediate; select '=0';")
        killed.kill()
        with crashed(cluster, 2, 3):
            pass
        first.rows("1,2")
        with uncommitted(cluster):
            for value, connection in enumerate((first, second, first), 3):
                connection.insert(value)
            with crashed(cluster, 2, 3):
                pass
        second.insert(6)
        first.rows("1,2,3,4,5,6")


@scenario("files/hard/joined-database", nodes=3, cpus=2, long=True)
def joined_database(cluster):
    """A connection outlasts a crash that follows the first transaction of a second node"""
    with hard(cluster, 2, 3), connections(cluster, 2) as (client,):
        client.insert(1)
        cluster[1].must(["sqlite3", DISK + "/db", "insert into t values(2)"])
        with crashed(cluster, 2, 3):
            pass
        client.insert(3)
        client.rows("1,2,3")


@scenario("files/hard/soft-committer", nodes=3, cpus=2, long=True)
def soft_committer(cluster):
    """After a crash, a hard client sees the transaction of a soft one"""
    with hard(cluster, 2, 3), connections(cluster, 2) as (client,):
        cluster[3].shell(f"""umount -R /mfs; mount -t mfs mfs /mfs
            sqlite3 {seen_from(3)}/db 'insert into t values(1)'""")
        with disconnected(cluster, 2, 3):
            fileops.reboot_server(cluster)
        client.rows("1")
        fileops.await_server(cluster[3])


@scenario("files/hard/torn-index", nodes=3, cpus=2, long=True)
def torn_index(cluster):
    """A client loses its locks if a crash interrupts a writer that has no log, and the database recovers"""
    spill = "pragma cache_size = 1; begin; insert into t select randomblob(4000) from generate_series(1, 50);"
    with hard(cluster, 2, 3):
        cluster[3].shell("umount -R /mfs; mount -t mfs mfs /mfs")
        for number in (1, 3):
            with connections(cluster, 2) as (client,):
                client.insert(1)
                writer = connect(cluster, number)
                writer(spill, "select '=0';")
                client.rows("1")
                with logged(cluster[2], "the crash has interrupted an update"), disconnected(cluster, 2, 3):
                    fileops.reboot_server(cluster)
                argv = ["sqlite3", seen_from(2, DISK + "/db"), "pragma integrity_check; select x from t"]
                expect("the database", "ok\n1\n", cluster[2].must(argv, LOST), 2)
            fileops.await_server(cluster[3])
        writer.kill()


@scenario("files/hard/overlapping-writers", nodes=3, cpus=2, long=True)
def overlapping_writers(cluster):
    """An update of a mapping that has ended on the server does not cost a hard client its lock at a crash"""
    with hard(cluster, 2), actors(cluster, 2) as (client,):
        server = fileops.Actor(cluster[1].start([probe("fileops")], tty=True))
        cluster[1].shell(f"head -c 64k /dev/zero >{DISK}/index; sync")
        local, held = server.open(DISK + "/index"), client.open("index")
        for actor, fd in ((server, local), (client, held)):
            actor("mmap", fd, mmap.PROT_READ | mmap.PROT_WRITE, 0)
        client("lockf", held, os.F_LOCK, 1)
        server("write", local, "x")
        server("lockf", local, os.F_LOCK, 1)
        server("store", local, 1, "y")
        server("lockf", local, os.F_ULOCK, 1)
        with crashed(cluster, 2):
            pass
        client("load", held, 0, 2, gives="xy")
        client("fsync", held)


@scenario("files/hard/read-only-client", nodes=3, cpus=2, long=True)
def read_only_client(cluster):
    """After a crash, a client that cannot write the index sees the transactions from before its first lock"""
    with hard(cluster, 2):
        cluster[1].shell(f"cd {DISK}; sqlite3 db 'pragma journal_mode = wal; create table t(x)'; sync")
        writer = connect(cluster, 1)
        writer.rows("none", "pragma synchronous = normal;")
        writer.insert(1)
        client = connect(cluster, 2, "mode=ro&readonly_shm=1")
        with client.process:
            client.rows("1")
            with crashed(cluster, 2):
                pass
            client.rows("1")
            expect("the database", "1\n", cluster[1].must(["sqlite3", DISK + "/db", "select x from t"]), 1)


@scenario("files/hard/locked-range", nodes=3, cpus=2, long=True)
def locked_range(cluster):
    """A write to another part of a file waits for a client that is cut off inside its locked range"""
    with hard(cluster, 2), actors(cluster, 1, 2) as (server, client):
        held = client.open("file")
        client("lockf", held, os.F_LOCK, 4)
        client("write", held, "mine")
        with disconnected(cluster, 2):
            server.begin("open", "file", os.O_WRONLY | os.O_APPEND)
            server.send("size", "file")
            # The length of the outage.
            time.sleep(REVOCATION + 5)
        fd = server.result(LOST)
        server.returns(4)
        server("write", fd, "other")
        client("fsync", held)
        client("cat", "file", gives="mineother")


@scenario("files/hard/lost-lock", nodes=3, cpus=2, long=True)
def lost_lock(cluster):
    """A script under flock(1) changes no file once it has lost the lock"""
    script = "echo stale >new; echo ready $$; kill -STOP $$; echo stale >>counter; mv new counter; rm counter"
    with short_sessions(cluster), hard(cluster, 2), \
            cluster[2].start(["env", "-C", seen_from(2), "flock", "lock", "sh", "-c", script], tty=True) as job:
        pid = job.expect(r"ready \d+\s").split()[1]
        until(lambda: "the script runs", lambda: ") T " in cluster[2].read(f"/proc/{pid}/stat"))
        with disconnected(cluster, 2):
            cluster[1].shell(f"cd {DISK}; flock lock sh -c 'printf other >counter'", LOST)
            cluster[2].must(["kill", "-CONT", pid])
        expect("the script's status", 1, job.finish()["status"], 2)
        expect("the file", "other", cluster[1].read(DISK + "/counter"), 1)
        cluster[2].shell(f"cd {seen_from(2)}; flock lock mv new counter")

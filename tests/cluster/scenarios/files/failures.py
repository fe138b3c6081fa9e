# SPDX-License-Identifier: GPL-2.0-only
"""oMFS under failures: data reaches the server, or the writer gets an error."""

import os
import signal
import time
from fcntl import LOCK_EX, LOCK_NB

from clustertest.failed import expect
from clustertest.patience import LONG
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.faults import FAULT
from fixtures.fileops import (
    CREATE,
    DISK,
    MIB,
    PAGE,
    actors,
    check_handles,
    disconnected,
    exported,
    injected,
    make_handles,
    seen_from,
)
from fixtures.files import DATA, mounted
from fixtures.members import switched
from fixtures.outages import HEARD, LOST
from fixtures.strangers import configure

FIFREEZE = 0xC0045877
OUTAGE = 90  # seconds; migrated processes survive this


@scenario("files/no-space", cpus=2)
def no_space(cluster):
    """write(), close(), mv and mapped stores report a full disk or an exceeded quota"""
    options = "size=24M,mode=1777,usrquota,usrquota_block_hardlimit=1M"
    with exported(cluster, 2, tmpfs=options), actors(cluster, 1, 2, 2) as (server, client, user):
        user("setuid", 1000)
        fd = user.open("over-quota")
        results = {user.attempt("fill", fd, 2 * MIB), user.attempt("close", fd)}
        expect("errors of write() and close()", {"EDQUOT"}, results - {0}, 2)

        # The disk fills up behind a client that caches writes.
        fd = client.dirty("late", "x")
        fileops.fill_disk(cluster[1])
        results = {client.attempt("fill", fd, MIB), client.attempt("close", fd)}
        expect("errors of write() and close()", {"ENOSPC"}, results - {0}, 2)

        client("write", client.open("through"), "data", gives="ENOSPC")
        sparse = client.map("sparse", PAGE)
        client("store", sparse, 0, "data", gives="SIGBUS")

        # mv finds room for only a part of the file.
        server("unlink", "over-quota")
        source = DATA + "/original"
        fd = client.open(source)
        client("fill", fd, 3 * MIB)
        result = cluster[2].run(["mv", source, seen_from(2)])
        expect(f"mv reports the full disk: {result}", (1, True),
               (result["status"], "No space left" in result["err"]), 2)
        client("size", source, gives=3 * MIB)

        fileops.free_disk(cluster[1])
        client("store", sparse, 0, "data")
        server("pread", server.open("sparse"), 0, 4, gives="data")


@scenario("files/retries", cpus=2, debug=True)
def retries(cluster):
    """A request whose reply is lost executes once; a refused writeback is repeated"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        with injected(cluster[1], "file-reply"):
            client("close", client.open("a", CREATE | os.O_EXCL))
        for call in (("rename", "a", "b"), ("link", "b", "c"), ("unlink", "b"), ("mkdir", "d")):
            with injected(cluster[1], "file-reply"):
                client(*call)
        local, remote = (actor.open("log", CREATE | os.O_APPEND) for actor in (server, client))
        server("write", local, "a")
        with injected(cluster[1], "file-reply"):
            client("write", remote, "b")
            client("fsync", remote)
        server("cat", "log", gives="ab")

        for flush in ("fsync", "close", "recall"):
            with injected(cluster[1], "file-writeback", 2):
                fd = client.dirty(flush, "kept")
                if flush != "recall":
                    client(flush, fd)
                server("cat", flush, gives="kept")


@scenario("files/sync", cpus=2)
def synced(cluster):
    """sync() and syncfs() on a client reach the server's disk"""
    with exported(cluster, 2):
        for call in ("syncfs", "sync"):
            with actors(cluster, 2) as (client,):
                client("put", call + "-closed", "kept")
                client(call, client.dirty(call + "-open", "kept"))
                fileops.stop_disk(cluster)
            fileops.unmount_disk(cluster[1])
            fileops.mount_disk(cluster[1])
            for name in (call + "-closed", call + "-open"):
                expect(name + " after a power failure", "kept", cluster[1].read(f"{DISK}/{name}"))


@scenario("files/killed", cpus=2, debug=True)
def killed(cluster):
    """SIGKILL ends every kind of wait while the server is unreachable"""
    with mounted(cluster, 1, 2), actors(cluster, 1, *[2] * 8, path=DATA) as (server, *victims):
        holder, locker, syncer, ranger, closer, reader, loader, creator = victims
        holder("flock", holder.dirty("locked", "data"), LOCK_EX)
        locker.begin("flock", locker.open("locked"), LOCK_EX)
        server("fill", server.open("uncached"), MIB)
        waits = {
            syncer: ("fsync", syncer.dirty("synced", "data")),
            ranger: ("sync_range", ranger.dirty("range", "data")),
            closer: ("close", closer.dirty("closed", "data")),
            reader: ("pread", reader.open("uncached"), MIB // 2, 1),
            loader: ("load", loader.map("uncached"), MIB - 1, 1),
            creator: ("mkdir", "new"),
        }
        with disconnected(cluster, 2):
            for victim, call in waits.items():
                victim.begin(*call)
            cluster[2].must(["kill", "-9", *(str(victim.process.pid) for victim in victims)])
            for victim in victims:
                expect("status", -signal.SIGKILL, victim.process.finish(HEARD)["status"], 2,
                       victim.command)
        server("flock", server.open("locked"), LOCK_EX)
        for name in ("locked", "synced", "range", "closed"):
            server("cat", name, gives="data")


@scenario("files/freeze-recall", cpus=2)
def freeze_during_recall(cluster):
    """unlink, a freeze and the writeback that unlink waits for do not deadlock"""
    refusals = 1000000
    with exported(cluster, 2), actors(cluster, 1, 1, 2) as (remover, freezer, client):
        root = freezer.open(".", os.O_RDONLY)
        try:
            with fileops.armed(cluster[1], "file-writeback", refusals):
                fd = client.dirty("file", "kept")
                remover.begin("unlink", "file")
                cluster[1].until(FAULT, rf"^file-writeback\s+(?!{refusals})\d", LONG)
                freezer.begin("ioctl", root, FIFREEZE)
            freezer.returns(0)
        finally:
            cluster[1].run(["fsfreeze", "-u", DISK])
        remover.returns(0)
        client("fsync", fd)
        client("pread", fd, 0, 9, gives="kept")


@scenario("files/switched-off", cpus=2, slow=True, debug=True)
def switched_off(cluster):
    """Switching openMosix off on a client waits for the dirty data of programs that have exited"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, 2, path=DATA) as (server, admin, writer):
        table = cluster[2].read("/proc/hpc/admin/config").splitlines()
        admin("chdir", "/")
        try:
            with fileops.armed(cluster[1], "file-writeback", 1000000):
                writer("store", writer.map("file", 4), 0, "kept")
                writer.send("exit")
                writer.process.finish(HEARD)
                admin.begin("put", "/proc/hpc/admin/mospe", 0)
            admin.returns(0)
            server("cat", "file", gives="kept")
        finally:
            configure(cluster[2], lambda lines: table + lines)
            cluster.whole()


@scenario("files/server-switched-off", cpus=2, slow=True)
def server_switched_off(cluster):
    """Switching openMosix off on a server waits for the dirty data of its clients"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, writer):
        table = cluster[1].read("/proc/hpc/admin/config").splitlines()
        try:
            writer("store", writer.map("file", 4), 0, "kept")
            cluster[1].write("/proc/hpc/admin/mospe", "0")
            server("cat", "file", gives="kept")
        finally:
            configure(cluster[1], lambda lines: table + lines)
            cluster.whole()


@scenario("files/many/replay", nodes=3, cpus=2, long=True)
def busy_replay(cluster):
    """Appends execute once although replies are lost among many other requests"""
    turns, appends = 10, 100
    # On so small a disk the client writes through: every append is a request.
    with exported(cluster, 2, tmpfs="size=4M"), actors(cluster, 1, 2, 2, 2, 2) as (server, *rest):
        writers = {actor: actor.open(f"log{index}", CREATE | os.O_APPEND)
                   for index, actor in enumerate(rest)}
        for _ in range(turns):
            with injected(cluster[1], "file-reply", 2):
                for writer, fd in writers.items():
                    writer.send("repeat", appends, "write", fd, "x")
                for writer in writers:
                    writer.returns(0)
        for index in range(len(writers)):
            server("size", f"log{index}", gives=turns * appends)


@scenario("files/many/revoked", nodes=3, cpus=2, long=True)
def revoked(cluster):
    """A silent client loses only the files that others change, and its writers get errors"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        for name in ("replaced", "written", "mapped", "clean"):
            server("put", name, "old")
        client("put", "closed", "new")
        client.dirty("temporary", "new")
        client("rename", "temporary", "replaced")
        client.dirty("source", "new")
        client("link", "source", "linked")
        clean = client.dirty("clean", "new")
        client("fsync", clean)
        unused, mapped = client.dirty("unused", "new"), client.map("mapped")
        # Refuse background writeback, so that the data is certain to be dirty at the cut.
        with fileops.armed(cluster[1], "file-writeback", 1000000):
            written = client.dirty("written", "new")
            client("store", mapped, 0, "new")
            with disconnected(cluster, 2):
                for name in ("replaced", "linked", "closed", "clean"):
                    server("cat", name, gives="new")
                for name in ("written", "mapped"):
                    server("cat", name, gives="old")
                for name in ("written", "mapped"):
                    server("put", name, "server")
        for fd in (written, mapped, written):
            client("fsync", fd, gives="EIO")
        client("write", written, "more", gives="EIO")
        client("store", mapped, 0, "bad", gives="SIGBUS")
        client("cat", "written", gives="server")
        client("put", "written", "again")
        server("cat", "written", gives="again")
        server("cat", "mapped", gives="server")
        for name, fd in (("unused", unused), ("clean", clean)):
            client("write", fd, "er")
            client("close", fd)
            server("cat", name, gives="newer")


@scenario("files/many/outage", nodes=3, cpus=2, long=True)
def long_outage(cluster):
    """An outage of 90 seconds loses no dirty data and no lock"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, 2, path=DATA) as (server, client, waiter):
        files = {name: client.dirty(name, name) for name in (f"file{n}" for n in range(12))}
        client("flock", files["file0"], LOCK_EX)
        mapped = client.map("mapped", 4)
        client("store", mapped, 0, "kept")
        waiting = waiter.dirty("waiting", "kept")
        with disconnected(cluster, 2):
            waiter.send("fsync", waiting)
            time.sleep(OUTAGE)
        waiter.returns(0)
        client("msync", mapped)
        server("flock", server.open("file0"), LOCK_EX | LOCK_NB, gives="EAGAIN")
        for name, fd in files.items():
            client("fsync", fd)
            server("cat", name, gives=name)
        for name in ("mapped", "waiting"):
            server("cat", name, gives="kept")


@scenario("files/many/expired", nodes=3, cpus=2, long=True)
def expired(cluster):
    """A client that lost its session and lock cannot overwrite the next holder's data"""
    with (switched(cluster[1], silence_ms=10000), mounted(cluster, 1, 2),
          actors(cluster, 1, 2, path=DATA) as (server, client)):
        server("put", "constant", "kept")
        reader = client.open("constant", os.O_RDONLY)
        server("put", "posix", "data")
        earlier = client.open("posix", os.O_RDONLY)
        client("flock", client.open("lock"), LOCK_EX)
        writer = client.dirty("guarded", "client")
        with disconnected(cluster, 2):
            server.send("flock", server.open("lock"), LOCK_EX)
            server.returns(0, LOST)
            server("put", "guarded", "server")
        fileops.await_server(cluster[2])
        client("fsync", writer, gives="EIO")
        client("write", writer, "stale", gives="EIO")
        client("pread", reader, 0, 9, gives="kept")
        for actor in (client, server):
            actor("cat", "guarded", gives="server")

        # Closing a descriptor of the earlier session releases the POSIX locks of the new one.
        client("lockf", client.open("posix"), os.F_LOCK)
        client("close", earlier)
        server("lockf", server.open("posix"), os.F_TLOCK)


@scenario("files/many/reboot", nodes=3, cpus=2, long=True)
def server_reboot(cluster):
    """After a server reboot, descriptors continue unless writes or locks may be lost"""
    with exported(cluster, 2, 3), actors(cluster, 2, 2, 3) as (client, waiter, locker):
        saved = make_handles(client)
        root = client.open(".", os.O_RDONLY)
        reader = client.open("outer/inner/file", os.O_RDONLY)
        clean, unsynced = client.dirty("clean", "old"), client.open("unsynced")
        client("fsync", clean)
        locker("flock", locker.open("lock"), LOCK_EX)
        guarded = locker.dirty("guarded", "old")
        locker("fsync", guarded)
        client("syncfs", root)
        client("write", unsynced, "data")
        # The server then has the data, but not on its disk.
        client("close", client.open("unsynced"))
        cluster[1].must(["cksum", DISK + "/unsynced"])
        client("put", "closed", "data")
        with disconnected(cluster, 2, 3):
            waiter.begin("mkdir", "outer/in-flight")
            fileops.reboot_server(cluster)
        # The request fails if it was sent to the old kernel, and succeeds if it had to connect.
        result = waiter.result(LOST)
        made = "in-flight" in cluster[1].list(DISK + "/outer")
        expect("mkdir() across a reboot", 0 if made else "EIO", result, 2)
        for number in (2, 3):
            fileops.await_server(cluster[number])

        client("syncfs", root, gives="EIO")
        client("syncfs", root)
        client("pread", reader, 0, 9, gives="kept")
        check_handles(client, *saved)
        client("write", clean, "er")
        client("fsync", clean)
        locker("cat", "clean", gives="older")
        client("fsync", unsynced, gives="EIO")
        locker("write", guarded, "stale", gives="EIO")
        client("cat", "guarded", gives="old")
        client("flock", client.open("lock"), LOCK_EX | LOCK_NB)


@scenario("files/many/truncated", nodes=3, cpus=2, long=True)
def truncated_by_crash(cluster):
    """A closed file that a server crash has truncated does not replace another file"""
    with exported(cluster, 2, 3), actors(cluster, 2) as (client,):
        client("put", "document", "old")
        client("close", client.open("temporary"))
        client("sync")
        client("close", client.dirty("temporary", "new"))
        with disconnected(cluster, 2, 3):
            fileops.reboot_server(cluster)
        fileops.await_server(cluster[2])
        client("rename", "temporary", "document", gives="EIO")
        client("cat", "document", gives="old")


@scenario("files/many/unreported", nodes=3, cpus=2, long=True)
def unreported_loss(cluster):
    """A file whose writer has exited and lost data does not replace another file"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, 2, path=DATA) as (server, client, writer):
        server("put", "document", "old")
        with fileops.armed(cluster[1], "file-writeback", 1000000):
            writer.dirty("temporary", "first")
            with disconnected(cluster, 2):
                cluster[2].must(["kill", "-9", str(writer.process.pid)])
                writer.process.finish(HEARD)
                server("put", "temporary", "other")
        fd = client.open("temporary", os.O_WRONLY | os.O_APPEND)
        client("write", fd, "second")
        client("close", fd)
        client("rename", "temporary", "document", gives="EIO")
        server("cat", "document", gives="old")


@scenario("files/many/queues", nodes=3, cpus=2, long=True)
def independent_queues(cluster):
    """Writeback that one server delays neither stalls another server nor opens many connections"""
    def connections():
        return len(cluster[2].must(["ss", "-Htn", "state", "established"]).splitlines())

    with mounted(cluster, 1, 2, 3), actors(cluster, 2, 2, path=DATA) as (stalled, other):
        before = connections()
        with fileops.armed(cluster[1], "file-writeback", 1000000):
            fd = stalled.open("scattered")
            stalled("scatter", fd, 1100)
            stalled.begin("fsync", fd)
            other("fill", other.open(f"/mfs/3{DATA}/large"), 2 * MIB)
            cluster[3].shell(f"head -c 2M /dev/zero | tr '\\0' x | cmp - {DATA}/large")
            expect("fewer than 40 new connections", True, connections() - before < 40, 2)
        stalled.returns(0)

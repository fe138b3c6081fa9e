# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: data that a full disk refuses waits for space, and data that a disk loses is rescued."""

import contextlib
import os

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.fileops import DISK, MIB, Driven, actors, disconnected, exported, seen_from
from fixtures.files import mounted
from fixtures.hard_mounts import REFUSALS, hard, rescued, uncommitted
from fixtures.outages import HEARD, LOST
from fixtures.strangers import configure

INSERTER = program_text("files/hard/space/inserter.py")


@contextlib.contextmanager
def rescuing(cluster, *names):
    """Wait after the body until node 2 has logged one more rescue of each file."""
    def counts():
        log = cluster[2].must(["dmesg"])
        return [log.count(f'keeps the lost data of "{name}"') for name in names]

    before = counts()
    yield
    until(lambda: "no rescue", lambda: all(new > old for new, old in zip(counts(), before, strict=True)))


@contextlib.contextmanager
def filled_after(cluster):
    """Hold back all writeback during the body, and then fill the disk."""
    with fileops.armed(cluster[1], "file-writeback", REFUSALS):
        yield
        fileops.fill_disk(cluster[1])


def take_local_rescue(cluster, name):
    """Return the owner, mode and data of a rescued file in /var/tmp of node 2, and remove it."""
    return cluster[2].shell(f"cd /var/tmp; set {name}.*.mfs-rescued; stat -c '%u %a' $@; cat $@; rm $@")


@scenario("files/hard/refused-writeback", nodes=3, cpus=2, long=True, debug=True)
def refused_writeback(cluster):
    """Cached data that a full disk refuses goes to its file later, or is rescued if that file is gone"""
    with hard(cluster, 2, 3), actors(cluster, 2, 3) as (client, other):
        cluster[1].shell(f"cd {DISK}; install -d -o 1000 run logs; head -c 8k /dev/zero | tr '\\0' o | install -o 1000 /dev/stdin logs/log")
        cluster[1].must(["install", "-m", "622", "/dev/null", DISK + "/secret"])
        client.open("secret")
        losses = cluster[2].must(["dmesg"]).count("mfs: lost")
        client("setuid", 1000)
        blind = client.open("secret", os.O_WRONLY)
        with filled_after(cluster):
            files = [client.dirty(path, os.path.basename(path)) for path in ("run/job", "logs/moved", "logs/unread")]
            log = client.open("logs/log", os.O_RDWR | os.O_APPEND)
            client("write", log, "new")
            client("write", blind, "uncached")
        # A rescued page would show this user the data of others.
        client("close", blind)
        # These two cause the first refusals of their files.
        other("size", "logs/unread", gives=6)
        cluster[1].must(["chmod", "640", DISK + "/logs/moved"], HEARD)
        for fd in files:
            client("close", fd, gives="ENOSPC")
        client("syncfs", log, gives="ENOSPC")
        client("fsync", log, gives="ENOSPC")
        client("write", log, "refused", gives="ENOSPC")
        client("rename", "logs/unread", "logs/complete", gives="ENOSPC")

        other("size", "logs/log", gives=8195)
        client("pread", log, 8190, 5, gives="oonew")
        other.begin("cat", "logs/unread")
        cluster[1].must(["du", DISK], HEARD)
        cluster[1].must(["chmod", "600", DISK + "/logs/log"], HEARD)
        client("size", "logs/log", gives=8195)
        client("write", log, "refused", gives="ENOSPC")
        client.begin("pread", log, 8190, 5)
        with rescuing(cluster, "job", "moved"):
            cluster[1].shell(f"cd {DISK}; rm run/job logs/moved")
            until(lambda: "no loss", lambda: cluster[2].must(["dmesg"]).count("mfs: lost") >= losses + 2)
            cluster[1].shell(f"rmdir {DISK}/run")
            fileops.free_disk(cluster[1])
        client.returns("oonew")
        other.returns("unread")
        client("write", log, "er")
        client("close", log)
        expect("the files", "o" * 8192 + "newerunread", cluster[1].shell(f"cd {DISK}/logs; cat log unread"), 1)
        expect("the rescued files", [("logs/moved", "moved")], rescued(cluster), 1)
        expect("the file without a directory", "1000 600\njob", take_local_rescue(cluster, "job"), 2)


@scenario("files/hard/second-writer", nodes=3, cpus=2, long=True, debug=True)
def second_writer(cluster):
    """Other nodes see the size of data that waits for space, and their changes fail instead of waiting"""
    with hard(cluster, 2, 3), actors(cluster, 1, 2, 3) as (server, client, other):
        local, remote = server.open("table"), other.open("table")
        # A mapping gets its lease although other programs have the file open.
        fd = client.map("table", 1)
        with filled_after(cluster):
            client("store", fd, 0, "a")
            client("pwrite", fd, 8192, "row")
            log = client.dirty("log", "first")
        server("size", "table", gives=8195)
        other("size", "table", gives=8195)
        server.begin("pwrite", local, 8195, "next")
        other("pwrite", remote, 8195, "next", gives="ENOSPC")
        other("ftruncate", remote, 0, gives="ENOSPC")
        other("open", "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, gives="ENOSPC")
        # The writeback would undo a change of the times.
        cluster[3].shell(f"cd {seen_from(3)}; test -s log; ls -l; ! touch -c log", HEARD)
        # A mount with other options has its own inodes.
        second = cluster[2].shell(f"""mkdir -p /run/soft; mount -t mfs mfs /run/soft; trap 'cd /; umount -R /run/soft' EXIT
            cd /run/soft/1{DISK}; stat -c %s table; ! printf next 2>&1 >>table""", HEARD)
        expect("the size in a second mount", "8195", second.split()[0], 2)
        fileops.free_disk(cluster[1])
        other("close", other.open("log", os.O_WRONLY))
        server.returns(0)
        client("close", log)
        other("pread", remote, 8192, 9, gives="rownext")
        other("cat", "log", gives="first")


@scenario("files/hard/absent-server", nodes=3, cpus=2, long=True, debug=True)
def absent_server(cluster):
    """No reader misses data that waits for space while the server is off, and no client after its reboot"""
    def stall(name):
        with filled_after(cluster):
            fd = client.dirty(name, name)
        client("fsync", fd, gives="ENOSPC")
        client("close", fd, gives="ENOSPC")

    with hard(cluster, 2, 3), actors(cluster, 2, 3) as (client, other):
        with actors(cluster, 1) as (server,):
            server("put", "sentinel", "old")
            stall("kept")
            client("load", client.map("sentinel"), 0, 3, gives="old")
            for reader in (server, other):
                reader.begin("cat", "kept")
            with fileops.switched_off(cluster, 1):
                # The write waits until the server has revoked an ordinary lease.
                cluster[1].shell(f"printf new 1<>{DISK}/sentinel; fsfreeze -f {DISK}; fsfreeze -u {DISK}", HEARD)
                # The readers make this fail in any case. The attempt must not end the lease.
                cluster[1].run(["umount", DISK], HEARD)
            fileops.free_disk(cluster[1])
            for reader in (server, other):
                reader.returns("kept")

        stall("rebooted")
        cluster[1].must(["sync"])
        with disconnected(cluster, 2, 3):
            fileops.reboot_server(cluster)
            other.begin("cat", "rebooted")
            fileops.free_disk(cluster[1])
        other.returns("rebooted")
        expect("the rescued files", [], rescued(cluster), 1)


@scenario("files/hard/deleted-while-off", nodes=3, cpus=2, long=True)
def deleted_while_off(cluster):
    """Deleting a file whose data waits for space lets a server that is off unmount its disk"""
    with hard(cluster, 2), actors(cluster, 2) as (client,):
        with filled_after(cluster):
            fd = client.dirty("log", "data")
        client("fsync", fd, gives="ENOSPC")
        with rescuing(cluster, "log"), fileops.switched_off(cluster, 1):
            expect("the disk is busy", 32, cluster[1].run(["umount", DISK], HEARD)["status"], 1)
            fileops.free_disk(cluster[1])
            cluster[1].shell(f"cd {DISK}; rm log; test -e .mfs-orphans/2-*", HEARD)
            cluster[1].must(["umount", DISK], HEARD)
            fileops.mount_disk(cluster[1])
        # The hidden link has kept the file for the client.
        client("pread", fd, 0, 9, gives="data")


@scenario("files/hard/surviving-name", nodes=3, cpus=2, long=True)
def surviving_name(cluster):
    """Data keeps waiting for space after a failed unlink(), a killed truncate(), or the removal of a second name"""
    with hard(cluster, 2), actors(cluster, 1, 2, 2) as (server, client, victim):
        client("mkdir", "fixed")
        with filled_after(cluster):
            files = [client.dirty(path, "data") for path in ("fixed/log", "log")]
        for fd in files:
            client("fsync", fd, gives="ENOSPC")
            client("close", fd, gives="ENOSPC")
        cluster[1].must(["chattr", "+i", DISK + "/fixed"])
        client("unlink", "fixed/log", gives="EPERM")
        with fileops.armed(cluster[1], "file-writeback", REFUSALS):
            victim.begin("truncate", "fixed/log", 0)
            cluster[2].must(["kill", "-KILL", str(victim.process.pid)])
            victim.process.finish(HEARD)
            server("link", "log", "archive")
            client.begin("unlink", "log")
        client.returns(0)
        fileops.free_disk(cluster[1])
        for path in ("fixed/log", "archive"):
            server("cat", path, gives="data")
        expect("the rescued files", [], rescued(cluster), 1)


@scenario("files/hard/refused-batches", nodes=3, cpus=2, long=True)
def refused_batches(cluster):
    """After an outage, a client does not take its concurrent refused writes for another program's change"""
    with hard(cluster, 2), actors(cluster, 2) as (client,):
        with filled_after(cluster):
            files = [client.open(f"file{number}") for number in range(4)]
            for fd in files:
                client("scatter", fd, 64)
        for fd in files:
            client("fsync", fd, gives="ENOSPC")
        with disconnected(cluster, 2):
            cluster[1].shell(f"cat {DISK}/file? >/dev/null", LOST)
            fileops.free_disk(cluster[1])
        for fd in files:
            # The reply to an attempt from before the outage may still arrive.
            expect("the first fsync()", True, client.attempt("fsync", fd) in (0, "ENOSPC"), 2)
            client("fsync", fd)
        expect("the rescued files", [], rescued(cluster), 1)


@scenario("files/hard/full-database", nodes=3, cpus=2, long=True)
def full_database(cluster):
    """SQLite keeps each commit if the disk fills under its cached data, even during an outage"""
    def refusals():
        return cluster[2].must(["dmesg"]).count('no room for data of "db-wal"')

    @contextlib.contextmanager
    def held_commit():
        """Commit a row. The body runs while the unlock waits for its writeback."""
        database("begin")
        database("insert")
        with fileops.armed(cluster[1], "file-writeback", REFUSALS):
            database.send("commit")
            cluster[2].until(f"/proc/{process.pid}/stack", "mfs_publish", LONG)
            yield

    path = seen_from(2) + "/db"
    with hard(cluster, 2), cluster[2].start(["python3", "-c", INSERTER, path], tty=True) as process:
        database = Driven(process)
        database.returns(0)
        with held_commit():
            fileops.fill_disk(cluster[1])
        database.returns(0)
        cluster[2].run(["sync", path + "-wal"])
        database("insert", gives="SQLITE_FULL")
        fileops.free_disk(cluster[1])

        with held_commit(), disconnected(cluster, 2):
            before = refusals()
            cluster[1].shell(f"ls -l {DISK}/db-wal", LOST)
            fileops.fill_disk(cluster[1])
        database.returns(0)
        until(lambda: "no refusal", lambda: refusals() > before)
        fileops.free_disk(cluster[1])
        database("insert")
        check = ["sqlite3", DISK + "/db", "pragma integrity_check; select count(*) from t"]
        expect("the database", "ok\n3\n", cluster[1].must(check), 1)
        expect("the rescued files", [], rescued(cluster), 1)


@scenario("files/hard/ended-wait", nodes=3, cpus=2, long=True, debug=True)
def ended_wait(cluster):
    """Data ceases to wait for space when its file is removed or emptied, at umount -f and at a shutdown"""
    with hard(cluster, 2), actors(cluster, 2) as (client,):
        with filled_after(cluster):
            files = [client.dirty(name, name) for name in ("removed", "emptied", "forced")]
        for fd in files:
            client("close", fd, gives="ENOSPC")
        cluster[1].shell(f"cd {DISK}; chmod 600 removed emptied forced; fsfreeze -f .; fsfreeze -u .", HEARD)
        losses = cluster[2].must(["dmesg"]).count("mfs: lost")
        client("unlink", "removed")
        # The client has not looked this name up.
        cluster[1].must(["mv", DISK + "/emptied", DISK + "/renamed"], HEARD)
        emptied = client.open("renamed", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        client("close", emptied)
        expect("the reported losses", losses, cluster[2].must(["dmesg"]).count("mfs: lost"), 2)
        with rescuing(cluster, "forced"):
            expect("the mount is in use", 32, cluster[2].run(["umount", "-cf", seen_from(2)], HEARD)["status"], 2)
            for name, data in (("removed", "removed"), ("renamed", "emptied")):
                expect("the rescued file", "0 600\n" + data, take_local_rescue(cluster, name), 2)
            client("cat", "forced", gives="")
            fileops.free_disk(cluster[1])
        # Data that the unmount has ended goes to this node too if its worker has given it up in time.
        is_local = bool(cluster[2].shell("find /var/tmp -name 'forced.*'"))
        if is_local:
            expect("the rescued file", "0 600\nforced", take_local_rescue(cluster, "forced"), 2)

        with filled_after(cluster):
            fd = client.dirty("last", "last")
        client("close", fd, gives="ENOSPC")
        with fileops.switched_off(cluster, 2):
            expect("the rescued file", "0 600\nlast", take_local_rescue(cluster, "last"), 2)

        fileops.free_disk(cluster[1])
        with filled_after(cluster):
            fd = client.dirty("later", "later")
        client("close", fd, gives="ENOSPC")
        tables = {node: node.read("/proc/hpc/admin/config").splitlines() for node in (cluster[1], cluster[2])}
        try:
            for node in tables:
                node.must(["setpe", "-off"], LONG)
        finally:
            for node, table in tables.items():
                configure(node, lambda lines, table=table: table + lines)
            cluster.whole()
        expect("the file of a server that was off", "0 600\nlater", take_local_rescue(cluster, "later"), 2)
        expect("the rescued files", [] if is_local else [("forced", "forced")], rescued(cluster), 1)


@scenario("files/hard/unwritten-limit", nodes=3, cpus=2, long=True)
def unwritten_limit(cluster):
    """A client moves data without a file to its own disk at 64 MiB"""
    names = [f"large{number}" for number in range(5)]
    with exported(cluster, 2, tmpfs="size=200M", options="hard"), actors(cluster, 2) as (client,):
        with filled_after(cluster):
            files = [client.open(name) for name in names]
            for fd in files:
                client("fill", fd, 15 * MIB)
        for fd in files:
            client("close", fd, gives="ENOSPC")
        cluster[2].shell(f"cd {seen_from(2)}; rm large*")
        sizes = "stat -c %s /var/tmp/large*.mfs-rescued 2>/dev/null || true"
        until(lambda: "no rescue", lambda: str(15 * MIB) in cluster[2].shell(sizes))
        cluster[2].run(["umount", "-cf", seen_from(2)], LONG)
        cluster[2].shell("rm /var/tmp/large*.mfs-rescued")


@scenario("files/hard/write-error", nodes=3, cpus=2, long=True)
def write_error(cluster):
    """The data that a thin disk fails to write is reported and rescued, and other files stay usable"""
    server, pool = cluster[1], "/run/pool"
    # Only the free blocks of the file system are missing from the pool.
    server.shell(f"""mkdir -p {pool}; mount -t tmpfs -o size=110M pool {pool}; head -c 100M /dev/zero >{pool}/image
        mkfs.ext4 -q -b 4096 -E nodiscard,assume_storage_prezeroed=1 {pool}/image; mount -o loop {pool}/image {DISK}
        echo old >{DISK}/old; head -c 3M /dev/urandom >{DISK}/source; umount {DISK}
        # The new mount has no preallocated blocks, which fstrim would skip.
        mount -o loop {pool}/image {DISK}; fstrim {DISK}; ! cat /dev/zero >{pool}/filler""")
    try:
        with mounted(cluster, 1, 2, options="hard"), actors(cluster, 2) as (client,):
            with rescuing(cluster, "new"):
                with uncommitted(cluster):
                    # These are too many files to be committed singly.
                    cluster[2].shell(f"cd {seen_from(2)}; touch $(seq 20)")
                    old, new = client.dirty("old", "OLD"), client.dirty("new", "new")
                    client("sync_range", old)
                    client("sync_range", new)
                    server.must(["sync"])
                lost = 'may have lost a change of "new"'
                until(lambda: "no loss", lambda: lost in cluster[2].must(["dmesg"]))
                copied = cluster[2].run(["env", "-C", seen_from(2), "cp", "source", "copy"])
                expect("cp reports the server's copy", 1, copied["status"], 2)
                server.must(["rm", pool + "/filler"])
            client("write", new, "more", gives="EIO")
            client("fsync", old)
            expect("the rescued files", [("new", "new")], rescued(cluster), 1)
    finally:
        fileops.unmount_disk(server)
        until(lambda: "the pool is busy", lambda: not server.run(["umount", pool])["status"])


@scenario("files/hard/failed-disk", nodes=3, cpus=2, long=True, debug=True)
def failed_disk(cluster):
    """The changes that a failed file system loses at its unmount are reported, and their data is rescued"""
    def refusals():
        return cluster[2].must(["dmesg"]).count("cannot write recent changes to its disk: EROFS")

    with hard(cluster, 2):
        for name in ("noticed", "unnoticed"):
            before = refusals()
            with rescuing(cluster, name), uncommitted(cluster):
                cluster[2].shell(f"""cd {seen_from(2)}; printf {name} >synced; sync synced
                    printf data >temporary; rm temporary; printf {name} >{name}""")
                fileops.stop_disk(cluster)
                if name == "noticed":
                    cluster[1].write("/proc/hpc/admin/fault", "file-commit 0")
                    until(lambda: "no commit has failed", lambda before=before: refusals() > before)
                    cluster[1].write("/proc/hpc/admin/fault", f"file-commit {REFUSALS}")
                fileops.unmount_disk(cluster[1])
                fileops.mount_disk(cluster[1])
                expect("syncfs() before the next commit", 1, cluster[2].run(["sync", "-f", seen_from(2)])["status"], 2)
            expect("two calls of syncfs()", [1, 0], [cluster[2].run(["sync", "-f", seen_from(2)])["status"] for _ in range(2)], 2)
        expect("the rescued files", [("noticed", "noticed"), ("unnoticed", "unnoticed")], rescued(cluster), 1)


@scenario("files/hard/little-space", nodes=3, cpus=2, long=True)
def little_space(cluster):
    """A hard mount stops caching before a quota or the disk is full, so that write() itself fails"""
    options = "size=100M,mode=1777,usrquota,usrquota_block_hardlimit=1M"
    with exported(cluster, 2, tmpfs=options, options="hard"), actors(cluster, 2) as (user,):
        user("setuid", 1000)
        fd = user.open("over-quota")
        user("fill", fd, 2 * MIB, gives="EDQUOT")
        user("close", fd)
        result = cluster[2].run(["dd", "if=/dev/zero", f"of={seen_from(2)}/stream", "bs=1M"], LONG)
        written = result["err"].splitlines()[-1].split()[0]
        expect("the acknowledged bytes", written, cluster[1].must(["stat", "-c", "%s", DISK + "/stream"]).strip(), 1)

# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: which locks a new session restores."""

import contextlib
import os
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN

from clustertest.failed import expect
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.fileops import DISK, actors, disconnected, seen_from
from fixtures.files import DATA
from fixtures.hard_mounts import crashed, hard, lock, logged, short_sessions, uncommitted, without_space
from fixtures.outages import HEARD, LOST

HISTORY = 100_000  # files
AWAITS_DISK = "hard mounts of node 1 wait for a disk"


@scenario("files/hard/remounted", nodes=3, cpus=2, long=True, debug=True)
def remounted(cluster):
    """Locks outlast an unmount while the server is off, unless another program has taken them since"""
    with hard(cluster, 2, 3), actors(cluster, 2, 2, 3) as (client, loser, waiter):
        whole, part, taken = client.open("whole"), client.open("part"), loser.open("taken")
        elsewhere = client.open(seen_from(2, DATA + "/lock"))
        for actor, fd in ((client, whole), (client, elsewhere), (loser, taken)):
            actor("flock", fd, LOCK_EX)
        client("lockf", part, os.F_LOCK, 0)
        waiter.begin("flock", waiter.open("whole"), LOCK_EX)
        for is_late in (False, True):
            log = client.dirty(f"log-{is_late}", "one")
            with fileops.switched_off(cluster, 1):
                cluster[1].must(["umount", DISK], LONG)
                if not is_late:
                    fileops.mount_disk(cluster[1])
                    cluster[1].must(["flock", DISK + "/taken", "true"])
            if is_late:
                fileops.mount_disk(cluster[1])
            client.send("fsync", log)
            client.returns(0, LOST)
            client("write", log, "two")
            with actors(cluster, 1) as (server,):
                server("cat", f"log-{is_late}", gives="onetwo")
                for name in ("whole", DATA + "/lock"):
                    server("flock", server.open(name), LOCK_EX | LOCK_NB, gives="EAGAIN")
                server("lockf", server.open("part"), os.F_TLOCK, 0, gives="EAGAIN")
        loser("write", taken, "stale", gives="EIO")
        client("flock", whole, LOCK_UN)
        waiter.returns(0, LOST)


@scenario("files/hard/lingering-session", nodes=3, cpus=2, long=True)
def lingering_session(cluster):
    """An uncontested lock is restored, and outlasts the last request of the session that has expired"""
    def ends():
        return cluster[2].must(["dmesg"]).count("file session with node 1 ended")

    def is_expired():
        server.attempt("flock", wanted, LOCK_EX | LOCK_NB)
        return cluster[1].must(["dmesg"]).count("node 2 is silent") > expiries

    with short_sessions(cluster), hard(cluster, 2), actors(cluster, 2) as (stuck,), \
            actors(cluster, 1, 2, 2, path=DATA) as (server, client, loser):
        kept, wanted = client.open("kept"), server.open("wanted")
        client("lockf", kept, os.F_LOCK, 0)
        client("flock", client.open("whole"), LOCK_EX)
        loser("flock", loser.open("wanted"), LOCK_EX)
        before, expiries = ends(), cluster[1].must(["dmesg"]).count("node 2 is silent")
        with fileops.held_write(cluster[1], lambda: stuck.send("mkdir", "new")):
            with disconnected(cluster, 2):
                until(lambda: "the session goes on", is_expired, LOST)
            until(lambda: "the client has no new session", lambda: ends() > before)
        stuck.result(LOST)
        client("write", kept, "mine")
        server("lockf", server.open("kept"), os.F_TLOCK, 0, gives="EAGAIN")
        server("flock", server.open("whole"), LOCK_EX | LOCK_NB, gives="EAGAIN")


@scenario("files/hard/late-mount", nodes=3, cpus=2, long=True)
def late_mount(cluster):
    """Locks outlast a disk that is mounted after the grace period, without a reboot"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (client,), actors(cluster, 3, path=DATA) as (rival,):
        whole, elsewhere = client.open("whole"), client.open(seen_from(2, DATA + "/lock"))
        for fd in (whole, elsewhere):
            client("flock", fd, LOCK_EX)
        wanted = rival.open("lock")
        with logged(cluster[2], AWAITS_DISK), fileops.switched_off(cluster, 1):
            cluster[1].must(["umount", DISK], LONG)
        # The answer comes at the end of the grace period.
        rival.send("flock", wanted, LOCK_EX | LOCK_NB)
        rival.returns("EAGAIN", LOST)
        with disconnected(cluster, 2):
            fileops.mount_disk(cluster[1])
            rival.begin("open", seen_from(3, DISK + "/whole"), os.O_RDWR)
            is_delayed = ["sh", "-c", "grep -qs order_access /proc/[0-9]*/stack"]
            until(lambda: "the rival overtakes the recovery", lambda: not cluster[1].run(is_delayed)["status"])
        rival("flock", rival.result(LOST), LOCK_EX | LOCK_NB, gives="EAGAIN")
        client("write", whole, "mine")
        client("fsync", whole)


def unmount_after_timeout(server):
    """Unmount the disk as soon as that ends the session of a silent client."""
    until(lambda: "the disk is busy", lambda: not server.run(["umount", DISK], LONG)["status"], LOST)


@scenario("files/hard/unopened-files", nodes=3, cpus=2, long=True)
def unopened_files(cluster):
    """A recovery waits for the disk of a closed file with cached data, and for that of a locked directory"""
    @contextlib.contextmanager
    def mounted_late():
        with logged(cluster[2], AWAITS_DISK), disconnected(cluster, 2):
            yield
            unmount_after_timeout(cluster[1])
        fileops.mount_disk(cluster[1])
        cluster[2].must(["sync", "-f", seen_from(2)], LOST)

    with short_sessions(cluster), hard(cluster, 2), actors(cluster, 2, 2) as (client, writer):
        writer.dirty("closed", "cached")
        with mounted_late():
            cluster[2].must(["kill", "-9", str(writer.process.pid)])
        expect("the file", "cached", cluster[1].read(DISK + "/closed"), 1)
        client("flock", client.open(".", os.O_RDONLY), LOCK_EX)
        with mounted_late():
            pass
        expect("the directory is locked", 1, cluster[1].run(["flock", "-n", DISK, "true"])["status"], 1)


def give_up(client):
    """End the wait of a recovery."""
    expect("the mount is in use", 32, client.run(["umount", "-cf", "/mfs/1"], HEARD)["status"], client.number)


@scenario("files/hard/overtaken-data", nodes=3, cpus=2, long=True)
def overtaken_data(cluster):
    """Cached data is rescued if its file is changed, or its disk given up, while the recovery waits"""
    with short_sessions(cluster), hard(cluster, 2), actors(cluster, 2, path=DATA) as (client,):
        fds = [client.dirty(path, "cached") for path in ("changed", seen_from(2, DISK + "/removed"))]
        with logged(cluster[2], AWAITS_DISK), disconnected(cluster, 2):
            unmount_after_timeout(cluster[1])
        cluster[1].shell(f"printf other >>{DATA}/changed")
        give_up(cluster[2])
        for fd in fds:
            client.send("fsync", fd)
            client.returns("EIO", LOST)
        for node, path in ((cluster[1], DATA + "/changed"), (cluster[2], "/var/tmp/removed")):
            argv = ["sh", "-c", f"grep -qx cached {path}.*.mfs-rescued && rm {path}.*.mfs-rescued"]
            until(lambda: "no rescued file", lambda node=node, argv=argv: not node.run(argv)["status"], LOST)
        expect("the other program's change", "other", cluster[1].read(DATA + "/changed"), 1)
        fileops.mount_disk(cluster[1])


@scenario("files/hard/removed-disk", nodes=3, cpus=2, long=True)
def removed_disk(cluster):
    """umount -f gives up a disk that does not return, and the locks on other disks stay"""
    with hard(cluster, 2), actors(cluster, 2) as (loser,), actors(cluster, 2, path=DATA) as (client,):
        lost, kept = loser.open("lost"), client.open("kept")
        loser("flock", lost, LOCK_EX)
        client("flock", kept, LOCK_EX)
        with logged(cluster[2], AWAITS_DISK), fileops.switched_off(cluster, 1):
            cluster[1].must(["umount", DISK], LONG)
        with logged(cluster[2], "lost a lock at node 1: its disk is not mounted"):
            give_up(cluster[2])
        loser("write", lost, "stale", gives="EIO")
        client("write", kept, "mine")
        expect("the file is locked", 1, cluster[1].run(["flock", "-n", DATA + "/kept", "true"])["status"], 1)
        # The next recovery does not wait for that disk, although a file on it is still open.
        cluster[1].must(["mount", "-t", "tmpfs", "other", DISK])
        client.send("open", seen_from(2, DISK + "/file"), fileops.CREATE)
        expect("open() returns a descriptor", True, isinstance(client.result(LOST), int), 2)
        with logged(cluster[2], "file session with node 1 ended"), fileops.switched_off(cluster, 1):
            cluster[1].must(["umount", DISK], LONG)
        client.send("fsync", kept)
        client.returns(0, LOST)
        # The lookup detaches the mount of the disk, which would otherwise vanish during the cleanup.
        expect("the mount point", [], cluster[2].list(seen_from(2)), 2)


@scenario("files/hard/blocked-locks", nodes=3, cpus=2, long=True, debug=True)
def blocked_locks(cluster):
    """A recovery that waits for space holds its locks, also after it has started again"""
    def is_locked():
        inode = cluster[1].must(["stat", "-c", "%i", DISK + "/lock"]).strip()
        return f":{inode} " in cluster[1].read("/proc/locks")

    with hard(cluster, 2, 3), actors(cluster, 2, 3) as (client, rival):
        held, wanted = client.open("lock"), rival.open("lock")
        client("flock", held, LOCK_EX)
        client("syncfs", held)
        with uncommitted(cluster):
            cluster[2].shell(f"head -c 1M /dev/urandom >{seen_from(2)}/large")
            with without_space(cluster, "large"):
                rival.send("flock", wanted, LOCK_EX | LOCK_NB)
                rival.returns("EAGAIN", LOST)
                with fileops.switched_off(cluster, 1):
                    fileops.unmount_disk(cluster[1])
                    fileops.mount_disk(cluster[1])
                until(lambda: "the lock is not restored", is_locked, LOST)
        fileops.free_disk(cluster[1])
        client.send("write", held, "mine")
        client.returns(0, LOST)
        rival("flock", wanted, LOCK_EX | LOCK_NB, gives="EAGAIN")


def lock_new_files(server, count):
    """Lock so many different files of a tmpfs."""
    script = "for (1 .. shift) { open my $file, '+>', undef or die $!; flock $file, 2 or die $! }"
    server.must(["env", "TMPDIR=/dev/shm", "perl", "-e", script, str(count)], 4 * LOST)


@scenario("files/hard/busy-server", nodes=3, cpus=2, long=True)
def busy_server(cluster):
    """Only a conflicting lock on the same file costs a lock, unless the history has overflowed since a reboot"""
    with hard(cluster, 2, 3), actors(cluster, 2, 2, 2) as (client, reader, writer):
        held = [lock(client, f"file-{index}", LOCK_EX) for index in range(20)] + [lock(client, "shared", LOCK_SH)]
        read = lock(reader, "read", LOCK_SH)
        with crashed(cluster, 2, 3):
            lock_new_files(cluster[1], HISTORY * 9 // 10)
            cluster[1].shell(f"cd {DISK}; flock -s shared true; flock read true")
        reader("write", read, "stale", gives="EIO")
        for fd in held:
            client("write", fd, "one")

        # A full history still has the files of a session that this boot has ended.
        lock_new_files(cluster[1], HISTORY // 5)
        held.append(lock(client, "late", LOCK_EX))
        written = lock(writer, "written", LOCK_EX)
        with fileops.switched_off(cluster, 1):
            cluster[1].must(["umount", DISK], LONG)
            fileops.mount_disk(cluster[1])
            lock_new_files(cluster[1], HISTORY // 50)
            cluster[1].must(["flock", "-s", DISK + "/written", "true"])
        cluster[2].must(["stat", "-f", seen_from(2)], LOST)
        writer("write", written, "stale", gives="EIO")
        for fd in held:
            client("write", fd, "two")

        with logged(cluster[2], "too many files have been locked there"), crashed(cluster, 2, 3):
            lock_new_files(cluster[1], HISTORY * 11 // 10)
        client("write", held[0], "stale", gives="EIO")


@scenario("files/hard/missed-boots", nodes=3, cpus=2, long=True)
def missed_boots(cluster):
    """A lock that another program has had is not restored after a further reboot"""
    with hard(cluster, 2, 3), actors(cluster, 2, 2, 2) as (expired, absent, kept):
        held = lock(expired, "first")
        with disconnected(cluster, 2, 3):
            with short_sessions(cluster):
                cluster[1].must(["flock", DISK + "/first", "true"], LOST)
            fileops.reboot_server(cluster)
        cluster[2].must(["stat", "-f", seen_from(2)], LOST)
        expired("write", held, "stale", gives="EIO")

        held = lock(absent, "second")
        with crashed(cluster, 2, 3):
            cluster[1].must(["flock", DISK + "/second", "true"])
            fileops.reboot_server(cluster)
        absent("write", held, "stale", gives="EIO")

        # A client that has returned in between keeps its lock.
        held = lock(kept, "third")
        for _ in range(2):
            with crashed(cluster, 2, 3):
                cluster[1].must(["flock", DISK + "/other", "true"])
        kept("write", held, "mine")


def is_present(server, path=DISK):
    """Return whether the record of a disk has node 2 as a lock holder that has not been absent."""
    return "=0x0200" + 16 * "0" in server.must(["getfattr", "-e", "hex", "-n", "trusted.mfs.holders", path])


@scenario("files/hard/postponed-record", nodes=3, cpus=2, long=True, debug=True)
def postponed_record(cluster):
    """A lock on a frozen or read-only disk, or before the server is on, does not wait and still counts"""
    @contextlib.contextmanager
    def read_only():
        cluster[1].must(["mount", "-o", "remount,ro", DISK])
        yield
        cluster[1].must(["mount", "-o", "remount,rw", DISK])

    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        for obstacle in (fileops.frozen(cluster[1]), read_only(), fileops.switched_off(cluster, 1, is_connected=False)):
            held = lock(client, "lock")
            with crashed(cluster, 2, 3):
                with obstacle:
                    cluster[1].shell(f"flock -n 0 <{DISK}/lock")
                    expect("the client is recorded as present", True, is_present(cluster[1]), 1)
                until(lambda: "the record is not updated", lambda: not is_present(cluster[1]))
                fileops.reboot_server(cluster)
            client("write", held, "stale", gives="EIO")
            client("close", held, gives="EIO")


@scenario("files/hard/cloned-disk", nodes=3, cpus=2, long=True, debug=True)
def cloned_disk(cluster):
    """A lock on a block-level clone updates the record of the clone, and not that of the original"""
    server, clone = cluster[1], "/tmp/clone"
    with hard(cluster, 2), actors(cluster, 2) as (client,):
        lock(client, "lock")
        with fileops.frozen(server):
            server.must(["cp", fileops.IMAGE, clone + ".img"])
        try:
            server.shell(f"mkdir {clone}; mount -o loop {clone}.img {clone}; mount -o remount,ro {clone}")
            server.shell(f"flock -n 0 <{clone}/lock; mount -o remount,rw {clone}")
            until(lambda: "the record of the clone is not updated", lambda: not is_present(server, clone))
            expect("the client is recorded as present", True, is_present(server), 1)
        finally:
            server.shell(f"umount {clone}; rm -r {clone} {clone}.img")


@scenario("files/hard/renumbered-disk", nodes=3, cpus=2, long=True)
def renumbered_disk(cluster):
    """A client that was absent while its disk had another device number is present after its next lock"""
    def remount(device):
        fileops.unmount_disk(server)
        server.must(["mount", device, DISK])

    server, take_lock = cluster[1], f"flock 0 <{seen_from(2)}/lock"
    with hard(cluster, 2):
        server.must(["touch", DISK + "/lock"])
        first, second = (server.must(["losetup", "--find", "--show", fileops.IMAGE]).strip() for _ in range(2))
        try:
            remount(first)
            cluster[2].shell(take_lock)
            remount(second)
            server.must(["flock", DISK + "/other", "true"])
            expect("the client is recorded as present", False, is_present(server), 1)
            remount(first)
            cluster[2].shell(take_lock)
            expect("the client is recorded as present", True, is_present(server), 1)
        finally:
            server.must(["losetup", "--detach", first, second])


@scenario("files/hard/hardened-session", nodes=3, cpus=2, long=True)
def hardened_session(cluster):
    """A client that has locked a file while it was soft is recorded once it is hard"""
    def is_recorded():
        return not cluster[1].run(["getfattr", "-n", "trusted.mfs.holders", DISK])["status"]

    for locks_again in (False, True):
        # After a hard mount, a session stays hard until its next poll.
        with fileops.switched_off(cluster, 1):
            pass
        with fileops.exported(cluster, 2):
            changed = cluster[1].must(["stat", "-c", "%z", DISK])
            cluster[2].shell(f"flock 0 <{seen_from(2)}")
            expect("a soft client is recorded", False, is_recorded(), 1)
            cluster[2].shell("mkdir /tmp/hard; mount -t mfs -o hard mfs /tmp/hard; ls /tmp/hard/1")
            try:
                if locks_again:
                    cluster[2].shell(f"flock 0 </tmp/hard/1{DISK}")
                    expect("the first lock of the hard mount is recorded", True, is_recorded(), 1)
                until(lambda: "the client is not recorded", is_recorded)
                expect("the root's ctime", changed, cluster[1].must(["stat", "-c", "%z", DISK]), 1)
            finally:
                cluster[2].shell("umount -R /tmp/hard; rmdir /tmp/hard")


@scenario("files/hard/restored-elsewhere", nodes=3, cpus=2, long=True)
def restored_elsewhere(cluster):
    """A lock that a client has restored on one disk does not vouch for its locks on another"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        held = lock(client, "lock")
        client("flock", client.open(seen_from(2, DATA + "/lock")), LOCK_EX)
        with logged(cluster[2], AWAITS_DISK), fileops.switched_off(cluster, 1):
            cluster[1].must(["umount", DISK], LONG)
        with disconnected(cluster, 2, 3):
            fileops.mount_disk(cluster[1])
            cluster[1].must(["flock", DISK + "/lock", "true"])
            fileops.reboot_server(cluster)
        cluster[2].must(["stat", "-f", seen_from(2)], LOST)
        with actors(cluster, 1) as (server,):
            server("flock", server.open("lock"), LOCK_EX | LOCK_NB)
        client("write", held, "stale", gives="EIO")


@scenario("files/hard/killed-holder", nodes=3, cpus=2, long=True)
def killed_holder(cluster):
    """A recovery stops waiting for a disk when the holder of its only lock is killed"""
    with hard(cluster, 2), actors(cluster, 2) as (holder,):
        holder("flock", holder.open("lock"), LOCK_EX)
        with logged(cluster[2], AWAITS_DISK), fileops.switched_off(cluster, 1):
            cluster[1].must(["umount", DISK], LONG)
        cluster[2].must(["kill", "-9", str(holder.process.pid)])
        cluster[2].must(["touch", seen_from(2, DATA + "/file")], LOST)
        fileops.mount_disk(cluster[1])

# SPDX-License-Identifier: GPL-2.0-only
"""oMFS and the server's own programs: the caches of clients neither disturb them nor lose data."""

import os
from fcntl import F_GETLEASE, F_SETLEASE, F_UNLCK, F_WRLCK, LOCK_EX, LOCK_NB, LOCK_UN

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.patience import until
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.fileops import DISK, actors, disconnected, exported, mount_area
from fixtures.files import DATA, mounted
from fixtures.outages import LOST

IN_CLOSE_WRITE, IN_DELETE_SELF = 0x8, 0x400
MAX_LOCK_WAITERS = 1024


@scenario("files/policy", cpus=2)
def new_policy(cluster):
    """A stricter export policy still lets a client write back its cache and unlock"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        for name, policy, error in (("first", "ro", "EROFS"), ("second", "3", "EACCES")):
            with fileops.armed(cluster[1], "file-writeback", 1000000):
                fd = client.dirty(name, "kept")
                client("flock", fd, LOCK_EX)
                cluster[1].write("/proc/hpc/admin/export", "no_root_squash " + policy)
            server("cat", name, gives="kept")
            client("write", fd, "more", gives=error)
            client("flock", fd, LOCK_UN)
            server("flock", server.open(name), LOCK_EX | LOCK_NB)
            cluster[1].write("/proc/hpc/admin/export", "no_root_squash")


@scenario("files/close-event", cpus=2)
def close_event(cluster):
    """inotify on the server reports when a client closes a written file"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        events = server.descriptor("watch", "one", IN_CLOSE_WRITE)
        client("put", "one/file", "data")
        server("event", events, gives=IN_CLOSE_WRITE)


@scenario("files/frozen-eviction", cpus=2, slow=True, debug=True)
def frozen_eviction(cluster):
    """Closing a deleted file of a frozen file system does not delay the client's other files"""
    with exported(cluster, 2), actors(cluster, 1, 2) as (server, client):
        client("put", "deleted", "data")
        fd = client.open("deleted", os.O_RDONLY)
        client("unlink", "deleted")
        cluster[1].must(["fsfreeze", "-f", DISK])
        try:
            client("close", fd)
            other = client.dirty(fileops.seen_from(2, DATA + "/other"), "kept")
            server("cat", DATA + "/other", gives="kept")
            client("fsync", other)
        finally:
            cluster[1].must(["fsfreeze", "-u", DISK])


@scenario("files/frozen-reader", cpus=2, slow=True)
def frozen_reader(cluster):
    """A freeze includes the dirty data of clients, so that a backup can read it"""
    with exported(cluster, 2), actors(cluster, 1, 2) as (server, client):
        client.dirty("file", "kept")
        cluster[1].must(["fsfreeze", "-f", DISK])
        try:
            server("cat", "file", gives="kept")
        finally:
            cluster[1].must(["fsfreeze", "-u", DISK])


@scenario("files/local-calls", cpus=2, debug=True)
def local_calls(cluster):
    """chattr, F_SETLEASE, rmdir and read-only remounts work on files that a client has cached"""
    with exported(cluster, 2), actors(cluster, 1, 2) as (server, client):
        server("put", "log", "old")
        cluster[1].must(["chattr", "+a", DISK + "/log"])
        client("cat", "log", gives="old")
        cluster[1].must(["chattr", "-a", DISK + "/log"])
        client("unlink", "log")

        server("put", "leased", "old")
        client("size", "leased", gives=3)
        fd = server.open("leased", os.O_RDONLY)
        server("fcntl", fd, F_SETLEASE, F_WRLCK)
        client("size", "leased", gives=3)
        server("fcntl", fd, F_GETLEASE, gives=F_WRLCK)
        server("fcntl", fd, F_SETLEASE, F_UNLCK)

        for name, removal in (("removed", ("rmdir",)), ("replaced", ("rename", "other"))):
            cluster[1].must(["mkdir", "-p", f"{DISK}/{name}", f"{DISK}/other"])
            events = server.descriptor("watch", name, IN_DELETE_SELF)
            client("size", name + "/missing", gives="ENOENT")
            server(*removal, name)
            server("event", events, gives=IN_DELETE_SELF)

        client("put", "written", "data")
        cluster[1].must(["mount", "-o", "remount,bind,ro", DISK])
        client("put", "written", "more", gives="EROFS")


@scenario("files/vanishing", cpus=2, debug=True)
def vanishing(cluster):
    """A call succeeds if its file vanishes after several lookups in a row, and fails if it always does"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        cluster[1].shell(f"cd {DATA}; printf data | tee opened changed gone; ln -s opened walked; ln -s one parent")
        # The client caches nothing of a file with a writable mapping, however long it stays unchanged.
        for name in ("opened", "gone"):
            server.map(name)
        for call, result in ((("cat", "opened"), "data"), (("chmod", "changed", 0o600), 0),
                             (("size", "walked"), 4), (("mkdir", "parent/new"), 0)):
            with fileops.injected(cluster[1], "file-vanish", 6):
                client(*call, gives=result)
        with fileops.armed(cluster[1], "file-vanish", 1000):
            client("cat", "gone", gives="ESTALE")
            client("chmod", "gone", 0o600, gives="ESTALE")


def sees(client, path, result):
    """Wait until a client reads RESULT. The server announces a new mount asynchronously."""
    until(lambda: f"{path}: {client.attempt('cat', path)}",
          lambda: client.attempt("cat", path) == result)


@scenario("files/mounts", cpus=2, debug=True)
def mount_changes(cluster):
    """Clients follow stacked, moved and propagated mounts of the server"""
    def admin(script):
        cluster[1].shell(f"cd {DISK}; {script}")

    with mount_area(cluster), actors(cluster, 2) as (client,):
        admin("mkdir -p a/m b/m c/sub copy; mount -t tmpfs lower a/m; printf lower >a/m/name")
        client("cat", "a/m/name", gives="lower")
        admin("mount -t tmpfs upper a/m; printf upper >a/m/name")
        sees(client, "a/m/name", "upper")
        admin("mount --move a/m b/m")
        sees(client, "a/m/name", "lower")
        sees(client, "b/m/name", "upper")

        admin("mount --bind b/m b/m; mount -o remount,bind,ro b/m")
        client("put", "b/m/new", "data", gives="EROFS")

        admin("mount --bind c c; mount --make-shared c; mount --bind c copy")
        admin("mount -t tmpfs shared c/sub; printf shared >c/sub/name")
        client("cat", "copy/sub/name", gives="shared")
        admin("umount c/sub")
        sees(client, "copy/sub/name", "ENOENT")


@scenario("files/unsearchable", cpus=2)
def unsearchable_parent(cluster):
    """A working directory survives a remount although its user cannot search the parent"""
    with exported(cluster, 2), actors(cluster, 2) as (client,):
        cluster[1].shell(f"cd {DISK}; mkdir -p top/work; printf kept >top/work/file; chmod 700 top")
        client("chdir", "top/work")
        client("setuid", 1000)
        fileops.unmount_disk(cluster[1])
        fileops.mount_disk(cluster[1])
        client("cat", "file", gives="kept")


WAITERS = program_text("files/server/waiters.py")


@scenario("files/many/lock-waiters", cpus=2, long=True)
def lock_waiters(cluster):
    """A lock request beyond the limit of waiters fails with ENOLCK; the others get the lock"""
    with mounted(cluster, 1, 2), actors(cluster, 2, path=DATA) as (holder,):
        fd = holder.open("lock")
        holder("flock", fd, LOCK_EX)
        argv = ["prlimit", "--nofile=4096", "python3", "-c", WAITERS,
                fileops.seen_from(2, DATA + "/lock"), str(MAX_LOCK_WAITERS + 1)]
        with cluster[2].start(argv) as waiters:
            waiters.expect("^refused", LOST)
            holder("flock", fd, LOCK_UN)
            expect("errors", "ENOLCK", waiters.finish(LOST)["out"]["text"].splitlines()[-1], 2)


@scenario("files/many/silent-unmount", cpus=2, long=True)
def silent_unmount(cluster):
    """umount on the server does not discard the dirty data of a silent client"""
    with exported(cluster, 2), actors(cluster, 2) as (client,):
        with fileops.armed(cluster[1], "file-writeback", 1000000):
            fd = client.dirty("file", "kept")
            with disconnected(cluster, 2):
                result = cluster[1].run(["umount", DISK], 90)
        expect(f"umount fails: {result}", True, "busy" in result["err"], 1)
        client("close", fd)
        expect("the file", "kept", cluster[1].read(DISK + "/file"), 1)

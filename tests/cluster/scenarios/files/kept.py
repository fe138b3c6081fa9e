# SPDX-License-Identifier: GPL-2.0-only
"""oMFS keeps acknowledged writes through shutdowns, freezes, outages and busy links."""

import contextlib
import os
from fcntl import LOCK_EX, LOCK_NB, LOCK_UN

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.file_locks import abandoned, blocks, lockers
from fixtures.fileops import CREATE, DISK, MIB, actors, disconnected, exported, seen_from
from fixtures.files import DATA, mounted
from fixtures.outages import HEARD, LOST
from fixtures.strangers import configure

REFUSALS = 1000000

LOGGER = program_text("files/kept/logger.py")
COUNT = DATA + "/count"

ORDER = program_text("files/kept/order.py")

# Writes more than the disk holds, and exits without close().
OVERFLOW = "perl -MPOSIX -e 'syswrite(STDOUT, 1 x 2**20) for 1..19; _exit(0)'"


def logger(cluster, path):
    return cluster[2].start(["python3", "-c", LOGGER, seen_from(2, path), COUNT])


def await_lines(cluster, more):
    """Wait until the logger has written MORE lines, and return their total."""
    def count():
        return int(cluster[2].read(COUNT) or 0)
    goal = count() + more
    return until(lambda: f"{count()} of {goal} lines", lambda: count() >= goal and count())


@scenario("files/kept/shutdown", cpus=2, slow=True, debug=True)
def shutdown(cluster):
    """A server that is switched off under a busy writer has every line that the writer has counted"""
    with mounted(cluster, 1, 2), logger(cluster, DATA + "/log"):
        for _ in range(3):
            await_lines(cluster, 200)
            with fileops.switched_off(cluster, 1):
                lines = len(cluster[1].read(DATA + "/log")) // len("line\n")
                cluster[2].until(COUNT, rf"^{lines}$", LONG)


@scenario("files/kept/freeze", cpus=2, slow=True, debug=True)
def freeze(cluster):
    """A disk that is frozen under a busy writer has all its lines, and can be read"""
    with exported(cluster, 2), logger(cluster, DISK + "/log"):
        for _ in range(3):
            written = await_lines(cluster, 200)
            cluster[1].must(["fsfreeze", "-f", DISK])
            try:
                lines = int(cluster[1].shell(f"wc -l <{DISK}/log", HEARD))
            finally:
                cluster[1].must(["fsfreeze", "-u", DISK])
            expect(f"{lines} of {written} lines are in the frozen file", True, lines >= written, 1)


@scenario("files/kept/damaged", cpus=2, slow=True)
def damaged(cluster):
    """A file that has lost data replaces no other one, until a user has seen the error"""
    client, place = cluster[2], seen_from(2)

    def attempt(command, script):
        done = client.run(["sh", "-ec", f"cd {place}; {script}"])
        expect(f"{command} reports the loss: {done}", True, "No space left" in done["err"], 2)
        expect("the good file", "good\n", cluster[1].read(DISK + "/file"), 1)

    with exported(cluster, 2, tmpfs="size=17M"):
        for remedy in (": >new && mv new file", "! sync new && mv new file"):
            cluster[1].shell(f"cd {DISK}; rm -f new file; echo good >file")
            client.shell(f"{OVERFLOW} >{place}/new")
            cluster[1].must(["cksum", DISK + "/new"])
            client.shell("umount -R /mfs; mount -t mfs mfs /mfs")
            attempt("ln", "ln new backup")
            attempt("a rename after a link", "perl -e 'link qq(new), qq(x) or rename qq(new), qq(y) or die $!'")
            attempt("a repeated mv", "mv new file || mv new file")
            client.shell(f"cd {place}; {remedy}")
            expect("the names", ["file"], cluster[1].list(DISK), 1)


@scenario("files/kept/new-rights", cpus=2, slow=True)
def new_rights(cluster):
    """Root's open file loses its access with root_squash, and an open that has waited gets no lease"""
    with mounted(cluster, 1, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        for name in ("private", "waiting"):
            server("put", name, "old")
        server("chmod", "private", 0o600)
        fd = client.open("private")
        cluster[1].write("/proc/hpc/admin/export", "root_squash")
        server("cat", "private", gives="old")
        client("write", fd, "new", gives="EACCES")
        client("pread", fd, 0, 3, gives="EACCES")
        cluster[1].write("/proc/hpc/admin/export", "no_root_squash")

        lease = program_text("files/kept/new_rights.py")
        with cluster[1].start(["python3", "-c", lease, DATA + "/waiting"]) as holder:
            holder.expect("^leased")
            fd = client.open("waiting", os.O_RDWR)
        client("write", fd, "new", gives="EROFS")
        server("cat", "waiting", gives="old")


@scenario("files/kept/readers", nodes=3, cpus=2, long=True, debug=True)
def readers(cluster):
    """Reading, renaming and opening a file during an outage do not cost its writer any data"""
    names = ("listed", "read", "rotated", "opened", "mapped", "changed")
    with mounted(cluster, 1, 2, 3), actors(cluster, 1, 2, 3, path=DATA) as (server, client, other):
        for name in names:
            server("put", name, "old")
        with fileops.armed(cluster[1], "file-writeback", REFUSALS):
            files = {name: client.dirty(name, "new") for name in names if name != "mapped"}
            files["mapped"] = client.map("mapped")
            client("store", files["mapped"], 0, "new")
            with disconnected(cluster, 2):
                cluster[1].must(["ls", "-l", DATA], LONG)
                other("cat", "read", gives="old")
                server("rename", "rotated", "rotated.1")
                server("chmod", "rotated.1", 0o444)
                server("close", server.open("opened"))
                server("load", server.map("mapped"), 0, 3, gives="old")
                server("put", "changed", "other")
        client("fsync", files.pop("changed"), gives="EIO")
        other("cat", "changed", gives="other")
        for name, fd in files.items():
            client("pwrite", fd, 3, "er")
            client("close", fd)
            other("cat", name.replace("rotated", "rotated.1"), gives="newer")


@scenario("files/kept/turns", nodes=3, cpus=2, long=True)
def turns(cluster):
    """A recalled file is written back before the backlog of a large one, and that backlog is bounded"""
    def waits_in(actor, function):
        cluster[2].until(f"/proc/{actor.process.pid}/stack", function, LONG)

    with (exported(cluster, 2, tmpfs="size=80M"), actors(cluster, 1, 2, 2) as (server, copier, client),
          contextlib.ExitStack() as stack):
        large, small = copier.open("large"), client.open("small")
        with fileops.armed(cluster[1], "file-writeback", REFUSALS):
            copier.send("fill", large, 40 * MIB)
            waits_in(copier, "mfs_limit_backlog")
            # The copy ends here, so all its remaining data is ahead of the small file.
            cluster[2].must(["kill", "-STOP", str(copier.process.pid)])
            client("fill", small, 3 * MIB)
            client.send("fsync", small)
            waits_in(client, "mfs_write_back")
            # The server's events show the order of the writes.
            watch = ["python3", "-c", ORDER, DISK]
            watcher = stack.enter_context(cluster[1].start(watch))
            watcher.expect("^watching")
        client.returns(0)
        cluster[2].must(["sync", "-f", seen_from(2)], LONG)
        server("put", "end", "end")
        order = watcher.expect(r"^.* end$").split()
        expect("the last files that were written", ["large", "end"], order[-2:], 1)
        cluster[2].must(["kill", "-CONT", str(copier.process.pid)])
        copier.returns(0)
        server("size", "small", gives=3 * MIB)
        server("size", "large", gives=40 * MIB)


@scenario("files/kept/slow-shutdown", nodes=3, cpus=2, long=True)
def slow_shutdown(cluster):
    """setpe -off extends the timeout of its unit while a client writes back over a slow link"""
    server, socket = cluster[1], DATA + "/notify"
    with (mounted(cluster, 1, 2), actors(cluster, 2, path=DATA) as (client,),
          server.start(["socat", "-u", "UNIX-RECV:" + socket, "-"]) as systemd):
        table = server.read("/proc/hpc/admin/config").splitlines()
        until(lambda: "no socket", lambda: "notify" in server.list(DATA))
        cluster.omlab("limit", 1, "--rate", "8mbit")
        try:
            with fileops.armed(server, "file-writeback", REFUSALS):
                client("fill", client.open("large"), 12 * MIB)
            server.must(["env", "NOTIFY_SOCKET=" + socket, "setpe", "-off"], LOST)
            systemd.expect("^EXTEND_TIMEOUT_USEC=90000000$")
            expect("the size", f"{12 * MIB}\n", server.must(["stat", "-c", "%s", DATA + "/large"]), 1)
        finally:
            cluster.omlab("limit", 1)
            configure(server, lambda lines: table + lines)
            cluster.whole()


@scenario("files/kept/other-locks", nodes=3, cpus=2, long=True, debug=True)
def other_locks(cluster):
    """A killed write delays only the locks that were held at that time"""
    flock = ["flock", "--nonblock", seen_from(2, DATA + "/later"), "true"]
    with exported(cluster, 2), actors(cluster, 1, 2, path=DATA) as (server, client):
        held = client.open("held")
        client("flock", held, LOCK_EX)
        with abandoned(cluster):
            client("flock", held, LOCK_UN)
            for _ in range(2):
                cluster[2].must(flock, HEARD)
            cluster[2].must(["sqlite3", seen_from(2, DATA + "/db"), "create table t(x); select * from t"], HEARD)
            waiting = server.open("held")
            server("flock", waiting, LOCK_EX | LOCK_NB, gives="EAGAIN")
        server("flock", waiting, LOCK_EX)


@scenario("files/kept/waiting-downgrade", nodes=3, cpus=2, long=True)
def waiting_downgrade(cluster):
    """A downgrade that waits at the server admits no reader before a killed write is over"""
    with lockers(cluster) as (server, client):
        server("main", 0, "write", 1, 1, 1)
        client("main", 0, "write", 0, 1, 1)
        client.send("main", 0, "read", 0, 2, 1)
        cluster[1].until("/proc/locks", "->", LONG)
        with abandoned(cluster):
            server("main", 0, "unlock", 1, 1, 1)
            cluster[1].until("/proc/locks", r"READ\s.* 1 1$", LONG)
            blocks(server, 0, "read", 0, 1, 1)
            cluster[1].until("/proc/locks", "->", LONG)
        client.returns(0)
        server.returns(0)


@scenario("files/kept/polled-renames", nodes=3, cpus=2, long=True)
def polled_renames(cluster):
    """Clients that poll two directories do not starve a rename between them"""
    rounds = 30
    with mounted(cluster, 1, 2, 3), actors(cluster, 1, 2, 3, path=DATA) as (server, *pollers):
        server("put", "one/job", "data")
        for poller, name in zip(pollers, ("one", "two"), strict=True):
            server("put", name + "/polled", "data")
            poller.send("until", DATA + "/stop", "size", name + "/polled")
        for _ in range(rounds):
            server("rename", "one/job", "two/job")
            server("rename", "two/job", "one/job")
        for poller in pollers:
            poller.node.must(["touch", DATA + "/stop"])
            poller.result(LOST)


@scenario("files/kept/killed-fault", nodes=3, cpus=2, long=True)
def killed_fault(cluster):
    """SIGKILL ends a read of a mapping through /proc while its page is read ahead from a silent node"""
    script = program_text("files/kept/killed_fault.py")
    with mounted(cluster, 1, 2), actors(cluster, 1, path=DATA) as (server,):
        fd = server.open("file", CREATE)
        server("fill", fd, MIB)
        server("close", fd)
        with cluster[2].start(["python3", "-c", script, seen_from(2, DATA + "/file")], tty=True) as reader:
            reader.expect("^mapped")
            with disconnected(cluster, 2):
                reader.type("\n")
                cluster[2].until(f"/proc/{reader.pid}/stack", "fault_page", LONG)
                cluster[2].must(["kill", "-9", str(reader.pid)])
                expect("status", -9, reader.finish(HEARD)["status"], 2)

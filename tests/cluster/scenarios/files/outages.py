# SPDX-License-Identifier: GPL-2.0-only
"""Accidents of nodes that use each other's files: what fsync() has promised is there, and nothing is lost in silence."""

import contextlib
import fcntl
import functools
import time

from clustertest.failed import Failed, expect
from clustertest.kit import program_text, with_arguments
from clustertest.patience import until
from clustertest.scenario import add, scenario
from fixtures import fileops
from fixtures.file_exerciser import exercised, faults, kills, revocation
from fixtures.fileops import actors, disconnected
from fixtures.files import DATA, mounted
from fixtures.members import switched
from fixtures.outages import FILE, HEARD, LOST, SMALL, has, recording, retransmitted, stopped
from fixtures.processes import FULL
from fixtures.strangers import configure


def full_disk(phase):
    """The disk is full until every node has seen an error."""
    def noticed():
        # The workloads free space, so fill it repeatedly.
        fileops.fill_disk(phase.cluster[1])
        return all(phase.command("errors"))
    until(lambda: f"errors by node: {phase.command('errors')}", noticed)
    fileops.free_disk(phase.cluster[1])


def short_outage(phase):
    """A client is disconnected until packets have been lost."""
    client = phase.cluster[phase.victim]
    with disconnected(phase.cluster, phase.victim):
        before = retransmitted(client)
        until(lambda: "no segment was lost", lambda: retransmitted(client) > before)


# Disturbances, each with the exerciser's policy for errors and acknowledgments.
SHORT = ((kills, "strict"), (full_disk, "space"), (short_outage, "outage"))

about = "no acknowledged write of three nodes is lost: "
add("files/some/exercised", about + "signals, a full disk, an outage",
    functools.partial(exercised, SHORT, 4), nodes=3, cpus=2, slow=True)
add("files/some/killed-writers", about + "signals", functools.partial(exercised, SHORT[:1], 1), nodes=3, cpus=2)


def expiry(phase):
    """A client is disconnected until it loses its session and locks."""
    cluster = phase.cluster
    with (switched(cluster[1], silence_ms=10000),
          actors(cluster, 1, phase.victim, path=phase.path) as (server, client)):
        client("flock", client.open("sentinel"), fcntl.LOCK_EX)
        with disconnected(cluster, phase.victim):
            server.send("flock", server.open("sentinel"), fcntl.LOCK_EX)
            server.returns(0, LOST)
            phase.running[1]("progress", phase.rounds)


def client_reboot(phase):
    """A client loses power."""
    with disconnected(phase.cluster, phase.victim):
        phase.retire(phase.victim)
        fileops.reboot(phase.cluster, phase.victim)
    fileops.await_server(phase.cluster[phase.victim])


def server_reboot(phase):
    """The server loses power."""
    with disconnected(phase.cluster, 2, 3):
        phase.retire(1)
        fileops.reboot_server(phase.cluster)


ALL = (*SHORT, (faults, "strict"), (revocation, "outage"), (expiry, "outage"),
       (client_reboot, "outage"), (server_reboot, "crash"))

add("files/many/exercised", about + "also revoked leases, expired sessions and reboots",
    functools.partial(exercised, ALL, 8), nodes=3, cpus=2, long=True)
add("files/many/contended", about + "a long run in which no call may fail",
    functools.partial(exercised, ((kills, "strict"),) * 2, 60), nodes=3, cpus=2, long=True)


def same(cluster):
    """Both nodes see the same. Data that fsync() has not promised may arrive as late as now."""
    before, there, after = (cluster[number].read(place + FILE) for number, place in ((1, ""), (2, "/mfs/1"), (1, "")))
    if there != before:
        expect("the file there", after, there, 2)


def cut_off(seconds, cluster):
    """The file's node goes on before the network is back: the program that wrote is told of what is lost."""
    with mounted(cluster, 1, 2), recording(cluster[2]) as process:
        cluster.cut(2)
        try:
            time.sleep(seconds)
            cluster[1].must(["stat", FILE], HEARD)
        finally:
            cluster.heal(2)
            cluster.whole()
        word, kept = stopped(process)
        if word not in ("end", "error EIO"):
            raise Failed("last word: " + word, 2, process.command)
        has(cluster[1], kept)
        same(cluster)


for seconds in (15, 90):
    add("files/many/cut-%d" % seconds, "the network is gone for %d seconds: a program is told of what is lost" % seconds,
        functools.partial(cut_off, seconds), cpus=2, long=True)

TREE = program_text("files/outages/tree.sh")
COUNT_SENDS = program_text("files/outages/count_sends.sh")


def sends(node, script):
    """Return the lines that a script prints, and the number of its socket sends."""
    *lines, count = node.must(["sh", "-ec", COUNT_SENDS, script]).splitlines()
    return lines, int(count)


@scenario("files/cached", cpus=2, slow=True)
def cached(cluster):
    """What a node has looked at it knows: a second git status asks nobody"""
    look = "cd %s/one; GIT_OPTIONAL_LOCKS=0 git status --short; cksum a/b/passwd a/*.conf"
    with mounted(cluster, 1, 2):
        _, cold = sends(cluster[2], with_arguments(TREE, DATA))
        expect("requests are counted", True, cold > 0, 2)
        lines, warm = sends(cluster[2], look % ("/mfs/1" + DATA))
        expect("requests for cached files", 0, warm, 2)
        expect("status and checksums", cluster[1].shell(look % DATA).splitlines(), lines, 2)


@scenario("files/cut", cpus=2)
def cut(cluster):
    """The network between a program and its file is gone for a moment: nothing is lost"""
    with mounted(cluster, 1, 2), recording(cluster[2]) as process:
        cluster.cut(2)
        try:
            before = retransmitted(cluster[2])
            until(lambda: "no segment was lost", lambda: retransmitted(cluster[2]) > before)
        finally:
            cluster.heal(2)
        cluster[1].must(["stat", FILE], HEARD)
        word, kept = stopped(process)
        expect("last word", "end", word, 2)
        has(cluster[1], kept)


@contextlib.contextmanager
def small(node):
    """A file system of 8 MiB."""
    node.shell(f"truncate -s 8M {SMALL}.img && mkfs.ext4 -q {SMALL}.img && mkdir {SMALL} && mount {SMALL}.img {SMALL}")
    try:
        yield
    finally:
        node.shell(f"umount {SMALL}; rm -r {SMALL} {SMALL}.img")


def copy(mebibytes):
    """A program of another node that writes there."""
    return ["dd", "if=/dev/zero", "of=/mfs/1%s/f" % SMALL, "bs=64k", "count=%d" % (16 * mebibytes), "conv=fsync"]


@scenario("files/full", cpus=2, debug=True)
def full(cluster):
    """The disk of a file's node is full: the program that writes is told"""
    with small(cluster[1]), mounted(cluster, 1, 2):
        result = cluster[2].run(copy(16))
        if not result["status"] or "No space left" not in result["err"]:
            raise Failed("no word of a full disk: %s" % result, 2, " ".join(copy(16)))
        cluster[1].must(["rm", SMALL + "/f"])
        cluster[2].must(copy(1))
        expect("size", str(1 << 20), cluster[1].must(["stat", "-c%s", SMALL + "/f"]).strip(), 1)


@scenario("files/quota", cpus=2)
def quota(cluster):
    """A user has no more room on a file's node: his program is told, and others write there"""
    home = cluster[1]
    home.shell(f"mkdir {SMALL} && mount -t tmpfs -o mode=1777,usrquota,usrquota_block_hardlimit=1M small {SMALL}")
    try:
        with mounted(cluster, 1, 2):
            run = ["setpriv", "--reuid=1000", "--clear-groups", *copy(4)]
            result = cluster[2].run(run)
            if not result["status"] or "quota exceeded" not in result["err"]:
                raise Failed("no word of the quota: %s" % result, 2, " ".join(run))
            cluster[2].must(["dd", "if=/dev/zero", "of=/mfs/1%s/g" % SMALL, "bs=64k", "count=64", "conv=fsync"])
    finally:
        home.shell(f"umount {SMALL}; rmdir {SMALL}")


@scenario("files/frozen", cpus=2)
def frozen(cluster):
    """A file system is frozen for a while: who writes there waits, and the node's other files can be used"""
    with small(cluster[1]), mounted(cluster, 1, 2):
        cluster[1].must(["fsfreeze", "-f", SMALL])
        try:
            writer = cluster[2].start(copy(1))
            cluster[2].must(["cat", "/mfs/1/etc/fstab"], HEARD)
        finally:
            cluster[1].must(["fsfreeze", "-u", SMALL])
        with writer:
            expect("status", 0, writer.finish()["status"], 2)


@scenario("files/broken", cpus=2)
def broken(cluster):
    """The disk of a file's node fails while a program of another node writes: the program is told"""
    room = SMALL + ".disk"
    make = f"mkdir {room} && mount -t tmpfs -o size=4M disk {room} && truncate -s 16M {room}/img && mkfs.ext4 -q {room}/img"
    cluster[1].shell(f"{make} && mkdir {SMALL} && mount {room}/img {SMALL}")
    try:
        with mounted(cluster, 1, 2):
            result = cluster[2].run(copy(8))
            if not result["status"] or "fsync failed" not in result["err"]:
                raise Failed("no word of a broken disk: %s" % result, 2, " ".join(copy(8)))
            cluster[2].must(["cat", "/mfs/1/etc/fstab"], HEARD)
    finally:
        cluster[1].shell(f"umount {SMALL}; umount {room}; rmdir {SMALL} {room}")


@scenario("files/unmounted", cpus=2, debug=True)
def unmounted(cluster):
    """/mfs is not unmounted while it is used; taken out of sight, it goes on for those who use it"""
    with mounted(cluster, 1, 2), recording(cluster[2]) as process:
        expect("status", 32, cluster[2].run(["umount", "/mfs/1"])["status"], 2, "umount /mfs/1")
        cluster[2].must(["umount", "-l", "/mfs/1"])
        process.expect(r"^kept \d+")
        word, kept = stopped(process)
        expect("last word", "end", word, 2)
        has(cluster[1], kept)


@scenario("files/restarted", cpus=2)
def restarted(cluster):
    """Switching openMosix off and on at the server does not disturb a writer"""
    with mounted(cluster, 1, 2), recording(cluster[2]) as process:
        table = cluster[1].read("/proc/hpc/admin/config").splitlines()
        cluster[1].write("/proc/hpc/admin/mospe", "0")
        configure(cluster[1], lambda lines: table + lines)
        cluster.whole()
        word, kept = stopped(process)
        expect("last word", "end", word, 2)
        has(cluster[1], kept)
        same(cluster)


@scenario("files/many/gone", cpus=2, long=True)
def gone(cluster):
    """A node that has a file cached and locked is lost: others have both after a while"""
    with mounted(cluster, 1, 2), contextlib.ExitStack() as ends_all:
        process = ends_all.enter_context(recording(cluster[2]))
        lock = ends_all.enter_context(cluster[2].start(["flock", "/mfs/1" + FILE, "sh", "-c", "echo has; sleep 999"]))
        lock.expect("^has")
        kept = int(process.expect(r"^kept \d+").split()[1])
        cluster.kill(2)
        try:
            cluster[1].must(["stat", FILE], HEARD)
            has(cluster[1], kept)
            cluster[1].must(["flock", FILE, "true"], LOST)
        finally:
            cluster.start(2)
            cluster.whole()
            cluster[2].shell("mkdir -p /mfs; mount -t mfs mfs /mfs")


LARGE = program_text("files/outages/large.sh")


@scenario("files/many/short", cpus=2, long=True)
def short(cluster):
    """Memory is short on both sides while each node writes to the other's disk: it takes longer, and is right"""
    with mounted(cluster, 1, 2), contextlib.ExitStack() as ends_all:
        for number in (1, 2):
            ends_all.enter_context(cluster[number].start(["python3", "-c", FULL])).expect("^full$", 120)
        scripts = [with_arguments(LARGE, number, 3 - number, DATA) for number in (1, 2)]
        busy = [ends_all.enter_context(cluster[number].start(["sh", "-ec", scripts[number - 1]])) for number in (1, 2)]
        for number, process in enumerate(busy, 1):
            result = process.finish(900)
            expect("status, and complaints", (0, ""), (result["status"], result["err"]["text"]), number, scripts[number - 1])


CIRCLE = program_text("files/outages/circle.sh")


@scenario("files/circle", nodes=3, cpus=2, slow=True)
def circle(cluster):
    """Three nodes change each other's files, in the same directories: none waits for ever"""
    with mounted(cluster, 1, 2, 3), contextlib.ExitStack() as ends_all:
        for number in (1, 2, 3):
            cluster[number].shell("touch %s/last" % DATA)
        script = [with_arguments(CIRCLE, DATA, number) for number in (1, 2, 3)]
        busy = [ends_all.enter_context(cluster[number].start(["sh", "-ec", script[number - 1]])) for number in (1, 2, 3)]
        for number, process in enumerate(busy, 1):
            result = process.finish(LOST)
            expect("status, and complaints", (0, ""), (result["status"], result["err"]["text"]), number, "the circle")

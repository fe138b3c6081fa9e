# SPDX-License-Identifier: GPL-2.0-only
"""Accidents of every day, which cost nobody a process: a network that is gone for a while, a node that stands still."""

import contextlib
import functools
import signal
import time

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.scenario import add, same, scenario, unmoved
from fixtures.faults import SILENCE, SLEEP, copying, reference, suspend
from fixtures.files import DATA, mounted
from fixtures.members import switched

OUTAGE = 90  # seconds: a switch reboots
BRIEF = 12   # seconds: longer than a control connection survives
STALL = 20   # seconds: a node is short of memory

READER = program_text("accident/reader.py")
FILE = "/usr/lib/x86_64-linux-gnu/libcrypto.so.3"

BLOCKED = program_text("accident/blocked.py")
# Forks until SIGTERM, so that the outage is likely to catch a child that is connecting to its deputy.
FORKS = "trap 'exit 0' TERM; echo ready; while :; do (:) || exit; done"


def cut(seconds, cluster):
    """The network of node 2 is gone for a while."""
    cluster.cut(2)
    time.sleep(seconds)
    cluster.heal(2)


def stall(cluster):
    """Node 2 stands still for a while."""
    cluster.omlab("stall", 2, STALL)


def sleep(cluster):
    """Each node falls asleep as far as its programs are concerned, and wakes up again."""
    for node in (cluster[1], cluster[2]):
        suspend(node)


def survived(accident, mib, cluster):
    """Processes compute there, wait in read(), fetch pages of a file, and are on their way: all of them go on."""
    home, mover = cluster[1], [probe("memory"), str(mib)]
    wanted = reference(cluster, mover)
    reader = ["python3", "-c", READER, FILE]
    read = unmoved(cluster, "accident", lambda: home.run([*reader, "stop"]))
    with contextlib.ExitStack() as ends_all:
        jobs = [ends_all.enter_context(home.start([probe(name)])) for name in ("compute", "pipe")]
        for job in jobs:
            job.ready()
            job.move(2)
        reads = ends_all.enter_context(home.start(reader))
        reads.expect("reads")
        reads.move(2)
        moves = ends_all.enter_context(home.start(mover))
        moves.ready()
        home.write("/proc/%d/goto" % moves.pid, "2")
        copying(moves)
        accident(cluster)
        cluster.whole()
        home.must(["kill", "-USR1", str(reads.pid)])
        for job in (*jobs, moves):
            job.alive()
        for job in jobs:
            same(home, job.command, reference(cluster, [job.command]), job.finish())
        same(home, moves.command, wanted, moves.finish())
        result = reads.finish()
        expect("status and output of the reader", (0, read["out"]), (result["status"], result["out"]["text"]), 1, reads.command)


for name, accident, seconds, about in (
        ("cable", functools.partial(cut, BRIEF), BRIEF, "The network is gone"),
        ("outage", functools.partial(cut, OUTAGE), OUTAGE, "The network is gone"),
        ("stall", stall, STALL, "A node stands still"),
        ("sleep", sleep, SLEEP, "Each node sleeps")):
    add("accident/" + name, "%s for %d seconds: nobody loses a process" % (about, seconds),
        functools.partial(survived, accident, 64 if name == "cable" else 192), idle=True, long=seconds > BRIEF,
        slow=name == "sleep", alone=name == "outage", debug=name == "cable", cpus=2 if name == "stall" else 1)


@scenario("accident/layout-frozen", cpus=2, slow=True, debug=True)
def layout_frozen(cluster):
    """A node suspends while one thread of a guest holds the layout lock and others wait for it."""
    with cluster[1].start([probe("layout_lock")]) as process:
        process.ready()
        process.move(2)
        process.alive()
        suspend(cluster[2])
        process.alive()
        expect("node", "2", process.where(), 1, process.command)
        expect("exit status", 0, process.finish()["status"], 1, process.command)


def idle_before(limit, idle, outage, cluster):
    """Cut node 2 for OUTAGE seconds, after the guests of both nodes have been IDLE for so many."""
    with contextlib.ExitStack() as ends_all:
        for node in (cluster[1], cluster[2]):
            ends_all.enter_context(switched(node, silence_ms=1000 * limit))
        ends_all.enter_context(mounted(cluster, 1, 2))
        groups = []
        for home, away in ((cluster[1], 2), (cluster[2], 1)):
            cluster[away].must(["chown", "user", DATA])
            sleeper, computer, reader, blocked, forker = jobs = [
                ends_all.enter_context(home.user.start(argv, tty=argv[0] == "python3"))
                for argv in (["sleep", "1000"], [probe("compute")], [probe("pipe")],
                             ["python3", "-Sc", BLOCKED, f"/mfs/{away}{DATA}/log"], ["sh", "-c", FORKS])]
            computer.ready()
            reader.ready()
            blocked.expect("^ready", 120)
            forker.expect("^ready")
            groups.append((home, away, jobs))
        for _, away, jobs in groups:
            for job in jobs:
                job.move(away)
        time.sleep(idle)
        cut(outage, cluster)
        cluster.whole()
        for home, away, jobs in groups:
            expect("nodes of the jobs", [str(away)] * len(jobs), [job.where() for job in jobs], home.number)
            sleeper, computer, reader, blocked, forker = jobs
            computer.alive()
            reader.alive()
            blocked.type("\n")
            home.must(["kill", str(sleeper.pid), str(forker.pid)])
            expect("exit statuses", [-signal.SIGTERM, 0, 0, 0, 0], [job.finish()["status"] for job in jobs],
                   home.number)
            expect("the file", "before after", cluster[away].read(DATA + "/log"), away)


about = "Sleeping, computing, blocked and forking guests survive an outage of %d s after %d idle seconds"
add("accident/idle-short", about % (11, 6) + ", with a shortened limit",
    functools.partial(idle_before, 16, 6, 11), idle=True, slow=True)
add("accident/idle-outage", about % (OUTAGE, 40), functools.partial(idle_before, SILENCE, 40, OUTAGE),
    idle=True, long=True)

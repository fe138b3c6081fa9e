# SPDX-License-Identifier: GPL-2.0-only
"""Accidents of every day, which cost nobody a process: a network that is gone for a while, a node that stands still."""

import contextlib
import functools
import time

from .failed import expect
from .faults import copying, reference
from .kit import probe
from .scenario import add, same, unmoved

OUTAGE = 90  # seconds: a switch reboots
BRIEF = 12   # seconds: longer than a control connection survives
STALL = 20   # seconds: a node is short of memory
SLEEP = 5    # seconds: what a kernel takes for a test of sleeping
FREEZE = 600  # seconds that the freezer may wait

# Reads a file by a mapping, until SIGUSR1: there is always a page that comes from home.
READER = """
import mmap, signal, sys, zlib
told, found = sys.argv[2:], set()
signal.signal(signal.SIGUSR1, lambda *_: told.append("stop"))
with open(sys.argv[1], "rb") as file:
    print("reads", flush=True)
    while not (told and found):
        with mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ) as view:
            found.add(zlib.crc32(view))
print(found)
"""
FILE = "/usr/lib/x86_64-linux-gnu/libcrypto.so.3"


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
        # The freezer waits for the migration in progress, which is slow on a loaded host.
        node.write("/sys/power/pm_freeze_timeout", str(FREEZE * 1000))
        node.write("/sys/power/pm_test", "freezer")
        node.shell("echo freeze > /sys/power/state", FREEZE + SLEEP)
        node.write("/sys/power/pm_test", "none")


def survived(accident, cluster):
    """Processes compute there, wait in read(), fetch pages of a file, and are on their way: all of them go on."""
    home, mover = cluster[1], [probe("memory"), "192"]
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


def register():
    """After them all nodes are there."""
    for name, accident, seconds, about in (
            ("cable", functools.partial(cut, BRIEF), BRIEF, "The network is gone"),
            ("outage", functools.partial(cut, OUTAGE), OUTAGE, "The network is gone"),
            ("stall", stall, STALL, "A node stands still"),
            ("sleep", sleep, SLEEP, "Each node sleeps")):
        add("accident/" + name, "%s for %d seconds: nobody loses a process" % (about, seconds),
            functools.partial(survived, accident), idle=True, long=seconds > BRIEF,
            slow=name == "sleep", alone=name == "outage", debug=name == "cable")

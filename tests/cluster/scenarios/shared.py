# SPDX-License-Identifier: GPL-2.0-only
"""Memory of more than a page that processes share: it stays at home, and a process that touches it returns.

A file with one user migrates with it.
"""

import functools

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import add, scenario
from fixtures.mappings import PROMPTLY
from fixtures.matrix import add_routes

add_routes("shared", cpus=2, debug=True)

KEPT = program_text("shared/kept.py")

# The memory is touched by the program, by a call that home does, and by one that the guest's node would do.
TOUCHES = ("load", "write", "clock", "time")


def quiet(home, process):
    """Wait until it has let its memory alone for long enough."""
    home.until_empty("/proc/%d/cantmove" % process.pid, 60)


def kept(touch, cluster):
    """It moves, hears what others have stored there, and is home for that."""
    home = cluster[1]
    with home.start(["python3", "-c", KEPT, touch], tty=True) as process:
        process.expect(r"^ready\r\n", 60)
        expect("stay reasons", ["shm"], process.proc("cantmove").split(), 1, process.command)
        quiet(home, process)
        process.move(2)
        process.type("\n")
        process.expect(r"^waited\r\n", PROMPTLY)
        expect("where it is", "2", process.where(), 1, process.command)
        process.type("\n")
        process.expect(r"^found child!?\r\n", PROMPTLY)
        expect("exit status", 0, process.finish()["status"], 1, process.command)


for name in TOUCHES:
    add("shared/kept/" + name, "memory that is shared with a child comes into play by a " + name,
        functools.partial(kept, name), cpus=2, slow=name in ("clock", "time"), debug=name == "write")

NEEDS_HOME = program_text("shared/needs_home.py")


@scenario("shared/ordered", cpus=2)
def ordered(cluster):
    """It does what it has come home for, however often it is told to go"""
    home = cluster[1]
    with home.start(["python3", "-c", NEEDS_HOME], tty=True) as process:
        process.expect(r"^ready\r\n", 60)
        quiet(home, process)
        process.move(2)
        with home.start(["sh", "-c", "while echo 2 >/proc/%d/goto; do sleep 0.01; done" % process.pid]):
            process.type("\n")
            process.expect(r"^turns 20\r\n", PROMPTLY)
        expect("exit status", 0, process.finish()["status"], 1, process.command)


TAKEN = program_text("shared/taken.py")


@scenario("shared/taken", cpus=2, debug=True)
def taken(cluster):
    """Others read what it has stored in a file that it maps alone, while it is away and when it has ended there."""
    home = cluster[1]
    path = home.shell("mktemp /var/tmp/taken.XXXXXX").strip()
    home.shell("printf 'old%%8189s' > %s" % path)

    def store(process, text):
        process.move(2)
        process.type(text + "\n")
        process.expect(r"^stored %s\r\n" % text, PROMPTLY)
        expect("where it is", "2", process.where(), 1, process.command)

    def has(text):
        expect("what the file has", text, home.must(["head", "-c3", path]), 1, "head -c3 " + path)

    try:
        with home.start(["python3", "-c", TAKEN, path], tty=True) as process:
            process.expect(r"^ready\r\n", 60)
            store(process, "new")
            has("new")
            home.until("/proc/%d/where" % process.pid, r"^0$", PROMPTLY)
            store(process, "end")
            process.type("\n")
            expect("exit status", 0, process.finish()["status"], 1, process.command)
            has("end")
        with home.start(["python3", "-c", TAKEN, path], tty=True) as process:
            process.expect(r"^ready\r\n", 60)
            store(process, "hit")
            home.must(["kill", "-KILL", str(process.pid)])
            expect("its end", -9, process.finish()["status"], 1, process.command)
            has("hit")
    finally:
        home.must(["rm", path])


MADE = program_text("shared/made.py")


@scenario("shared/made", cpus=2)
def made(cluster):
    """A file that it maps while it is away, and could write to, has its content."""
    home = cluster[1]
    path = home.shell("mktemp /var/tmp/made.XXXXXX").strip()
    home.shell("printf 'old%%8189s' > %s" % path)
    try:
        with home.start(["python3", "-c", MADE, path], tty=True) as process:
            process.expect(r"^ready\r\n", 60)
            process.move(2)
            process.type("\n")
            process.expect(r"^found old\r\n", PROMPTLY)
            expect("exit status", 0, process.finish()["status"], 1, process.command)
    finally:
        home.must(["rm", path])


WITHOUT_LEADER = program_text("shared/without_leader.py")


@scenario("shared/without-leader", slow=True)
def without_leader(cluster):
    """A process with home-resident memory migrates after its main thread has exited."""
    expect("node", "2\n", cluster[1].must(["python3", "-c", WITHOUT_LEADER]), 1)

# SPDX-License-Identifier: GPL-2.0-only
"""Somebody looks at the memory of a process that is away, or changes it."""

import functools

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import add, scenario
from fixtures.processes import PROMPTLY

LOOKED_AT = program_text("life/looked_at/looked_at.py")
LOOKER = program_text("life/looked_at/looker.py")
EACH_OTHER = program_text("life/looked_at/each_other.py")


@scenario("life/looked-at/each-other")
def each_other(cluster):
    """Two that are away copy from each other at the same time: neither waits for the other for long."""
    home, files = cluster[1], ("/tmp/one", "/tmp/two")
    with home.start(["python3", "-c", EACH_OTHER, *files]) as one, \
            home.start(["python3", "-c", EACH_OTHER, *reversed(files)]) as two:
        for process in (one, two):
            process.expect("ready", 60)
            process.move(2)
        home.must(["kill", "-USR1", str(one.pid), str(two.pid)])
        for process in (one, two):
            process.expect("right", PROMPTLY)
        home.must(["kill", "-USR1", str(one.pid), str(two.pid)])
        for process in (one, two):
            expect("exit status", 0, process.finish(PROMPTLY)["status"], 1, process.command)


LOOKED_AT_MOVING = program_text("life/looked_at/looked_at_moving.py")
LOOKER_ON = program_text("life/looked_at/looker_on.py")


@scenario("life/looked-at/moving", nodes=3)
def looked_at_moving(cluster):
    """Somebody reads the memory of a process all the time, which comes and goes: he always gets all of it."""
    home = cluster[1]
    with home.start(["python3", "-c", LOOKED_AT_MOVING]) as process:
        process.expect(r"^at \d+ \d+\n", 60)
        out = process.do("last_line", stream="out").split()
        with home.start(["python3", "-c", LOOKER_ON, str(process.pid), out[1], out[2]]) as looker:
            looker.expect("ready", 60)
            for hop in (2, "home", 2, 3, "home", 3, 2, "home"):
                process.move(hop)
            home.must(["kill", "-USR1", str(looker.pid)])
            result = looker.finish()
            expect("exit status; stderr: %s" % result["err"]["text"], 0, result["status"], 1, looker.command)


def looked_at(how, cluster):
    """Somebody else reaches into a process that is away: reading leaves it there, all else brings it home."""
    home = cluster[1]
    with home.start(["python3", "-c", LOOKED_AT]) as process:
        process.expect(r"^at \d+ \d+\n", 60)
        process.move(2)
        out = process.do("last_line", stream="out").split()
        said = home.must(["python3", "-c", LOOKER, str(process.pid), out[1], out[2], how])
        expect("what the looker says", "right\n", said, 1, "looker " + how)
        expect("where the process is", "2" if how == "read" else "0", process.where(), 1, how)


for how, about in (("read", "reads its memory"), ("write", "writes to its memory"), ("vm", "copies from it")):
    add("life/looked-at/%s" % how, "somebody %s while it is away" % about, functools.partial(looked_at, how),
        debug=how == "write")

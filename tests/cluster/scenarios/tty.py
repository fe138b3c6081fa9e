# SPDX-License-Identifier: GPL-2.0-only
"""A program on a terminal migrates while a user types."""

import functools

from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.scenario import add, unmoved
from fixtures.matrix import ROUTES


def dialogue(home, hops):
    """A shell on a terminal, our probe in its foreground; what the probe said."""
    with home.start(["bash", "--norc", "--noprofile", "-i"], tty=True, env={"PS1": "$ "}) as shell:
        shell.expect(r"\$ $")
        shell.type(probe("tty") + "\n")
        shell.ready()
        for number, hop in enumerate(hops, 1):
            if hop:
                shell.move(hop)
            shell.type("word %d\n" % number)
            shell.expect(r"^line word %d\r$" % number)
            shell.type("\x03")
            shell.expect(r"^(\^C)?interrupt %d\r$" % number)
            shell.do("resize", rows=number + 10, columns=100)
            # The terminal sends the signal before it echoes ^C, so the echo can follow the handler's line.
            shell.expect(r"^(\^C)?size %d 100\r$" % (number + 10))
            shell.type("\x1a")
            shell.expect(r"Stopped")
            shell.expect(r"\$ $")
            shell.type("fg\n")
            shell.expect(r"^resumed %d\r$" % number)
        shell.type("\x04")
        shell.expect(r"^probe-tty: right\r$")
        shell.expect(r"\$ $")
        shell.type("exit $?\n")
        result = shell.finish()
    said = [line.replace("^C", "") for line in result["out"]["text"].replace("\r", "").split("\n")
            if line.replace("^C", "").startswith(("line", "interrupt", "size", "resumed", "probe"))]
    return said, result["status"]


def terminal(route, cluster):
    """The terminal's row of the matrix."""
    home, hops = cluster[1], ROUTES[route]
    reference = unmoved(cluster, ("tty", len(hops)), lambda: dialogue(home, [None] * len(hops)))
    expect("the dialogue differs from that of the unmoved program", reference, dialogue(home, hops),
           home.number, probe("tty"))


for route, hops in ROUTES.items():
    add("tty/%s" % route, "a terminal: reading, ^C, ^Z and fg, its size",
        functools.partial(terminal, route), nodes=3 if "3" in hops else 2, long=route == "twenty")

# SPDX-License-Identifier: GPL-2.0-only
"""System calls return the same results while the connections of the process break or get new keys."""

import functools

from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.scenario import add, scenario, unmoved
from fixtures.calls import THEMES, run
from fixtures.faults import FAULT, points

BREAKS = 60  # how often connections break, and get new keys, while a theme runs


def broken(theme, cluster, cases=(), breaks=BREAKS):
    """The connections of a process break or get new keys whenever it uses them."""
    home = cluster[1]
    reference = unmoved(cluster, ("calls", theme, *cases), lambda: run(home, theme, "here", "0", *cases))
    armed = [(number, point) for number in (1, 2) for point in ("break", "renew")]
    for number, point in armed:
        cluster[number].write(FAULT, "%s %d" % (point, breaks))
    try:
        expect("what it printed", reference, run(home, theme, "about", "2", *cases), home.number,
               probe("calls_" + theme))
        for point in ("break", "renew"):
            expect("how often it has yet to happen", 0, points(home)[point], home.number, "cat " + FAULT)
    finally:
        for number, point in armed:
            cluster[number].write(FAULT, point + " 0")


for theme, what in THEMES.items():
    cpus = 2 if theme in ("threads", "programs") else 1
    add("broken/" + theme, "%s: moved while connections break" % what,
        functools.partial(broken, theme), cpus=cpus, slow=True, long=theme != "io",
        debug=theme == "io")
add("broken/brief", "reads and writes: moved while connections break a few times",
    functools.partial(broken, "io", cases=("reads", "writes"), breaks=5))


@scenario("broken/overlapping", cpus=2, slow=True)
def overlapping(cluster):
    """Jobs survive requests for new keys that overlap each other and broken sockets."""
    home = cluster[1]
    job = f"for turn in 1 2 3 4 5 6; do echo renew 9 >{FAULT}; echo break >{FAULT}; ls / >/dev/null; done; echo done"
    script = f"for job in 1 2 3 4 5 6; do mosrun -2 sh -ec '{job}' & done; wait"
    try:
        expect("output", "done\n" * 6, home.shell(script, 600), home.number, script)
    finally:
        for point in ("break", "renew"):
            home.write(FAULT, point + " 0")

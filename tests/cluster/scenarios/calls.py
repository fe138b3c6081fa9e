# SPDX-License-Identifier: GPL-2.0-only
"""System calls: whatever a moved process asks, the answer is what it gets at home.

The programs are tests/probes/calls_*.c, tables of small cases that print a line for each call. On the route
`there` a case sends itself away again before each call; on `about` it is moved all the time, whatever it is doing.
`brief` is `about` without repetitions. On `standing` it stays at home, and all its threads stand still again and
again, as they do to move.
"""

import difflib
import functools

from clustertest.failed import Failed, expect
from clustertest.kit import probe
from clustertest.scenario import add, scenario, unmoved
from fixtures.calls import THEMES, run

# Each route in words, and its argument: a node, or milliseconds.
ROUTES = {
    "there": ("called away", "2"),
    "about": ("called while moving about", "2"),
    "brief": ("called once while moving about", "2"),
    "standing": ("called while standing still again and again", "10"),
}
# The themes of the quick tier on each route.
QUICK = {
    "there": ("limits",),
    "about": (),
    "brief": ("files", "io", "ipc", "memory", "net", "processes", "signals", "threads", "time"),
    "standing": ("signals", "threads"),
}
# The themes that are not long.
REGULAR = {
    "there": THEMES,
    "about": ("files", "io", "ipc", "memory", "net", "processes", "seccomp", "signals", "threads", "time"),
    "standing": ("signals", "threads"),
}
MOST = 60  # lines of a difference that are shown


@scenario("calls/waits", "waits for futexes with time limits, moved again and again", long=True)
def waits(cluster):
    """What follows a wait that has moved is done once: seen in one run of eight, if it is not."""
    home = cluster[1]
    reference = run(home, "signals", "here", "0", "futexes")
    for _ in range(20):
        expect("what it printed", reference, run(home, "signals", "about", "2", "futexes"), home.number)


def stood(node):
    """How often a process has stood still there for nothing."""
    return int(node.read("/proc/hpc/admin/halt").split()[1])


def calls(theme, route, cluster):
    """A theme on a route."""
    home = cluster[1]
    reference = unmoved(cluster, ("calls", theme), lambda: run(home, theme))
    before = stood(home)
    result = run(home, theme, route, ROUTES[route][1])
    if route == "standing" and stood(home) == before:
        raise Failed("no process stood still", home.number, probe("calls_" + theme))
    if result != reference:
        lines = list(difflib.unified_diff(reference, result, "unmoved", "moved", n=1, lineterm=""))
        raise Failed("\n".join(["answers differ:"] + lines[:MOST]), home.number, probe("calls_" + theme))


for theme, what in THEMES.items():
    cpus = 2 if theme in ("threads", "programs") else 1
    for route, (about, _) in ROUTES.items():
        if route == "brief" and theme not in QUICK[route]:
            continue
        add("calls/%s/%s" % (theme, route), "%s: %s" % (what, about),
            functools.partial(calls, theme, route), cpus=cpus,
            slow=theme not in QUICK[route], long=theme not in REGULAR.get(route, THEMES),
            debug=route == "about" and theme in ("threads", "memory"))

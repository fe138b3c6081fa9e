# SPDX-License-Identifier: GPL-2.0-only
"""System calls: whatever a moved process asks, the answer is what it gets at home.

The programs are tests/probes/calls_*.c, tables of small cases that print a line for each call. On the route
`there` a case sends itself away again before each call; on `about` it is moved all the time, whatever it is doing.
On `standing` it stays at home, and all its threads stand still again and again, as they do to move.
"""

import difflib
import functools

from .failed import Failed, expect
from .faults import FAULT, points
from .kit import probe
from .scenario import add, unmoved

THEMES = {
    "faults": "faults of the program, and mappings of many kinds",
    "files": "files by their names, and who holds them",
    "io": "buffers, vectors, pipes, polling",
    "ipc": "semaphores, messages, segments, queues",
    "memory": "the address space",
    "limits": "the address space under limits",
    "net": "sockets and network interfaces",
    "processes": "who they are, what they may, whose children they are",
    "programs": "making processes, beginning programs, and what /proc says",
    "seccomp": "seccomp filters and their actions",
    "signals": "signals, and calls that wait for something",
    "terminals": "settings, lines made of bytes, sessions",
    "threads": "who waits for whom, and how they end",
    "time": "clocks, sleeping, timers, time limits",
}

# Each route in words, and its argument: a node, or milliseconds.
ROUTES = {
    "there": ("called away", "2"),
    "about": ("called while moving about", "2"),
    "standing": ("called while standing still again and again", "10"),
}
# The themes of the quick tier on each route.
QUICK = {
    "there": ("limits", "signals"),
    "about": ("files", "io", "ipc", "memory", "net", "processes", "threads", "time"),
    "standing": ("signals", "threads"),
}
# The themes that are not long.
REGULAR = {
    "there": THEMES,
    "about": ("files", "io", "ipc", "memory", "net", "processes", "seccomp", "signals", "threads", "time"),
    "standing": ("signals", "threads"),
}
MOST = 60  # lines of a difference that are shown
BREAKS = 60  # how often connections break, and get new keys, while a theme runs


def run(home, theme, *route):
    """What the program printed, line by line."""
    with home.start([probe("calls_" + theme), *route]) as process:
        result = process.finish(600)
    expect("stderr", "", result["err"]["text"], home.number, process.command)
    expect("exit status", 0, result["status"], home.number, process.command)
    expect("all of the output was kept", len(result["out"]["text"]), result["out"]["size"])
    return result["out"]["text"].splitlines()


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


def waits(cluster):
    """What follows a wait that has moved is done once: seen in one run of eight, if it is not."""
    home = cluster[1]
    reference = run(home, "signals", "here", "0", "futexes")
    for _ in range(20):
        expect("what it printed", reference, run(home, "signals", "about", "2", "futexes"), home.number)


def broken(theme, cluster):
    """The connections of a process break or get new keys whenever it uses them."""
    home = cluster[1]
    reference = unmoved(cluster, ("calls", theme), lambda: run(home, theme))
    armed = [(number, point) for number in (1, 2) for point in ("break", "renew")]
    for number, point in armed:
        cluster[number].write(FAULT, "%s %d" % (point, BREAKS))
    try:
        expect("what it printed", reference, run(home, theme, "about", "2"), home.number, probe("calls_" + theme))
        for point in ("break", "renew"):
            expect("how often it has yet to happen", 0, points(home)[point], home.number, "cat " + FAULT)
    finally:
        for number, point in armed:
            cluster[number].write(FAULT, point + " 0")


def register():
    """All themes on all routes."""
    add("calls/waits", "waits for futexes with time limits, moved again and again", waits, long=True)
    for theme, what in THEMES.items():
        cpus = 2 if theme in ("threads", "programs") else 1
        for route, (about, _) in ROUTES.items():
            add("calls/%s/%s" % (theme, route), "%s: %s" % (what, about),
                functools.partial(calls, theme, route), cpus=cpus,
                slow=theme not in QUICK[route], long=theme not in REGULAR[route],
                debug=route == "about" and theme in ("threads", "memory"))
        add("broken/" + theme, "%s: moved while connections break" % what,
            functools.partial(broken, theme), cpus=cpus, long=theme != "io",
            debug=theme == "io")

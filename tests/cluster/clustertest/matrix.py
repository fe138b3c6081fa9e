# SPDX-License-Identifier: GPL-2.0-only
"""The matrix: every kind of state on every route, compared with the same program unmoved."""

import functools

from .failed import expect
from .kit import probe
from .scenario import add, same, unmoved

ROUTES = {
    "round": ("2", "3", "home", "2"),
    "twenty": ("2", "home") * 20,
}

PROBES = {
    "compute": "computing: integers, SSE, x87, rounding modes, thread-local storage",
    "avx": "vector registers",
    "pipe": "pipes, blocked in read and in write",
    "parts": "blocking writes in parts, and waits for a time",
    "tcp": "a TCP connection",
    "sleep": "sleeping, and time that never runs back",
    "siginfo": "signal handlers: queued signals with their siginfo, to process and thread, our own signals",
    "restart": "signal handlers: system calls restarted or interrupted",
    "interrupt": "signal handlers: blocked calls interrupted at any moment",
    "answer": "signal handlers: a signal while the answer of a call is put into memory",
    "barrier": "signal handlers: faults that note which memory is written to",
    "altstack": "signal handlers: faults, alternate stack, siglongjmp, changed registers",
    "sigmask": "signal handlers: masks, nesting, pending, sigsuspend, sigtimedwait",
    "clocks": "the time of day",
    "asking": "asking for the time without a pause",
    "timers": "timers: setitimer, timer_create, timerfd, alarm",
    "cheap": "calls that cost nothing: the time, CPU time, the process's id, the signal mask",
    "cputime": "CPU time and the timers on it, the peak of memory",
    "append": "appending to a file",
    "mapfile": "mapped files, read-only and private",
    "shared": "shared memory with a single mapper",
    "family": "processes that share memory, and use it all the time",
    "model": "memory of all kinds, beside a model of what is in it",
    "whole": "one call for megabytes: files, pipes, sockets",
    "heap": "the layout of the address space changes while away",
    "merge": "mappings that can merge again after a split",
    "paths": "relative paths, umask, identity",
    "stack": "a deep stack that grows while away",
    "memory": "much memory",
    "fork": "fork and wait",
    "exec": "exec",
}

# The probes that have children or share memory.
PARALLEL = ("shared", "family", "fork", "exec")
# The probes that `make test` has no time for.
SLOW = ("parts", "barrier", "asking", "cputime", "append", "model", "whole", "stack")


def travel(home, argv, hops):
    """Run a probe along the hops; its result."""
    with home.start(argv) as process:
        process.ready()
        for hop in hops:
            process.move(hop)
            process.alive()
        if not hops:
            process.alive()
        return process.finish()


def state(argv, route, cluster):
    """One cell of the matrix."""
    home = cluster[1]
    reference = unmoved(cluster, tuple(argv), lambda: travel(home, argv, ()))
    same(home, " ".join(argv), reference, travel(home, argv, ROUTES[route]))


# The terminal needs somebody who types.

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
            shell.expect(r"^size %d 100\r$" % (number + 10))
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


def register():
    """All cells."""
    for route, hops in ROUTES.items():
        nodes, long = 3 if "3" in hops else 2, route == "twenty"
        for name, about in PROBES.items():
            argv = [probe(name), "64"] if name == "memory" else [probe(name)]
            add("%s/%s" % (name, route), about, functools.partial(state, argv, route), nodes,
                alone=name == "interrupt", cpus=2 if name in PARALLEL else 1, slow=name in SLOW,
                long=long)
        add("tty/%s" % route, "a terminal: reading, ^C, ^Z and fg, its size",
            functools.partial(terminal, route), nodes, long=long)
    add("memory/large", "half of a node's memory",
        functools.partial(state, [probe("memory"), "512"], "round"), 3, long=True)

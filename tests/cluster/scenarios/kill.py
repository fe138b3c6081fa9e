# SPDX-License-Identifier: GPL-2.0-only
"""SIGKILL at home ends a migrated process in every state."""

import functools

from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.scenario import add, scenario
from fixtures.processes import PROMPTLY


def gone(cluster, process, since):
    """The process has ended by SIGKILL, and nothing of it is left anywhere."""
    expect("exit status", -9, process.finish(PROMPTLY)["status"], 1, "kill -9 %s" % since)
    for node in cluster.nodes.values():
        node.until_empty("/proc/hpc/remote", PROMPTLY)
        node.shell("timeout %d sh -c 'while grep -qs ^Uid:.4294901760 /proc/[0-9]*/status; do :; done'" % PROMPTLY)


def killed(name, cluster):
    """kill -9 at home ends it at once, wherever it is and whatever it does."""
    home, starts = cluster[1], log_ends(cluster)
    for hops in (("2",), ("2", "3"), ("2", "home")):
        with home.start([probe(name)]) as process:
            process.ready()
            for hop in hops:
                process.move(hop)
            home.must(["kill", "-9", str(process.pid)])
            gone(cluster, process, "after %s" % (hops,))
            not_lost(cluster, process, starts)


def log_ends(cluster):
    """Return the length of the console of each node that can have a guest."""
    return {number: len(cluster.log(number)) for number in (2, 3)}


def not_lost(cluster, process, starts):
    """It has ended, and no node says after the offsets STARTS that it lost its home."""
    for number, start in starts.items():
        text = "guest %d of node 1: lost" % process.pid
        lines = [line for line in cluster.log(number)[start:].splitlines() if text in line]
        expect("lines of the log", [], lines, number)


for name in ("compute", "pipe", "sleep", "tcp", "siginfo", "fork", "robust"):
    add("kill/%s" % name, "kill -9 at home ends it at once: %s" % name, functools.partial(killed, name), nodes=3,
        slow=name != "robust", debug=name == "robust")


@scenario("kill/stopped", nodes=3, slow=True)
def stopped(cluster):
    """SIGSTOP makes the guest stand still, SIGCONT lets it go on, kill -9 ends it while it stands."""
    home, starts = cluster[1], log_ends(cluster)
    with home.start([probe("compute")]) as process:
        process.ready()
        process.move(2)
        for _ in range(3):
            home.must(["kill", "-STOP", str(process.pid)])
            home.until("/proc/%d/status" % process.pid, r"^State:\s*T", PROMPTLY)
            guest = cluster[2].guests()[0]
            cluster[2].ask("still", "the guest stands still", PROMPTLY, {"pid": int(guest), "seconds": PROMPTLY})
            home.must(["kill", "-CONT", str(process.pid)])
            process.alive()
        home.must(["kill", "-STOP", str(process.pid)])
        home.until("/proc/%d/status" % process.pid, r"^State:\s*T", PROMPTLY)
        home.must(["kill", "-9", str(process.pid)])
        gone(cluster, process, "while stopped")
        not_lost(cluster, process, starts)


@scenario("kill/polling", nodes=3, slow=True)
def polling(cluster):
    """kill -9 ends the guest in order while the deputy waits for a reply from its node."""
    home, starts = cluster[1], log_ends(cluster)
    with home.start([probe("compute")]) as process:
        process.ready()
        process.move(2)
        cluster.cut(2)
        try:
            home.until("/proc/%d/stack" % process.pid, "PageStream", PROMPTLY)
            home.must(["kill", "-9", str(process.pid)])
        finally:
            cluster.heal(2)
        gone(cluster, process, "during a poll")
        not_lost(cluster, process, starts)


@scenario("kill/moving", slow=True, debug=True)
def moving(cluster, delays=(0, 2, 5, 10, 20, 40, 80, 160, 320, 640)):
    """kill -9 in all phases of a move: it ends, and nothing is left."""
    home = cluster[1]
    for milliseconds in delays:
        with home.start([probe("memory"), "48"]) as process:
            process.ready()
            process.do("kill_after", to="2", milliseconds=milliseconds)
            gone(cluster, process, "%d ms after the request to move" % milliseconds)


add("kill/moving-brief", "kill -9 at three moments of a move: it ends, and nothing is left",
    functools.partial(moving, delays=(0, 20, 320)))

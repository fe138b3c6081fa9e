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
        node.until("/proc/hpc/remote", r"^\s*$", PROMPTLY)
        node.shell("timeout %d sh -c 'while grep -qs ^Uid:.4294901760 /proc/[0-9]*/status; do :; done'" % PROMPTLY)


def killed(name, cluster):
    """kill -9 at home ends it at once, wherever it is and whatever it does."""
    home = cluster[1]
    for hops in (("2",), ("2", "3"), ("2", "home")):
        with home.start([probe(name)]) as process:
            process.ready()
            for hop in hops:
                process.move(hop)
            home.must(["kill", "-9", str(process.pid)])
            gone(cluster, process, "after %s" % (hops,))
            not_lost(cluster, process)


def not_lost(cluster, process):
    """It has ended, and no node says that it lost its home."""
    for number in (2, 3):
        log = "dmesg | grep 'guest %d of node 1: lost' || true" % process.pid
        expect("the log", "", cluster[number].shell(log), number, log)


for name in ("compute", "pipe", "sleep", "tcp", "siginfo", "fork", "robust"):
    add("kill/%s" % name, "kill -9 at home ends it at once: %s" % name, functools.partial(killed, name), nodes=3,
        debug=name == "robust")


@scenario("kill/stopped", nodes=3, slow=True)
def stopped(cluster):
    """SIGSTOP makes the guest stand still, SIGCONT lets it go on, kill -9 ends it while it stands."""
    home = cluster[1]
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
        not_lost(cluster, process)


@scenario("kill/polling", nodes=3, slow=True)
def polling(cluster):
    """kill -9 ends the guest in order while the deputy waits for a reply from its node."""
    home = cluster[1]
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
        not_lost(cluster, process)


@scenario("kill/moving", debug=True)
def moving(cluster):
    """kill -9 in all phases of a move: it ends, and nothing is left."""
    home = cluster[1]
    for milliseconds in (0, 2, 5, 10, 20, 40, 80, 160, 320, 640):
        with home.start([probe("memory"), "48"]) as process:
            process.ready()
            process.do("kill_after", to="2", milliseconds=milliseconds)
            gone(cluster, process, "%d ms after the request to move" % milliseconds)

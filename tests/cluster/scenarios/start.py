# SPDX-License-Identifier: GPL-2.0-only
"""Starts: a new program runs on another node without a commit, and still runs exactly once."""

import contextlib

from clustertest.failed import Failed, expect
from clustertest.scenario import scenario
from fixtures.faults import FAULT, await_no_arrivals, points, restore
from fixtures.members import SOON, switched
from fixtures.names import AWAY, HOME, directory

SLICE = "/sys/fs/cgroup/openmosix.slice"

# Logs each of its runs, and prints its node and the reason for which it is not elsewhere.
PROGRAM = """echo ran >>log
read -r where </proc/self/where
while read -r name value; do [ "$name" != reason: ] || echo "$where $value"; done </proc/self/migration"""
START = f'echo "exec {AWAY}" >/proc/self/goto; exec "$@"'

# The failures that leave the program at home, by fault point: the node, and the reason.
FAILURES = {
    "dial": (HOME, "injected fault"),
    "depart-prepare": (HOME, "injected fault"),
    "depart-copy": (HOME, "injected fault"),
    "arrive-prepare": (AWAY, "failed"),
    "arrive-copy": (AWAY, "image does not fit"),
    "arrive-install": (AWAY, "image does not fit"),
    "start-join": (AWAY, "link lost"),
    "start-commit": (HOME, "injected fault"),
}


def ran_once(cluster, path, what):
    """Check the log when no guest is left that could still write to it."""
    await_no_arrivals(cluster[AWAY], SOON)
    expect(f"runs of the program {what}", "ran\n", cluster[HOME].shell("cat log; rm log", cwd=path), HOME)


def start(cluster, path, what):
    """Start the program, and return its output."""
    output = cluster[HOME].must(["sh", "-ec", START, "-", "sh", "-ec", PROGRAM], cwd=path)
    ran_once(cluster, path, what)
    return output.strip()


@contextlib.contextmanager
def armed(node, point, reached=True):
    node.write(FAULT, point)
    try:
        yield
        expect(f"the start has reached {point}", reached, points(node)[point] == 0, node.number)
    finally:
        node.write(FAULT, f"{point} 0")


@scenario("start/faults", debug=True)
def faults(cluster):
    """A program runs once, at home, after a failure at any point of its start."""
    with directory(cluster) as path:
        for point, (node, reason) in FAILURES.items():
            with armed(cluster[node], point):
                expect(f"node and reason after {point}", f"0 {reason}", start(cluster, path, f"after {point}"), HOME)
        with armed(cluster[HOME], "depart-commit", False), armed(cluster[AWAY], "arrive-commit", False):
            expect("node without a fault", str(AWAY), start(cluster, path, "without a fault"), HOME)


@scenario("start/broken")
def broken(cluster):
    """A start continues on a new socket, and its program runs once."""
    with directory(cluster) as path:
        for node in HOME, AWAY:
            with armed(cluster[node], "break"):
                expect("node", str(AWAY), start(cluster, path, f"after a break on node {node}"), HOME)


@scenario("start/refused")
def refused(cluster):
    """A program that its target refuses runs at home, and home learns the reason."""
    away = cluster[AWAY]
    with directory(cluster) as path:
        with switched(away, block=1):
            expect("node and reason", "0 takes no guests", start(cluster, path, "after a refusal"), HOME)
        away.write("/sys/fs/cgroup/cgroup.subtree_control", "+pids")
        away.write(f"{SLICE}/pids.max", "0")
        try:
            expect("node and reason", "0 a limit is reached", start(cluster, path, "at pids.max"), HOME)
        finally:
            away.write(f"{SLICE}/pids.max", "max")


@scenario("start/task-limit", slow=True, debug=True)
def task_limit(cluster):
    """A guest that would exceed its node's limit on tasks creates its children at home."""
    away = cluster[AWAY]
    away.write("/sys/fs/cgroup/cgroup.subtree_control", "+pids")
    script = "read -r first </proc/self/where; echo $first $(echo a | (cat) | (cat)); read -r last </proc/self/where; echo $last"
    try:
        for limit, last in (1000, AWAY), (2, 0):
            away.write(f"{SLICE}/pids.max", str(limit))
            output = cluster[HOME].must(["sh", "-ec", START, "-", "sh", "-ec", script])
            expect(f"nodes and output with {limit} tasks", f"{AWAY} a\n{last}\n", output, HOME, script)
            await_no_arrivals(away, SOON)
    finally:
        away.write(f"{SLICE}/pids.max", "max")


@scenario("start/unanswered", idle=True, slow=True)
def unanswered(cluster):
    """A target that reads a start only after home has given up does not run the program again."""
    home = cluster[HOME]
    # The first start leaves connections and clocks, so that the second one needs no reply to be sent.
    script = f"sh -ec '{START}' - true; echo waiting; read -r line; {START}"
    with directory(cluster) as path:
        with home.start(["sh", "-ec", script, "-", "sh", "-ec", PROGRAM], cwd=path, tty=True) as process:
            process.expect("^waiting")
            cluster.cut(AWAY)
            try:
                process.type("\n")
                process.expect(r"^0 \w", 120)
                expect("exit status", 0, process.finish()["status"], HOME, process.command)
            finally:
                restore(cluster, "cut")
        ran_once(cluster, path, "after an outage")


@scenario("start/clock-set")
def clock_set(cluster):
    """A program has home's time although the target's clock was set after the previous start."""
    home, away = cluster[HOME], cluster[AWAY]
    step = "import sys, time; time.clock_settime(time.CLOCK_REALTIME, time.time() + int(sys.argv[1]))"
    report = "date +%s; cat /proc/$$/where"
    for seconds in 1000, -1000:
        home.must(["sh", "-ec", START, "-", "true"])
        away.must(["python3", "-SIc", step, str(seconds)])
        script = f"date +%s; sh -ec '{START}' - sh -c '{report}'; date +%s"
        before, there, node, after = map(int, home.shell(script).split())
        expect("node", AWAY, node, HOME, script)
        if not before - 1 <= there <= after + 1:
            raise Failed(f"the program read the time {there} between {before} and {after}", HOME, script)

# SPDX-License-Identifier: GPL-2.0-only
"""Counts the work that a command causes on each node: instructions, calls, round trips and bytes."""

import contextlib
import dataclasses
import re
import time
from collections.abc import Iterator
from typing import Any

from alternate import settle
from clustertest.cluster import Cluster
from clustertest.node import Node

from lab import cluster as clusters
from lab import counting

# The lab compares the clocks of the nodes once in this time.
IDLE_SECONDS = 10
# dd ends with EAGAIN after the last event.
EVENTS = ["dd", "if=/proc/hpc/events", "iflag=nonblock", "bs=64k"]


@dataclasses.dataclass
class Work:
    """The work of one node."""

    # Instructions without those of timer interrupts, and the part of them in user mode.
    instructions: float
    user: float
    # System calls that the node has executed for its guests on other nodes.
    calls: float
    round_trips: float
    # Bytes that the node has sent, with all headers.
    sent: float

    def less(self, other: "Work", factor: float = 1) -> "Work":
        """Returns this work without `factor` times the other."""
        pairs = zip(dataclasses.astuple(self), dataclasses.astuple(other), strict=True)
        return Work(*(ours - factor * theirs for ours, theirs in pairs))

    def __str__(self) -> str:
        return (f"{self.instructions / 1e6:z.1f} M instructions ({self.user / 1e6:z.1f} M user), {self.calls:z.0f} calls, "
                f"{self.round_trips:z.0f} round trips, {self.sent / 1e6:z.3f} MB sent")


@dataclasses.dataclass
class Run:
    """The result of one command."""

    seconds: float = 0
    # Seconds by which the slowest node has missed the limit on its rate of instructions.
    late: float = 0
    # Successful migrations of node 1's processes, including placements at exec.
    migrations: int = 0
    nodes: dict[int, Work] = dataclasses.field(default_factory=dict)
    output: str = ""

    @property
    def home(self) -> Work:
        """Returns the work of node 1."""
        return self.nodes[1]

    @property
    def busiest(self) -> float:
        """Returns the instructions of the node that has executed the most."""
        return max(work.instructions for work in self.nodes.values())


def totals(node: Node) -> tuple[int, int]:
    """Returns a node's forwarded calls and sent bytes since boot."""
    calls = dict(line.split() for line in node.read("/proc/hpc/admin/calls").splitlines())
    return int(calls["forwarded"]), int(node.read("/sys/class/net/eth0/statistics/tx_bytes"))


def migrations(node: Node) -> set[str]:
    """Returns the sequence numbers of the successful migrations in a node's event log."""
    return set(re.findall(r"(?m)^migration seq=(\d+) .* result=ok ", node.run(EVENTS)["out"]))


class Counter:
    """Counts on a cluster that was started with --count.

    An idle node works too, for gossip, the balancer and the lab. The counter measures that rate once
    and subtracts it, so that a count does not depend on the elapsed time.
    """

    def __init__(self, bench: Any, cluster: Cluster) -> None:
        self.bench, self.cluster = bench, cluster
        self.lab = clusters.Cluster(cluster.name)
        self.idle: Run | None = None
        settle(cluster)
        # The work that follows a boot, such as collapsing huge pages, can disturb one sample.
        self.idle = min((self.rest() for _ in range(2)), key=lambda run: run.busiest)

    def rest(self) -> Run:
        """Counts the work of the idle cluster."""
        with self.counting("idle") as run:
            time.sleep(IDLE_SECONDS)
        return run

    @contextlib.contextmanager
    def counting(self, title: str, mips: int = 0) -> Iterator[Run]:
        """Counts during a with statement, and then completes, prints and records the result."""
        cluster, run = self.cluster, Run()
        earlier, before = migrations(cluster[1]), cluster.each(totals)
        with counting.counted(self.lab, mips or self.bench.wish.mips) as interval:
            yield run
        after = cluster.each(totals)
        run.seconds, run.migrations = interval.seconds, len(migrations(cluster[1]) - earlier)
        run.late = max(count.late for count in interval.nodes.values())
        for number, count in interval.nodes.items():
            calls, sent = (new - old for new, old in zip(after[number], before[number], strict=True))
            work = Work(count.work, count.user, calls, count.round_trips, sent)
            run.nodes[number] = work.less(self.idle.nodes[number], run.seconds / self.idle.seconds) if self.idle else work
        print("  %s: %.1f s%s, %d migrations" % (
            title, run.seconds, " (%.1f s behind the limit)" % run.late if run.late else "", run.migrations))
        print(*("    node %d: %s" % item for item in run.nodes.items()), sep="\n", flush=True)
        if self.bench.wish.top:
            print(*("    " + line for line in counting.describe(interval, self.bench.wish.top)), sep="\n", flush=True)
        self.bench.runs.append({"title": title, "seconds": run.seconds, "late": run.late, "migrations": run.migrations,
                                "nodes": [{key: round(value) for key, value in vars(work).items()}
                                          for work in run.nodes.values()]})

    def run(self, title: str, argv: list[str], mips: int = 0, settled: bool = True) -> Run:
        """Runs a command on node 1. If the balancer is off, it need not wait for `settled` loads."""
        if settled:
            settle(self.cluster)
        with self.counting(title, mips) as run:
            run.output = self.cluster[1].must(argv, 3600)
        return run

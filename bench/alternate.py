# SPDX-License-Identifier: GPL-2.0-only
"""Times the sides of a comparison in turn, so that a drift of the host's speed affects all."""

import statistics
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from clustertest.cluster import Cluster

SAMPLES = 3
# A load below half a process.
IDLE = r"^[0-4]?\d$"


def settle(cluster: "Cluster") -> None:
    """Waits until node 1 considers every node idle, so that no sample inherits the load of another."""
    for number in cluster.nodes:
        cluster[1].until("/proc/hpc/nodes/%d/load" % number, IDLE, 120)


def timed(cluster: "Cluster", argv: list[str]) -> tuple[float, str]:
    """Runs a command on node 1 of an idle cluster. Returns its seconds and its output."""
    settle(cluster)
    begin = time.monotonic()
    output = cluster[1].must(argv, 1800)
    return time.monotonic() - begin, output


def medians(sides: list[Callable[[], float]], samples: int = SAMPLES) -> list[float]:
    """Returns the median of each side. The order of the sides reverses after each round."""
    found: list[list[float]] = [[] for _ in sides]
    order = list(range(len(sides)))
    for _ in range(samples):
        for side in order:
            found[side].append(sides[side]())
        order.reverse()
    return [statistics.median(seconds) for seconds in found]

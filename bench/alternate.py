# SPDX-License-Identifier: GPL-2.0-only
"""Times the sides of a comparison in turn, so that a drift of the host's speed affects all."""

import statistics
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from clustertest.cluster import Cluster

SAMPLES = 3
# A load below half a process.
IDLE = r"^[0-4]?\d$"
# The suffixes of the figures for the first run of a workload and for the repeated one.
RUNS = ("_first", "")

T = TypeVar("T")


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


def alternate(sides: Sequence[Callable[[], T]], samples: int) -> list[list[T]]:
    """Returns the samples of each side. The order of the sides reverses after each round."""
    found: list[list[T]] = [[] for _ in sides]
    order = list(range(len(sides)))
    for _ in range(samples):
        for side in order:
            found[side].append(sides[side]())
        order.reverse()
    return found


def summary(values: float | list[float], references: float | list[float]) -> dict[str, Any]:
    """Returns the medians of two sides, their ratio, and the lowest and highest ratio of a round.

    A side is a list with a sample for each round, or one number for all rounds.
    """
    rounds = max(len(side) if isinstance(side, list) else 1 for side in (values, references))
    ours, theirs = (side if isinstance(side, list) else [side] * rounds for side in (values, references))
    ratios = [one / other if other else 0.0 for one, other in zip(ours, theirs, strict=True)]
    value, reference = statistics.median(ours), statistics.median(theirs)
    return {"value": value, "reference": reference, "ratio": value / reference if reference else 0.0,
            "spread": [min(ratios), max(ratios)] if rounds > 1 else None}

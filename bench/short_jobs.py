# SPDX-License-Identifier: GPL-2.0-only
"""A batch of jobs that take only a few times as long as a start on another node."""

import functools
import time
from typing import Any

import everyday
from alternate import RUNS, alternate, timed
from clustertest.cluster import Cluster
from testbed import ON, Testbed

FIGURES = tuple(name + run for run in RUNS for name in ("short_jobs", "short_placed"))
JOBS = 40
# The length of a job, in multiples of the time that a remote start adds.
STARTS = 5
PROGRAM = "/tmp/short"
# Prints the node on which it has started.
SCRIPT = """#!/bin/sh -e
read -r where </proc/self/where
i=0; while [ $i -lt $1 ]; do i=$((i + 1)); done
echo $where
"""


def install(cluster: Cluster) -> None:
    """Puts the job on node 1."""
    cluster[1].must(["install", "/dev/stdin", PROGRAM], stdin=SCRIPT)


def batch(bed: Testbed) -> list[str]:
    """Times a start and the job's loop, and returns the command of the batch."""
    turns, steps = 4, 10_000
    bed.has_run = True

    def seconds(node: int, steps: int) -> float:
        begin = time.monotonic()
        bed.cluster[1].shell(f"{ON} {node} {PROGRAM} {steps}\n" * turns, 600)
        return (time.monotonic() - begin) / turns

    # The best samples have warm caches, and the least interference from the host.
    away, local, longer = map(min, alternate([lambda: seconds(2, 0), lambda: seconds(1, 0), lambda: seconds(1, steps)], 7))
    length = STARTS * (away - local)
    print("  a start on node 2 adds %.0f ms, so a short job takes %.0f ms" % (1e3 * (away - local), 1e3 * length), flush=True)
    return everyday.as_user(f"yes {round(steps * length / (longer - local))} | head -{JOBS} | xargs -P4 -n1 {PROGRAM}", "/")


def placed(output: str) -> int:
    """Returns the number of jobs that have started on node 2."""
    return output.split().count("2")


def short_jobs(bench: Any) -> None:
    """Times the batch on a cluster of its own."""
    with Testbed(bench, "bench-short", prepare=install) as bed:
        run = functools.partial(timed, bed.cluster, batch(bed))
        two, one = alternate([functools.partial(bed.first_and_repeated, choice, run) for choice in ("on", "off")],
                             bench.samples())
    for index, suffix in enumerate(RUNS):
        bench.result("short_jobs" + suffix, *([runs[index][0] for runs in side] for side in (two, one)), "s")
        bench.result("short_placed" + suffix, [placed(runs[index][1]) for runs in two], JOBS, "jobs")

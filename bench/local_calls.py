# SPDX-License-Identifier: GPL-2.0-only
"""The share of system calls that a guest completes without a round trip, once its node's cache is warm."""

from typing import Any

from clustertest.cluster import Cluster
from make_j import PROJECT, install
from testbed import Testbed

COUNTERS = "/proc/hpc/admin/calls"
# The first run updates access times, and the second one fills the cache.
WARM_UP_RUNS = 2

# Each command runs on node 2, and so do its children.
COMMANDS = {
    "local_build": "make -C %s clean >/dev/null; mosrun -2 make -C %s" % (PROJECT, PROJECT),
    "local_python": "mosrun -2 python3 -c 'import argparse, collections, decimal, email.message, json, logging, "
                    "pathlib, re, statistics, subprocess'",
    "local_git": "cd /tmp/project; mosrun -2 git status; mosrun -2 git grep -c acpi_status; mosrun -2 git log --stat",
}
FIGURES = tuple(COMMANDS)
COMMIT = "cd /tmp/project; git init -q; git add .; git -c user.name=bench -c user.email=bench@localhost commit -qm Import"


def counts(cluster: Cluster) -> tuple[int, int]:
    """Returns the local and the forwarded calls of node 1's processes since boot."""
    values = dict(line.split() for line in cluster[1].read(COUNTERS).splitlines())
    return int(values["local"]), int(values["forwarded"])


def local_calls(bench: Any) -> None:
    """Measures on a cluster of its own."""
    with Testbed(bench, "bench-local", prepare=lambda cluster: install(cluster, bench.source)) as bed:
        measure(bench, bed.cluster)


def measure(bench: Any, cluster: Cluster) -> None:
    """Measures on a cluster that has the project of make_j. The reference is all calls."""
    if bench.wants("local_git"):
        cluster[1].shell(COMMIT, 300)
    for name, command in COMMANDS.items():
        if bench.wants(name):
            for _ in range(WARM_UP_RUNS):
                cluster[1].shell(command, 1800)
            before = counts(cluster)
            cluster[1].shell(command, 1800)
            local, forwarded = (now - then for now, then in zip(counts(cluster), before, strict=True))
            bench.result(name, local, local + forwarded, "calls")

# SPDX-License-Identifier: GPL-2.0-only
"""Everyday batches, started from a user's shell with default settings, on two nodes and on one."""

import functools
import os
import statistics
from typing import Any

from alternate import RUNS, alternate, timed
from clustertest.cluster import Cluster
from clustertest.failed import expect
from testbed import Testbed, unpack

PLACE = "/tmp/everyday"
# A C library, and text: both from the kernel's source.
SOURCE = ("scripts/dtc/libfdt", "kernel/sched")
SCRIPTS = ("words.py", "pool.py", "orders.sql")
PREPARE = "cat kernel/sched/*.c kernel/sched/*.h | head -c 1500000 > text"

# Each batch runs four jobs at a time, and prints a result that does not depend on their order.
BATCHES = {
    "compile": "cd scripts/dtc/libfdt; ls *.c | xargs -P4 -n1 gcc -O2 -I. -c; cat *.o | cksum; rm *.o",
    "xargs": "seq 12 | xargs -P4 -I@ awk 'BEGIN { for (i = 0; i < 500000; i++) s += i % @; print s }' | sort",
    "pipeline": "for n in 1 2 3 4; do tr -cs A-Za-z_ '\\n' < text | sort | uniq -c | sort -rn | cksum & done; wait",
    "python": "for n in 1 2 3 4; do python3 words.py text & done; wait",
    "pool": "python3 pool.py",
    "sqlite": "for n in 1 2 3 4; do sqlite3 $n.db < orders.sql & done; wait; rm ?.db",
    "compress": "for n in 1 2 3 4; do xz -6 < text | cksum & done; wait",
}
# These are not part of the mean.
OTHERS = {"pool_20ms": "python3 pool.py 52 400000"}
FIGURES = tuple("everyday_" + name + run for name in (*BATCHES, *OTHERS, "mean") for run in RUNS)


def as_user(script: str, directory: str = PLACE) -> list[str]:
    """Returns the command that runs a shell script without privileges."""
    return ["setpriv", "--reuid=user", "--regid=user", "--clear-groups", "env", "-C", directory,
            "HOME=/home/user", "sh", "-ec", script]


def install(cluster: Cluster, source: str) -> None:
    """Puts the input of the batches on node 1."""
    scripts = os.path.join(os.path.dirname(os.path.abspath(__file__)), "batches")
    unpack(cluster, PLACE, "-C", source, *SOURCE, "-C", scripts, *SCRIPTS)
    cluster[1].shell("cd %s; %s; chown -R user: ." % (PLACE, PREPARE))


def everyday(bench: Any) -> None:
    """Measures on a cluster of its own."""
    outputs: dict[str, str] = {}
    scripts = BATCHES | OTHERS

    def run(name: str) -> float:
        seconds, output = timed(bed.cluster, as_user(scripts[name]))
        expect("output of the batch", outputs.setdefault(name, output), output, 1, scripts[name])
        return seconds

    # The samples with and without the balancer of each batch, by the suffix of the run.
    found: dict[str, list[list[list[float]]]] = {suffix: [] for suffix in RUNS}
    with Testbed(bench, "bench-everyday", prepare=lambda cluster: install(cluster, bench.source)) as bed:
        for name in scripts:
            figures = (name, "mean") if name in BATCHES else (name,)
            if not bench.wants(*(f"everyday_{figure}{suffix}" for figure in figures for suffix in RUNS)):
                continue
            sides = alternate([functools.partial(bed.first_and_repeated, choice, functools.partial(run, name))
                               for choice in ("on", "off")], bench.samples())
            for index, suffix in enumerate(RUNS):
                samples = [[runs[index] for runs in side] for side in sides]
                bench.result("everyday_" + name + suffix, *samples, "s")
                if name in BATCHES:
                    found[suffix].append(samples)
    for suffix, batches in found.items():
        if not batches:
            continue
        means = ([statistics.geometric_mean(sample) for sample in zip(*side, strict=True)]
                 for side in zip(*batches, strict=True))
        bench.result("everyday_mean" + suffix, *means, "s")

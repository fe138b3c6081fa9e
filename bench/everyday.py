# SPDX-License-Identifier: GPL-2.0-only
"""Everyday batches, started from a user's shell with default settings, on two nodes and on one."""

import functools
import os
import statistics
import subprocess
import tempfile
from typing import Any

from alternate import SAMPLES, medians, timed
from clustertest.cluster import Cluster
from clustertest.failed import expect
from policy import policy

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
FIGURES = tuple("everyday_" + name for name in (*BATCHES, "mean"))


def as_user(script: str) -> list[str]:
    """Returns the command that runs a shell script without privileges."""
    return ["setpriv", "--reuid=user", "--regid=user", "--clear-groups", "env", "-C", PLACE,
            "HOME=/home/user", "sh", "-ec", script]


def install(cluster: Cluster, source: str) -> None:
    """Puts the input of the batches on node 1."""
    scripts = os.path.join(os.path.dirname(os.path.abspath(__file__)), "batches")
    with tempfile.NamedTemporaryFile() as archive:
        subprocess.run(["tar", "-cf", archive.name, "-C", source, *SOURCE, "-C", scripts, *SCRIPTS], check=True)
        cluster.omlab("push", 1, archive.name, "/tmp/everyday.tar")
    cluster[1].shell("mkdir %s; cd %s; tar -xf ../everyday.tar; %s; chown -R user: .; sync" % (PLACE, PLACE, PREPARE))


def sample(cluster: Cluster, name: str, choice: str, outputs: dict[str, str]) -> float:
    """Returns the seconds of one run under a policy. Every run of a batch must print the same."""
    with policy(cluster, choice):
        seconds, output = timed(cluster, as_user(BATCHES[name]))
    expect("output of the batch", outputs.setdefault(name, output), output, 1, BATCHES[name])
    return seconds


def everyday(bench: Any, source: str, options: list[str]) -> list[tuple[int, str, str]]:
    """Measures on a cluster of its own, and returns the crash reports."""
    cluster = Cluster("bench-everyday", 2, mem=1024, options=options)
    try:
        cluster.up()
        install(cluster, source)
        outputs: dict[str, str] = {}
        found = []
        for name in BATCHES:
            if bench.wants("everyday_" + name) or bench.wants("everyday_mean"):
                sides = [functools.partial(sample, cluster, name, choice, outputs) for choice in ("on", "off")]
                two, one = medians([*sides], SAMPLES if bench.scale == 1 else 1)
                bench.result("everyday_" + name, two, one, "s")
                found.append((two, one))
        bench.result("everyday_mean", *map(statistics.geometric_mean, zip(*found, strict=True)), "s")
        reports: list[tuple[int, str, str]] = cluster.reports()
        return reports
    finally:
        cluster.down()

# SPDX-License-Identifier: GPL-2.0-only
"""`make -j4` of a C program on two nodes, by openMosix and by distcc, beside one node."""

import os
import subprocess
import tempfile
from collections.abc import Callable
from typing import Any

from alternate import SAMPLES, medians, timed
from clustertest.cluster import Cluster
from policy import policy

FIGURES = ("make_j", "make_j_distcc")
# acpidump, of the kernel's own tools: 16 files with long headers.
SOURCE = ("tools/power/acpi", "tools/scripts", "drivers/acpi/acpica", "include/acpi")
PROJECT = "/tmp/project/tools/power/acpi/tools/acpidump"


def seconds(cluster: Cluster, choice: str, compiler: str, settings: str = "") -> float:
    """Returns the seconds of one build under a policy."""
    cluster[1].shell("make -C %s clean" % PROJECT, 300)
    with policy(cluster, choice):
        return timed(cluster, ["sh", "-c", "%s make -C %s -j4 CC='%s'" % (settings, PROJECT, compiler)])[0]


def make_j(bench: Any, source: str, options: list[str], then: Callable[[Any, Cluster], None]) -> list[tuple[int, str, str]]:
    """Measures on a cluster of its own, which has distcc. `then` measures more with the same project."""
    cluster = Cluster("bench-make", 2, mem=1024, options=options)
    os.environ["OMLAB_PACKAGES"] = "distcc"
    try:
        cluster.up()
        with tempfile.NamedTemporaryFile() as archive:
            subprocess.run(["tar", "-cf", archive.name, "-C", source, *SOURCE], check=True)
            cluster.omlab("push", 1, archive.name, "/tmp/project.tar")
        home, peer = cluster[1], cluster[1].read("/proc/hpc/nodes/2/address").strip()
        home.shell("mkdir /tmp/project; tar -xf /tmp/project.tar -C /tmp/project")
        cluster[2].shell("update-distcc-symlinks; distccd --daemon --user nobody --allow %s/24" % peer)
        hosts = "DISTCC_FALLBACK=0 DISTCC_HOSTS='localhost/2 %s/2'" % peer
        if any(bench.wants(name) for name in FIGURES):
            alone, spread, distcc = medians([
                lambda: seconds(cluster, "off", "gcc"),
                lambda: seconds(cluster, "on", "gcc"),
                lambda: seconds(cluster, "off", "distcc gcc", hosts),
            ], SAMPLES if bench.scale == 1 else 1)
            bench.result("make_j", spread, alone, "s")
            bench.result("make_j_distcc", distcc, alone, "s")
        then(bench, cluster)
        reports: list[tuple[int, str, str]] = cluster.reports()
        return reports
    finally:
        del os.environ["OMLAB_PACKAGES"]
        cluster.down()

# SPDX-License-Identifier: GPL-2.0-only
"""`make -j4` of a C program on two nodes, by openMosix and by distcc, beside one node."""

from typing import Any

from alternate import RUNS, alternate, timed
from clustertest.cluster import Cluster
from testbed import Testbed, unpack

FIGURES = tuple(name + run for name in ("make_j", "make_j_distcc") for run in RUNS)
# acpidump, of the kernel's own tools: 16 files with long headers.
SOURCE = ("tools/power/acpi", "tools/scripts", "drivers/acpi/acpica", "include/acpi")
PROJECT = "/tmp/project/tools/power/acpi/tools/acpidump"


def install(cluster: Cluster, source: str) -> None:
    """Puts the project on node 1."""
    unpack(cluster, "/tmp/project", "-C", source, *SOURCE)


def clean_build(cluster: Cluster, compiler: str = "gcc", *settings: str) -> list[str]:
    """Removes the results of the previous build, and returns the command for the next."""
    cluster[1].shell("make -C %s clean" % PROJECT, 300)
    return ["env", *settings, "make", "-C", PROJECT, "-j4", "CC=" + compiler]


def make_j(bench: Any) -> None:
    """Measures on a cluster of its own, which has distcc."""
    def prepare(cluster: Cluster) -> None:
        install(cluster, bench.source)
        cluster[2].shell("update-distcc-symlinks; distccd --daemon --user nobody --allow 10.1.0.0/24")

    def builds(choice: str, *how: str) -> list[float]:
        return bed.first_and_repeated(choice, lambda: timed(bed.cluster, clean_build(bed.cluster, *how))[0])

    with Testbed(bench, "bench-make", prepare=prepare, OMLAB_PACKAGES="distcc") as bed:
        spread, alone, distcc = alternate([
            lambda: builds("on"),
            lambda: builds("off"),
            lambda: builds("off", "distcc gcc", "DISTCC_FALLBACK=0", "DISTCC_HOSTS=localhost/2 10.1.0.2/2"),
        ], bench.samples())
    for name, side in (("make_j", spread), ("make_j_distcc", distcc)):
        for index, suffix in enumerate(RUNS):
            bench.result(name + suffix, [runs[index] for runs in side], [runs[index] for runs in alone], "s")

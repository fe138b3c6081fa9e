# SPDX-License-Identifier: GPL-2.0-only
"""The nodes are the machines that the other scenarios assume."""

import functools

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import add

HARDWARE = program_text("machine/hardware.py")


def hardware(cpus, cluster):
    """Check the processors and the page tables of every node."""
    found = cluster.each(lambda node: node.must(["python3", "-c", HARDWARE]))
    wanted = dict.fromkeys(cluster.nodes, f"{cpus} {cluster.page_levels}\n")
    expect("processors and page table levels by node", wanted, found)


for name, cpus in (("up", 1), ("smp", 2)):
    about = f"Nodes have {cpus} CPUs, and four-level page tables unless five are requested"
    add("machine/" + name, about, functools.partial(hardware, cpus), cpus=cpus)

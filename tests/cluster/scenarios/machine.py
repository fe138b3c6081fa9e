# SPDX-License-Identifier: GPL-2.0-only
"""The nodes are the machines that the other scenarios assume."""

import functools

from clustertest.failed import expect
from clustertest.scenario import add

# Prints the number of usable processors and of page table levels. Only five levels let mmap()
# follow a hint above 47 bits.
HARDWARE = """
import ctypes, mmap, os
call = ctypes.CDLL(None).mmap
call.restype, call.argtypes = ctypes.c_long, [ctypes.c_long] * 6
address = call(1 << 50, 4096, mmap.PROT_READ, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)
assert address > 0
print(len(os.sched_getaffinity(0)), 5 if address >> 47 else 4)
"""


def hardware(cpus, cluster):
    """Check the processors and the page tables of every node."""
    found = cluster.each(lambda node: node.must(["python3", "-c", HARDWARE]))
    wanted = dict.fromkeys(cluster.nodes, f"{cpus} {cluster.page_levels}\n")
    expect("processors and page table levels by node", wanted, found)


for name, cpus in (("up", 1), ("smp", 2)):
    about = f"Nodes have {cpus} CPUs, and four-level page tables unless five are requested"
    add("machine/" + name, about, functools.partial(hardware, cpus), cpus=cpus)

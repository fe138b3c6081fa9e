# SPDX-License-Identifier: GPL-2.0-only
"""One file, changed and read by several nodes in turn, in random ways: everyone finds what the last one has left."""

import contextlib
import functools

from .failed import Failed
from .files import DATA, mounted
from .kit import probe
from .scenario import add, seed

PORT = 7000


def exercised(count, cluster):
    """A program on the file's own node, and one on each of two others."""
    file = DATA + "/exercised"
    with mounted(cluster, 1, 2, 3), contextlib.ExitStack() as stack:
        cluster[1].shell("touch " + file)
        for number, path in ((1, file), (3, "/mfs/1" + file)):
            there = stack.enter_context(cluster[number].start([probe("exerciser"), "serve", path, str(PORT)]))
            there.expect("^ready")
        others = ["%s:%d" % (cluster[number].read("/proc/hpc/nodes/%d/address" % number).strip(), PORT) for number in (1, 3)]
        run = [probe("exerciser"), "run", str(seed()), str(count), "/mfs/1" + file, *others]
        result = cluster[2].run(run, 3600)
        if result["status"]:
            raise Failed(result["out"] + result["err"], 2, " ".join(run))


def register():
    """The family."""
    for name, count in (("some", 2000), ("many", 100000)):
        add("files/%s/exercised" % name, "%d random operations on one file, by three nodes" % count,
            functools.partial(exercised, count), 3, cpus=2, long=name == "many")

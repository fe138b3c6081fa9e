# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: pages that forked workers share are stored once, and stay shared."""

import contextlib
import functools

from clustertest.failed import Failed
from clustertest.kit import THERE
from clustertest.scenario import add
from fixtures.workspace import DIRECTORY, succeeds, workspace

GROUPS = "/tmp/groups"
# Six private copies of the workers' 24 MiB would exceed both.
MEMORY_LIMIT, SIZE_LIMIT = 100 << 20, 70 << 20
SHAPES = {"pool": "share memory with their parent", "freed": "share memory that their parent has freed",
          "chain": "have forked each other"}


@contextlib.contextmanager
def limited_group(node):
    """Yield a function that moves a process into a control group with a memory limit."""
    node.shell(f"mkdir {GROUPS}; mount -t cgroup2 none {GROUPS}; cd {GROUPS}; echo +memory >cgroup.subtree_control;"
               f"mkdir job; echo {MEMORY_LIMIT} >job/memory.max; echo 0 >job/memory.swap.max")
    try:
        yield lambda pid: node.shell(f"echo {pid} >{GROUPS}/job/cgroup.procs; touch {DIRECTORY}/in-{pid}")
    finally:
        node.shell(f"echo 1 >{GROUPS}/job/cgroup.kill; until rmdir {GROUPS}/job; do sleep 0.2; done;"
                   f"umount {GROUPS}; rmdir {GROUPS}")


def forked(shape, cluster):
    """Save and restart the workers twice, always under the same memory limit."""
    enter = "until [ -e in-$$ ]; do sleep 0.2; done; exec"
    with workspace(cluster[1]) as work, limited_group(cluster[1]) as confine:
        for command in (f"mosrun -h python3 {THERE}/forked_workers.py {shape}", "mosrestore job.ckpt"):
            with work.start(f"{enter} {command}") as job:
                confine(job.pid)
                work.until("ready", "x")
                work.find("python3")
                size = work.save(job.pid)["bytes"]
            if size > SIZE_LIMIT:
                raise Failed(f"the checkpoint has {size >> 20} MiB", 1, command)
        with work.start(f"touch go; {enter} mosrestore job.ckpt") as job:
            confine(job.pid)
            succeeds(job)


for shape, about in SHAPES.items():
    add(f"checkpoint/forked-{shape}", f"Workers that {about} restart under their memory limit",
        functools.partial(forked, shape), slow=shape == "pool", long=shape != "pool")

# SPDX-License-Identifier: GPL-2.0-only
"""The shares of nodes: among the homes of a full node, of a laptop, and of the users of a login node."""

import contextlib

from clustertest.failed import expect
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures.balance import balanced, burning, places, watch
from fixtures.members import about, switched
from fixtures.room import MIB, guest_pid, started

GROUP = "/sys/fs/cgroup/login"


def nice_values(node, processes):
    stats = (node.read(f"/proc/{guest}/stat") for guest in processes)
    return [int(stat.rpartition(")")[2].split()[16]) for stat in stats]


def guests_of(node, home):
    return [guest for guest in node.guests() if node.read(f"/proc/hpc/remote/{guest}/from").strip() == str(home)]


@scenario("shares/homes", nodes=3, slow=True, alone=True)
def homes(cluster):
    """Three guests of one home weigh as much as the only guest of another home."""
    server = cluster[2]

    def await_nice(home, values):
        until(lambda: f"nice values {nice_values(server, guests_of(server, home))}",
              lambda: nice_values(server, guests_of(server, home)) == values)

    with burning(cluster[1], 3) as many:
        for process in many:
            process.move(2)
        with burning(cluster[3], 1) as (one,):
            one.move(2)
            # The weight at nice 5 is a third of that at 0.
            await_nice(1, [5] * 3)
            await_nice(3, [0])
            expect("nice values at home", [0] * 3, nice_values(cluster[1], [it.pid for it in many]), 1)
        await_nice(1, [0] * 3)


@scenario("shares/offload", slow=True, alone=True)
def offload(cluster):
    """The only job of a node leaves for an idle one under offload, and otherwise stays."""
    home = cluster[1]
    with balanced(cluster), burning(home, 1) as jobs:
        watch(home)
        expect("places", ["0"], places(jobs), 1)
        expect("fast processors", "1", home.read(about(1, "cores")).strip(), 1)
        with switched(home, offload=1):
            until(lambda: jobs[0].proc("why"), lambda: places(jobs) != ["0"])
            cluster[2].until(about(1, "cores"), "^0$", LONG)


@contextlib.contextmanager
def login_group(node):
    node.shell(f"echo +memory > /sys/fs/cgroup/cgroup.subtree_control; mkdir {GROUP}; "
               f"echo 32M > {GROUP}/memory.max")
    try:
        yield
    finally:
        node.shell(f"rmdir {GROUP}")


@scenario("shares/login-node", slow=True)
def login_node(cluster):
    """With exemptremote, a guest exceeds the memory limit of its group, and then does not return into it."""
    home = cluster[1]
    with switched(home, exemptremote=1), login_group(home), started(cluster) as job:
        home.write(GROUP + "/cgroup.procs", str(job.process.pid))
        job.process.move(2)
        job.run("malloc 96")
        resident = int(cluster[2].read(f"/proc/{guest_pid(cluster[2], job.process.pid)}/statm").split()[1]) * 4096
        job.check("the guest is large", True, resident >= 95 * MIB)
        job.check("the return", "failed", job.process.try_move("home")["migration"]["result"])
        job.run("verify", "free")
        job.retry("mlock", "ok")
        job.finish()

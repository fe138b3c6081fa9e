# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: two clients that write one file return from a common outage."""

from .failed import expect
from .fileops import DISK, actors, disconnected, seen_from
from .files_hard import hard, prepare
from .files_unlogged import await_stack
from .outages import LOST
from .scenario import single


def common_outage(cluster):
    """The client that returns first from an outage does not overtake the dirty data of another"""
    with hard(cluster, 2, 3), actors(cluster, 1, 2, 3) as (local, holder, writer):
        for name, operation, is_in_flight in (("stored", "store", True), ("written", "pwrite", True),
                                              ("later", "pwrite", False)):
            prepare(cluster, f"printf .... >{name}")
            own, other = holder.map(name), writer.map(name)
            # After some refusals, the writer does not ask for a lease before a write.
            writer("repeat", 12, "pwrite", other, 1, ".")
            holder("store", own, 0, "h")
            with disconnected(cluster, 2):
                if is_in_flight:
                    writer.begin(operation, other, 1, "w")
                    await_stack(cluster[1], "mfs_admit", "LeaseGuard")
                cluster.cut(3)
                try:
                    if not is_in_flight:
                        writer.begin(operation, other, 1, "w")
                    # This reader ends the holder's lease.
                    local("size", name, gives=4)
                finally:
                    cluster.heal(3)
                cluster[3].must(["stat", "-f", seen_from(3)], LOST)
                await_stack(cluster[1], "await_holders")
            writer.returns(0, LOST)
            holder("fsync", own)
            expect("the file " + name, "hw..", cluster[1].read(f"{DISK}/{name}"), 1)


def register():
    """Register the scenarios."""
    single("files/hard/common-outage", common_outage, 3, cpus=2, long=True)

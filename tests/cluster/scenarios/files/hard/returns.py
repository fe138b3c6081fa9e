# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: two clients that write one file return from a common outage."""

from clustertest.failed import expect
from clustertest.patience import until
from clustertest.scenario import scenario
from fixtures.fileops import DISK, actors, disconnected, mount_disk, seen_from
from fixtures.files import mounted
from fixtures.hard_mounts import await_stack, hard, prepare, short_sessions
from fixtures.outages import LOST


@scenario("files/hard/common-outage", nodes=3, cpus=2, long=True)
def common_outage(cluster):
    """The client that returns first from an outage does not overtake the dirty data of another"""
    # The first two are in flight when the outage begins: a request for a lease, and a change without one.
    changes = {"stored": ("hw..", "store", 1, "w"), "punched": ("h\0..", "punch", 1, 1), "later": ("hw..", "pwrite", 1, "w")}
    with hard(cluster, 2, 3), actors(cluster, 1, 2, 3) as (local, holder, writer):
        for name, (expected, operation, *arguments) in changes.items():
            is_in_flight = name != "later"
            prepare(cluster, f"printf .... >{name}")
            own, other = holder.map(name), writer.map(name)
            holder("store", own, 0, "h")
            with disconnected(cluster, 2):
                if is_in_flight:
                    writer.begin(operation, other, *arguments)
                    await_stack(cluster[1], "mfs_admit", "LeaseGuard")
                cluster.cut(3)
                try:
                    if not is_in_flight:
                        writer.begin(operation, other, *arguments)
                    # This reader ends the holder's lease.
                    local("size", name, gives=4)
                finally:
                    cluster.heal(3)
                cluster[3].must(["stat", "-f", seen_from(3)], LOST)
                await_stack(cluster[1], "await_holders")
            writer.returns(0, LOST)
            holder("fsync", own)
            expect("the file " + name, expected, cluster[1].read(f"{DISK}/{name}"), 1)


def share_dirty_file(cluster, holder, writer):
    """Open a file in both clients, let HOLDER store to its mapping, and return both descriptors."""
    prepare(cluster, "printf .... >file")
    own, other = holder.map("file"), writer.open("file")
    holder("store", own, 0, "h")
    return own, other


def outages_seen(client):
    """Return how often CLIENT has found its server unreachable."""
    return client.must(["dmesg"]).count("node 1 does not answer; hard mounts wait for it")


@scenario("files/hard/flapping-link", nodes=3, cpus=2, long=True)
def flapping_link(cluster):
    """A change still waits for the dirty data of another client after its own link has failed again"""
    with hard(cluster, 2, 3), actors(cluster, 1, 2, 3) as (local, holder, writer):
        own, other = share_dirty_file(cluster, holder, writer)
        with disconnected(cluster, 2):
            cluster.cut(3)
            try:
                writer.begin("pwrite", other, 1, "w")
                # This reader ends the holder's lease.
                local("size", "file", gives=4)
                cluster.heal(3)
                await_stack(cluster[1], "await_holders")
                before = outages_seen(cluster[3])
                cluster.cut(3)
                until(lambda: "node 3 has seen no second outage", lambda: outages_seen(cluster[3]) > before, LOST)
            finally:
                cluster.heal(3)
            cluster[3].must(["stat", "-f", seen_from(3)], LOST)
            await_stack(cluster[1], "await_holders")
        writer.returns(0, LOST)
        holder("fsync", own)
        expect("the file", "hw..", cluster[1].read(DISK + "/file"), 1)


@scenario("files/hard/soft-change", nodes=3, cpus=2, long=True)
def soft_change(cluster):
    """The change of a soft client that was in flight in an outage does not overtake the dirty data of a hard one"""
    with hard(cluster, 2), mounted(cluster, 3), actors(cluster, 1, 2, 3) as (local, holder, writer):
        own, other = share_dirty_file(cluster, holder, writer)
        with disconnected(cluster, 2):
            writer.begin("punch", other, 1, 1)
            await_stack(cluster[1], "mfs_admit")
            cluster.cut(3)
            try:
                local("size", "file", gives=4)
                await_stack(cluster[1], "await_holders")
            finally:
                cluster.heal(3)
        result = writer.result(LOST)
        holder("fsync", own)
        content = cluster[1].read(DISK + "/file")
        # A request that has timed out may have been executed or not.
        outcomes = [(0, "h\0.."), ("EIO", "h\0.."), ("EIO", "h...")]
        expect(f"{result, content} is one of {outcomes}", True, (result, content) in outcomes, 3)


@scenario("files/hard/abandoned-change", nodes=3, cpus=2, long=True)
def abandoned_change(cluster):
    """A change that waits for the end of an outage neither blocks an unmount, nor is executed after it"""
    with short_sessions(cluster), hard(cluster, 2, 3), actors(cluster, 2, 3) as (holder, writer):
        _, other = share_dirty_file(cluster, holder, writer)
        with disconnected(cluster, 2):
            writer.begin("punch", other, 1, 1)
            await_stack(cluster[1], "sync_target")
            cluster.cut(3)
            try:
                await_stack(cluster[1], "await_holders")
                # This succeeds once both sessions have timed out.
                remount = ["mount", "-o", "remount,ro", DISK]
                until(lambda: "the disk is busy", lambda: not cluster[1].run(remount, LOST)["status"], LOST)
                cluster[1].must(["umount", DISK], LOST)
                mount_disk(cluster[1])
                expect("the file", "....", cluster[1].read(DISK + "/file"), 1)
            finally:
                cluster.heal(3)

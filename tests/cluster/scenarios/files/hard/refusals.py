# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: the server refuses a change, which may still set the times of its file, and then crashes."""

import contextlib

from clustertest.failed import expect
from clustertest.scenario import scenario
from fixtures.fileops import (
    DISK,
    MIB,
    actors,
    armed,
    disconnected,
    fill_disk,
    free_disk,
    frozen,
    reboot_server,
    seen_from,
)
from fixtures.hard_mounts import (
    APPEND,
    await_commit,
    await_stack,
    crash,
    crashed,
    followed_by_crash,
    hard,
    prepare,
    rescued,
    uncommitted,
)
from fixtures.outages import LOST


@scenario("files/hard/failed-writes", nodes=3, cpus=2, long=True)
def failed_writes(cluster):
    """A crash loses none of a client's writes around one that a full disk has refused"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        for name in ("logged", "committed"):
            prepare(cluster, f"printf .... >{name}")
            with contextlib.ExitStack() as stack:
                # Another writer keeps the client from caching.
                (local,) = stack.enter_context(actors(cluster, 1))
                local.open(name)
                fd = client.open(name)
                with uncommitted(cluster):
                    client("pwrite", fd, 0, "a")
                    fill_disk(cluster[1])
                    client("pwrite", fd, MIB, "refused", gives="ENOSPC")
                    free_disk(cluster[1])
                    if name == "logged":
                        client("pwrite", fd, 1, "b")
                        stack.close()
                        with crashed(cluster, 2, 3):
                            pass
                if name == "committed":
                    await_commit(cluster)
                    with followed_by_crash(cluster):
                        client("pwrite", fd, 1, "b")
                        stack.close()
            client("fsync", fd)
            expect("the file " + name, "ab..", cluster[1].read(f"{DISK}/{name}"), 1)


@scenario("files/hard/failed-truncation", nodes=3, cpus=2, long=True)
def failed_truncation(cluster):
    """A client's write outlasts a crash that follows a refused truncation on the server"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "head -c 10000 /dev/zero | tr '\\0' . >file")
        fill_disk(cluster[1])
        with actors(cluster, 1) as (local,):
            # Only Btrfs needs space for this.
            local("truncate", "file", 20000, gives="ENOSPC" if cluster.disk == "btrfs" else 0)
        free_disk(cluster[1])
        with followed_by_crash(cluster):
            fd = client.open("file")
            client("pwrite", fd, 1, "c")
            client("close", fd)
        expect("the file", ".c..", cluster[1].read(DISK + "/file")[:4], 1)


@scenario("files/hard/failed-before-freeze", nodes=3, cpus=2, long=True)
def failed_before_freeze(cluster):
    """A client's write that has waited for a thaw outlasts a crash that follows a failed write on the server"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,), contextlib.ExitStack() as stack:
        prepare(cluster, "printf .... >file")
        (local,) = stack.enter_context(actors(cluster, 1))
        own, remote = local.map("file"), client.open("file")
        # After some refusals, the client writes without asking for a lease.
        client("repeat", 12, "pwrite", remote, 0, ".")
        await_commit(cluster)
        local("write_mapped", own, 0, 1, gives="EFAULT")
        with followed_by_crash(cluster):
            with frozen(cluster[1]):
                client.begin("pwrite", remote, 1, "c")
                await_stack(cluster[1], "sync_target", "percpu_rwsem_wait")
            client.returns(0, LOST)
            stack.close()
        client("fsync", remote)
        expect("the file", ".c..", cluster[1].read(DISK + "/file"), 1)


@scenario("files/hard/failed-clone", nodes=3, cpus=2, long=True)
def failed_clone(cluster):
    """A recovery does not overwrite what a program on the server has written during a refused clone"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "printf .... | tee source >file")
        with uncommitted(cluster):
            with actors(cluster, 1, 2) as (local, other):
                own, fd, source = local.open("file"), client.open("file"), client.open("source")
                client("pwrite", fd, 0, "old")
                other("store", other.map("source"), 0, "s")
                with disconnected(cluster, 2):
                    # The clone waits for the lease of node 2.
                    client.begin("clone", fd, source, 1)
                    await_stack(cluster[1], "__openmosix_recall_leases")
                    local("pwrite", own, 0, "NEW")
                    local("fsync", own)
                client.returns("EINVAL" if cluster.disk != "ext4" else "EOPNOTSUPP", LOST)
            with crashed(cluster, 2, 3):
                pass
        expect("the file", "NEW.", cluster[1].read(DISK + "/file"), 1)
        expect("the number of rescued files", 1, len(rescued(cluster)), 1)


@scenario("files/hard/failed-commit", nodes=3, cpus=2, long=True)
def failed_commit(cluster):
    """A recovery does not repeat an append that a program on the server has overwritten before the next one"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "printf old >log")
        with uncommitted(cluster):
            with actors(cluster, 1) as (local,):
                own, fd = local.open("log"), client.open("log", APPEND)
                client("write", fd, "first")
                local("pwrite", own, 0, "NEWNEWNEW")
                client("write", fd, "second")
                local("fsync", own)
            with crashed(cluster, 2, 3):
                pass
        expect("the log", "NEWNEWNEWsecond", cluster[1].read(DISK + "/log"), 1)


@scenario("files/hard/failed-only", nodes=3, cpus=2, long=True)
def failed_only(cluster):
    """A log with nothing but a refused write does not block the recovery on a read-only disk"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "printf .... >file")
        fill_disk(cluster[1])
        with uncommitted(cluster):
            fd = client.open("file")
            client("pwrite", fd, MIB, "refused", gives="ENOSPC")
            client("close", fd)
            with disconnected(cluster, 2, 3):
                reboot_server(cluster)
                cluster[1].must(["mount", "-o", "remount,ro", DISK])
        expect("the file", "....", cluster[3].must(["cat", seen_from(3) + "/file"], LOST), 3)


@scenario("files/hard/failed-removal", nodes=3, cpus=2, long=True)
def failed_removal(cluster):
    """A client's cached append outlasts a local append and a crash if the server has refused to remove its file"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "mkdir dir; printf old >dir/log; chattr +i dir")
        with armed(cluster[1], "file-slow-commit", 3):
            fd = client.open("dir/log", APPEND)
            client("write", fd, "first")
            client("close", fd)
            client("unlink", "dir/log", gives="EPERM")
            cluster[1].shell(f"cd {DISK}; printf local >>dir/log; sync dir/log")
            crash(cluster)
        expect("the log", "oldfirstlocal", cluster[1].read(DISK + "/dir/log"), 1)

# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: a recovery that is blocked waits."""

import contextlib

from clustertest.failed import expect
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.fileops import DISK, MIB, actors, disconnected, seen_from
from fixtures.hard_mounts import hard, uncommitted, without_space
from fixtures.members import switched
from fixtures.outages import HEARD, LOST


@scenario("files/hard/full-disk", nodes=3, cpus=2, long=True)
def full_disk(cluster):
    """A recovery waits for space, for rescued data too, and umount -f gives up only what does not fit"""
    def checksums(*names):
        return [cluster[1].shell(f"cd {DISK}; cat {name} | cksum") for name in names]

    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        for target, copy, blocked in (("copy", "copy", "copy"), ("taken", "taken.*.mfs-rescued", "truncated")):
            cluster[1].shell(f"cd {DISK}; head -c 1M /dev/urandom | tee truncated >removed; touch {target}; sync")
            before = checksums("truncated removed")
            with uncommitted(cluster):
                cluster[2].shell(f"cd {seen_from(2)}; cat truncated removed | cat >{target}; : >truncated; rm removed")
                if target == "taken":
                    client("chmod", "copy", 0o666)
                with without_space(cluster, blocked):
                    expect("the originals", before, checksums("truncated removed"), 1)
                    cluster[1].must(["chmod", "600" if target == "taken" else "644", DISK + "/copy"])
            fileops.free_disk(cluster[1])
            client("size", "truncated", gives=0)
            expect("the copy", before, checksums(copy), 1)
            expect("the original is left", False, "removed" in cluster[1].list(DISK), 1)
            client("syncfs", client.open(target), gives="EIO" if target == "taken" else 0)

        expect("the later mode", "600\n", cluster[1].must(["stat", "-c", "%a", DISK + "/copy"]), 1)

        with uncommitted(cluster):
            cluster[2].shell(f"cd {seen_from(2)}; head -c 1M /dev/urandom >abandoned; chmod 400 truncated")
            client("size", "abandoned", gives=MIB)
            with without_space(cluster, "abandoned"):
                client.begin("rename", "abandoned", "copy")
                expect("the mount is in use", 32, cluster[2].run(["umount", "-cf", seen_from(2)], HEARD)["status"], 2)
        client.returns("EIO", LOST)
        expect("the unrelated change", "400\n", cluster[1].must(["stat", "-c", "%a", DISK + "/truncated"]), 1)
        client("syncfs", client.open("copy"), gives="EIO")


@scenario("files/hard/second-crash", nodes=3, cpus=2, long=True)
def second_crash(cluster):
    """A blocked recovery that starts again repeats its own chmod, and keeps one that was made during its wait"""
    with hard(cluster, 2, 3):
        cluster[1].shell(f"cd {DISK}; touch early late; sync")
        with uncommitted(cluster):
            cluster[2].shell(f"""cd {seen_from(2)}; : >>early; chmod 640 early; head -c 1M /dev/urandom >large
                chmod 666 late; chmod 604 early""")
            with without_space(cluster, "large"):
                cluster[1].shell(f"cd {DISK}; chmod 600 late; sync late")
            with disconnected(cluster, 2, 3):
                fileops.reboot_server(cluster)
                fileops.free_disk(cluster[1])
        expect("the modes", "604\n600\n", cluster[2].shell(f"cd {seen_from(2)}; stat -c %a early late", LOST), 2)
        expect("the size", f"{MIB}\n", cluster[1].must(["stat", "-c", "%s", DISK + "/large"]), 1)
        expect("syncfs() reports the lost chmod", 1, cluster[2].run(["sync", "-f", seen_from(2)])["status"], 2)


@scenario("files/hard/late-disk", nodes=3, cpus=2, long=True)
def late_disk(cluster):
    """A recovery waits for a disk that is mounted late, and then for write access"""
    def awaits(text):
        until(lambda: "no warning", lambda: f"hard mounts of node 1 wait for {text}" in cluster[2].must(["dmesg"]), 2 * LOST)

    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        with uncommitted(cluster):
            client("put", "closed", "logged")
            fd = client.dirty("open", "cached")
            with disconnected(cluster, 2, 3):
                fileops.reboot_server(cluster)
                fileops.unmount_disk(cluster[1])
        awaits("a disk")
        with switched(cluster[1], export="ro no_root_squash"):
            fileops.mount_disk(cluster[1])
            awaits("write access")
        client.send("fsync", fd)
        client.returns(0, LOST)
        client("syncfs", fd)
        expect("the files", "loggedcached", cluster[1].shell(f"cd {DISK}; cat closed open"), 1)


@scenario("files/hard/switched-off", nodes=3, cpus=2, long=True)
def switched_off(cluster):
    """A client that is switched off and on during a crash of its server still repeats its changes"""
    def ends():
        return cluster[2].must(["dmesg"]).count("ended: the node is silent")

    with hard(cluster, 2), switched(cluster[2], silence_ms=10000):
        with uncommitted(cluster):
            cluster[2].shell(f"printf logged >{seen_from(2)}/file")
            before = ends()
            with fileops.switched_off(cluster, 2):
                cluster.cut(2)
                try:
                    fileops.reboot_server(cluster)
                finally:
                    cluster.heal(2)
                until(lambda: "the session goes on", lambda: ends() > before, LOST)
        cluster[2].must(["sync", "-f", seen_from(2)], LOST)
        expect("the file", "logged", cluster[1].read(DISK + "/file"), 1)


@scenario("files/hard/swept-unmount", nodes=3, cpus=2, long=True)
def swept_unmount(cluster):
    """A server that is off unmounts its disk, although the sweep of orphans waits for a lease"""
    is_waiting = ["sh", "-c", "grep -qs filename_rmdir /proc/[0-9]*/stack"]
    with hard(cluster, 2), actors(cluster, 2) as (client,), contextlib.ExitStack() as stack:
        fd = client.open("orphan")
        client("unlink", "orphan")
        client("syncfs", fd)
        # The sweep leaves a frozen disk alone.
        with fileops.frozen(cluster[1]):
            client("close", fd)
            client("size", "absent", gives="ENOENT")
            stack.enter_context(fileops.switched_off(cluster, 1))
        until(lambda: "the sweep does not wait", lambda: not cluster[1].run(is_waiting)["status"])
        cluster[1].must(["umount", DISK], LONG)
        fileops.mount_disk(cluster[1])

# SPDX-License-Identifier: GPL-2.0-only
"""The scenarios of oMFS, the name cache and direct access, on the file systems of users' machines.

The lab's kernel lacks these file systems: see `make test-filesystems`.
"""

import contextlib
import dataclasses
import fnmatch
from functools import partial

from clustertest.failed import Skip, expect
from clustertest.patience import until
from clustertest.scenario import scenario, variants
from fixtures import fileops
from fixtures.fileops import DISK, actors, disconnected, exported, first_access, seen_from
from fixtures.hard_mounts import hard, lock
from fixtures.outages import LOST

# Replaces /var/tmp, where the scenarios keep their files.
STORE = "/run/filesystem"
MOUNTS = {
    "xfs": f"truncate -s 1G {STORE}/image; mkfs.xfs -q {STORE}/image; mount -o loop {STORE}/image /var/tmp",
    "btrfs": f"truncate -s 1G {STORE}/image; mkfs.btrfs -q {STORE}/image; mount -o loop {STORE}/image /var/tmp",
    "overlay": f"cd {STORE}; mkdir lower upper work; "
               "mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work,index=on,nfs_export=on overlay /var/tmp",
}

NAMES = ("names/*/ext4", "descriptors/*/ext4")
DIRECT = ("direct/bypass/*", "direct/results/*")
UNCACHED = ("files/between", "files/some/other", "files/views/sizes", "files/views/sockets")
LEASED = ("files/retries", "files/killed", "files/policy", "files/local-calls", "files/frozen-*", "files/freeze-recall",
          "files/kept/shutdown", "files/kept/freeze", "files/kept/readers", "files/some/exercised",
          "files/hard/changes", "files/hard/descriptors", "files/hard/in-doubt", "files/hard/orphans",
          "files/hard/refused-writeback", "files/hard/torn-index", "files/hard/postponed-record",
          "files/hard/consumed-*", "files/hard/emptied-places", "files/hard/removed-directory",
          "files/hard/alternating-writers", "files/hard/unleased-appends",
          "files/hard/restored-times", "files/hard/open-files", "files/hard/moved-directories", "files/hard/own-files",
          "files/hard/truncated-logs", "files/hard/unreported-writes", "files/hard/failed-writes",
          "files/hard/replaced-while-open", "files/hard/reused-names", "files/views/retained")
# oMFS grants no leases on an overlay, and guests open no files there from their cache.
SCENARIOS = {"xfs": (*NAMES, *DIRECT, *UNCACHED, *LEASED, "files/hard/ended-wait", "files/hard/failed-disk"),
             "btrfs": (*NAMES, *DIRECT, *UNCACHED, *LEASED, "files/hard/refused-batches", "files/hard/remounted",
                       "files/hard/failed-truncation", "files/hard/failed-before-freeze", "files/hard/local-tree"),
             "overlay": ("names/*/ext4", "direct/bypass/*", *UNCACHED)}
# Those of them that the debug kernel runs.
DEBUG = ("names/entries/ext4", "files/between", "files/hard/changes", "files/hard/orphans")


def require(cluster, kind):
    if kind not in cluster[1].read("/proc/filesystems").split():
        raise Skip(f"the kernel has no {kind}")


@contextlib.contextmanager
def disks(cluster, kind):
    """Make the disks that servers export of one KIND."""
    require(cluster, kind)
    cluster.disk = kind if kind in fileops.DISKS else "ext4"
    try:
        yield
    finally:
        cluster.disk = "ext4"


def run_on(kind, run, cluster):
    """Run a scenario with a new file system at /var/tmp of every node."""
    with disks(cluster, kind):
        try:
            cluster.each(lambda node: node.shell(
                f"mkdir -p {STORE} /var/tmp/store; mount --bind /var/tmp/store {STORE}; mount --make-private {STORE}; "
                f"{MOUNTS[kind]}; chmod 1777 /var/tmp"))
            run(cluster)
        finally:
            # A node may have rebooted.
            cluster.each(lambda node: node.shell(
                f"! mountpoint -q {STORE} || {{ umount --lazy /var/tmp {STORE}; rm -r /var/tmp/store; }}"))


@variants
def repeated(originals):
    """Yield a copy of each scenario for every file system that lists it."""
    for kind, patterns in SCENARIOS.items():
        for one in originals:
            if any(fnmatch.fnmatch(one.name, pattern) for pattern in patterns):
                yield dataclasses.replace(one, name=f"on/{kind}/{one.name.removesuffix('/ext4')}",
                                          run=partial(run_on, kind, one.run), nodes=3, cpus=2, long=True,
                                          debug=one.name in DEBUG)


def is_gone(client, name):
    return client.attempt("size", name) == "ENOENT"


@scenario("on/btrfs/subvolumes", nodes=3, cpus=2, long=True, debug=True)
def subvolumes(cluster):
    """Clients tell Btrfs subvolumes apart, and follow their creation and removal"""
    with disks(cluster, "btrfs"), exported(cluster, 2), actors(cluster, 2) as (client,):
        def admin(script):
            cluster[1].shell(f"cd {DISK}; {script}")

        admin("btrfs subvolume create outer; btrfs subvolume create outer/inner; echo data >outer/inner/file")
        client("size", "snapshot", gives="ENOENT")
        admin("btrfs subvolume snapshot outer/inner snapshot")
        client("cat", "snapshot/file", gives="data.")
        client("rename", "snapshot/file", "outer/file", gives="EXDEV")
        client("chdir", "/")
        for script in ("find . -name file | sort", "find . -xdev | sort", "test snapshot/file -ef outer/inner/file"):
            expect(script, first_access(cluster, script, 1), first_access(cluster, script, 2), 2)
        client("chdir", seen_from(2))
        for name, how in (("snapshot", "snapshot"), ("outer/inner", "-i $(btrfs inspect-internal rootid outer/inner) .")):
            client("cat", name + "/file", gives="data.")
            admin("btrfs subvolume delete " + how)
            until(lambda: "the subvolume is still there", partial(is_gone, client, name))


@scenario("on/btrfs/snapshots", nodes=3, cpus=2, long=True)
def snapshots(cluster):
    """A Btrfs snapshot and a subvolume that becomes read-only have the data that a client has cached"""
    with disks(cluster, "btrfs"), hard(cluster, 2), actors(cluster, 2) as (client,):
        cluster[1].must(["btrfs", "subvolume", "create", DISK + "/home"])
        client.dirty("home/file", "first")
        cluster[1].shell(f"cd {DISK}; btrfs subvolume snapshot -r home snapshot")
        expect("the snapshot", "first", cluster[1].read(DISK + "/snapshot/file"), 1)
        fd = client.dirty("home/later", "second")
        cluster[1].shell(f"btrfs property set {DISK}/home ro true")
        client("fsync", fd)
        expect("the file", "second", cluster[1].read(DISK + "/home/later"), 1)


@scenario("on/btrfs/protected-subvolume", nodes=3, cpus=2, long=True)
def protected_subvolume(cluster):
    """Open files and mappings keep their writes after a subvolume has become read-only, as local ones do"""
    with disks(cluster, "btrfs"), hard(cluster, 2), actors(cluster, 2) as (client,):
        cluster[1].must(["btrfs", "subvolume", "create", DISK + "/home"])
        log, mapped = client.dirty("home/log", "first"), client.map("home/mapped", 4)
        client("store", mapped, 0, "ab")
        cluster[1].shell(f"btrfs property set {DISK}/home ro true")
        client("write", log, "second")
        client("store", mapped, 2, "cd")
        client("open", "home/new", fileops.CREATE, gives="EROFS")
        for fd, name, expected in ((log, "log", "firstsecond"), (mapped, "mapped", "abcd")):
            expect("the file " + name, expected, cluster[1].read(f"{DISK}/home/{name}"), 1)
            client("fsync", fd)


@scenario("on/overlay/missed-boot", nodes=3, cpus=2, long=True)
def missed_boot(cluster):
    """A lock on an overlay outlasts a reboot, but not another program's lock in a boot that the client has missed"""
    server, merged = cluster[1], DISK + "/merged"

    def mount():
        server.shell(f"cd {DISK}; mkdir -p lower upper work merged; "
                     "mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work,index=on,nfs_export=on overlay merged")

    def reboot():
        # The lab discards the root file system.
        records = server.must(["getfattr", "--absolute-names", "-e", "hex", "-dm", "trusted.mfs.holders", "/"])
        fileops.reboot_server(cluster)
        server.shell(f"echo '{records}' | setfattr --restore=-")
        mount()

    require(cluster, "overlay")
    with hard(cluster, 2, 3):
        mount()
        try:
            with actors(cluster, 2, path=merged) as (client,):
                held = lock(client, "lock")
                with disconnected(cluster, 2, 3):
                    reboot()
                cluster[2].must(["stat", "-f", seen_from(2, merged)], LOST)
                client("write", held, "mine")
                client("fsync", held)
                with disconnected(cluster, 2, 3):
                    reboot()
                    server.must(["flock", merged + "/lock", "true"])
                    reboot()
                cluster[2].must(["stat", "-f", seen_from(2, merged)], LOST)
                client("write", held, "stale", gives="EIO")
        finally:
            server.must(["umount", "--lazy", merged])
            # The lookup detaches the client's mount, which would otherwise vanish during the cleanup.
            cluster[2].list(seen_from(2, merged))

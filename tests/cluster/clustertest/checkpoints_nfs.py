# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: records and copies do not fill a quota that the client of a file server cannot read."""

import contextlib

from . import nfs
from .checkpoints_files import as_root, gated, run_on
from .checkpoints_space import limited
from .failed import Skip, expect
from .scenario import single
from .workspace import AS_USER, DIRECTORY, REFUSED, succeeds, workspace

KEPT = "/var/tmp/openmosix-kept-*"
INPUT = "rm -rf disk/*; yes | head -c 8M >disk/in"
# A job whose files fit in the quota, but not together with a copy of its first two.
GROWING = "set -e; cd disk; exec 3>out; gate 1; yes | head -c 4M | tee big >&3; gate 2;" \
          "dd if=/dev/zero of=last bs=1M count=12 conv=fsync"


@contextlib.contextmanager
def served(cluster):
    """Yield a workspace whose `disk` is on an NFS server, with a quota of 28 MiB."""
    if not cluster.debug and "nfsd" not in cluster[2].read("/proc/filesystems"):
        raise Skip("this kernel has no NFS; make test-debug requires it")
    disk = f"{DIRECTORY}/disk"
    with workspace(cluster[1]) as work, workspace(cluster[2]) as server, \
            limited(server, "usrquota,usrquota_block_hardlimit=28M"), nfs.mounted(cluster[2], disk, cluster[1], disk):
        try:
            work.refuses("fallocate -l 29M disk/probe", 1, "quota exceeded")
            yield work
        finally:
            as_root(work, f"pkill -KILL -u user || true; rm -rf {KEPT}")


def record(cluster):
    """A job gets the quota of the data that it has deleted or truncated. The restart is then refused by name."""
    with served(cluster) as work:
        for removal in ("rm in", ": >in"):
            script = f"set -e; cd disk; gate 1; {removal}; dd if=/dev/zero of=out bs=1M count=20 conv=fsync"
            with gated(work, script, INPUT) as job:
                job.save(file="disk/job.ckpt")
                work.run("touch gates/go1")
                succeeds(job.process)
            work.refuses("mosrestore disk/job.ckpt", REFUSED, "has ended early.*quota exceeded")
            work.run("[ $(du -sk disk/job.ckpt.changes | cut -f1) -lt 100 ]")


def undone(cluster):
    """The preserved data reaches the server when the job ends, and a restart uses it."""
    script = "set -e; cd disk; gate 1; cksum <in >sum; rm in; gate 2"
    with served(cluster) as work:
        with gated(work, script, INPUT) as job:
            job.save(file="disk/job.ckpt")
            job.reach(2)
            work.run("[ $(du -sk disk/job.ckpt.changes | cut -f1) -lt 100 ]")
            job.crash()
        work.run("mosrestore -I disk/job.ckpt")
        cluster[2].shell(f"yes | head -c 8M | cmp - {DIRECTORY}/disk/job.ckpt.changes/*.data")
        work.run("mosrestore disk/job.ckpt; yes | head -c 8M | cksum | cmp - disk/sum; ls disk/job.ckpt.undone.1")


def copies(cluster):
    """A restart keeps large copies on a local disk, but not in the directory of another user."""
    with served(cluster) as work:
        as_root(work, "mkdir -m 777 /var/tmp/openmosix-kept-$(id -u user)-1")
        run_on(work, GROWING, file="disk/job.ckpt")
        work.refuses("mosrestore --supervised disk/job.ckpt", 0, r"/var/tmp/openmosix-kept-\d+-2/.*/job.ckpt.undone.1")
        work.run(f"kept=$(echo {KEPT}-2)$PWD/disk/job.ckpt; cmp disk/out $kept.out.1;"
                 "cmp disk/big $kept.undone.1$PWD/disk/big")
        expect("copies on the server", "", work.output("find disk/ -name 'job.ckpt.*.1'"))


def private_tmp(cluster):
    """A restart does not keep copies in a directory that goes with its service, or at a reboot."""
    private = "/var/tmp/openmosix-kept-test/systemd-private-1/tmp"
    with served(cluster) as work:
        run_on(work, GROWING, file="disk/job.ckpt")
        for mount in (f"mkdir -pm 1777 {private}; mount --bind {private}", "mount -t tmpfs none"):
            script = f"unshare -m sh -ec '{mount} /var/tmp; exec {' '.join(AS_USER)} mosrestore disk/job.ckpt'"
            expect("cause is named", True, "/var/tmp is not a lasting directory" in as_root(work, script, REFUSED))
        work.run("OPENMOSIX_KEEP_DIR=. mosrestore disk/job.ckpt; cmp disk/out .$PWD/disk/job.ckpt.out.1")


def register():
    """Register the scenarios."""
    for run in (record, undone, copies, private_tmp):
        single(f"checkpoint/nfs/{run.__name__.replace('_', '-')}", run, slow=True, debug=True)

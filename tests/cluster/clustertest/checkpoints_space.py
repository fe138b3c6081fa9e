# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: a job gets the disk space that its record has kept."""

import contextlib

from .checkpoints_failures import disk
from .checkpoints_files import as_root, gated
from .failed import expect
from .scenario import single
from .workspace import REFUSED, succeeds, workspace

INPUT = "yes | head -c 6M >disk/in"
MAPPER = """python3 -c 'import mmap; f = open("out", "w+b"); f.truncate({0}); m = mmap.mmap(f.fileno(), 0)
for at in range(0, {1}, 4096): m[at] = 1'"""


@contextlib.contextmanager
def limited(work, options):
    """Mount a tmpfs at `disk`."""
    as_root(work, f"mkdir disk; mount -t tmpfs -o {options} none disk")
    try:
        yield
    finally:
        as_root(work, "umount -l disk")


def run_with_10_mib(work, script, before=INPUT):
    """Save a job beside its input, and let it complete with 10 MiB of free space."""
    with gated(work, f"set -e; cd disk; gate 1; {script}", f"rm -rf disk/[fijo]*; {before}") as job:
        job.save(file="disk/job.ckpt")
        work.run("cat /dev/zero >disk/filler || truncate -s -10M disk/filler; touch gates/go1")
        succeeds(job.process)


def claims(work, removal, use, before=INPUT):
    """Run a job that needs the space which its record has kept at the removal."""
    run_with_10_mib(work, f"{removal}; [ $(du -sk job.ckpt.changes | cut -f1) -gt 2000 ]; {use}", before)
    work.refuses("mosrestore disk/job.ckpt", REFUSED, "has ended early")


def writes(cluster):
    """One write, one allocation or a mapping takes the space of a file that the job has deleted or truncated."""
    with workspace(cluster[1]) as work, disk(work, 40):
        claims(work, "rm in", "dd if=/dev/zero of=out bs=14M count=1")
        claims(work, ": >in", "fallocate -l 12M out", "yes | head -c 4M >disk/in")
        claims(work, "rm in", MAPPER.format(14 << 20, 14 << 20))


def quota(cluster):
    """The record yields to the job at the user's quota."""
    with workspace(cluster[1]) as work, limited(work, "usrquota,usrquota_block_hardlimit=32M"):
        claims(work, "rm in", "head -c 14M /dev/zero >out")


def unseen(cluster):
    """Files without a name get the space, and so do a mapping and a write that fit only one at a time."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        claims(work, "rm in", "exec 3>out; rm out; head -c 14M /dev/zero >&3")
        claims(work, "rm in", "exec 3>o; rm o; ln -s /dev/fd/3 out; " + MAPPER.format(14 << 20, 14 << 20))
        claims(work, "rm in", MAPPER.format(7 << 20, '(1 << 20) + open("other", "wb").write(bytes(6 << 20))'))


def holes(cluster):
    """A mapping gets its space beside a vast sparse file, and after its file has lost its name."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        claims(work, "rm in", "exec 3>other; truncate -s 1G other; " + MAPPER.format(14 << 20, 14 << 20))
        end = '__import__("os").unlink("out") or (1 << 20) + open("other", "wb").write(bytes(6 << 20))'
        claims(work, "rm in", MAPPER.format(7 << 20, end))


def other_job(cluster):
    """The record yields to another saved job of the user."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"), gated(work, "gate 1; rm disk/in; gate 2", INPUT) as job:
        job.save(file="disk/job.ckpt")
        job.reach(2)
        work.run("free=$(df -k --output=avail disk | tail -1);"
                 "mosrun -A 60 -C other.ckpt fallocate -l $((free + 4000))K disk/out")


def inodes(cluster):
    """The record yields the inodes of deleted files."""
    with workspace(cluster[1]) as work, limited(work, "size=32M,nr_inodes=60"):
        run_with_10_mib(work, "rm in*; ls job.ckpt.changes/*.30; touch out{1..40}", "seq 40 | split -l 1 - disk/in")


def needless(cluster):
    """The record stays if the job maps a vast sparse file, fills another disk, or would gain little."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        as_root(work, "mkdir disk/small; mount -t tmpfs -o size=64K none disk/small")
        run_with_10_mib(work, f"rm in; {MAPPER.format(1 << 30, 1)}; yes >small/out || rm small/out out")
        work.run("mosrestore disk/job.ckpt")
        run_with_10_mib(work, "rm in; head -c 9900K /dev/zero >out", "echo text >disk/in")
        work.run("rm disk/filler; mosrestore disk/job.ckpt")


def early_save(cluster):
    """mosrun -A does not spend the last space on a save before the end of the interval."""
    script = "cd disk; exec mosrun -A 60 -C job.ckpt bash -ec 'gate 1; rm in; exec >out; yes | head -c 8M;" \
             "gate 2; head -c 16M /dev/zero' 2>../err"
    with workspace(cluster[1]) as work, limited(work, "size=64M"), gated(work, script, INPUT) as job:
        work.run("cat /dev/zero >disk/filler || truncate -s -25M disk/filler")
        job.reach(2)
        work.until("err", "the job may need the little space")
        work.run("touch gates/go2")
        succeeds(job.process)
        expect("size", f"{24 << 20}\n", work.output("wc -c <disk/out"))


def survey(cluster):
    """A record frees a deleted file when its disk fills up."""
    script = "cd disk; gate 1; rm big; head -c 55M /dev/zero >one; " \
             "while ls job.ckpt.changes/*.[0-9]; do sleep 0.2; done; head -c 15M /dev/zero >two"
    with workspace(cluster[1]) as work, disk(work, 96):
        with gated(work, script, "head -c 17M /dev/zero >disk/big") as job:
            job.save(file="disk/job.ckpt")
            work.run("touch gates/go1")
            succeeds(job.process)
        work.refuses("mosrestore disk/job.ckpt", REFUSED, "its disk has filled up")


def overflow(cluster):
    """A record that has overflowed frees its space for the job."""
    script = "cd disk; gate 1; rm in?; head -c 85M /dev/zero >result"
    with workspace(cluster[1]) as work, disk(work, 128):
        with gated(work, script, "for n in 1 2 3 4 5 6; do yes | head -c 9M >disk/in$n; done") as job:
            job.save(file="disk/job.ckpt")
            work.run("touch gates/go1")
            succeeds(job.process)
        work.refuses("mosrestore disk/job.ckpt", REFUSED, "has ended early")


def register():
    """Register the scenarios."""
    for run in (writes, quota, unseen, holes, other_job, inodes, needless, early_save, survey, overflow):
        single(f"checkpoint/space/{run.__name__.replace('_', '-')}", run, slow=True, debug=run in (quota, other_job))

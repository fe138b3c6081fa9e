# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: records and copies do not fill a quota that the client of a file server cannot read."""

import contextlib

from clustertest.failed import Skip, expect
from clustertest.kit import program_text
from clustertest.scenario import scenario
from fixtures import nfs
from fixtures.checkpoint_exerciser import exercise
from fixtures.checkpoint_space import limited
from fixtures.gated_job import as_root, gated, run_on
from fixtures.workspace import AS_USER, DIRECTORY, LIVE_STATES, REFUSED, succeeds, workspace

KEPT = "/var/tmp/openmosix-kept-*"
INPUT = "rm -rf disk/*; yes | head -c 8M >disk/in"
# A job whose files fit in the quota, but not together with a copy of its first two.
GROWING = "set -e; cd disk; exec 3>out; gate 1; yes | head -c 4M | tee big >&3; gate 2;" \
          "dd if=/dev/zero of=last bs=1M count=12 conv=fsync"
FILLED = "rm -rf disk/*; fallocate -l 25M disk/filler"
REJECTED = program_text("checkpoint/nfs/rejected.py")
APPENDING = program_text("checkpoint/nfs/appending.pl")


def require_nfs(cluster):
    """Skip the scenario on a kernel without NFS."""
    if not cluster.debug and "nfsd" not in cluster[2].read("/proc/filesystems"):
        raise Skip("this kernel has no NFS; make test-debug requires it")


@contextlib.contextmanager
def served(cluster):
    """Yield a workspace whose `disk` is on an NFS server, with a quota of 28 MiB."""
    require_nfs(cluster)
    disk = f"{DIRECTORY}/disk"
    with workspace(cluster[1]) as work, workspace(cluster[2]) as server, \
            limited(server, "usrquota,usrquota_block_hardlimit=28M"), nfs.mounted(cluster[2], disk, cluster[1], disk):
        try:
            work.refuses("fallocate -l 29M disk/probe", 1, "quota exceeded")
            yield work
        finally:
            as_root(work, f"pkill -KILL -u user || true; rm -rf {KEPT}")


@scenario("checkpoint/nfs/record", slow=True, debug=True)
def record(cluster):
    """A job gets the quota of the data that it has deleted or truncated, and can still be restarted."""
    with served(cluster) as work:
        for removal in ("rm in", ": >in"):
            script = f"set -e; cd disk; gate 1; cksum <in >sum; {removal}; fallocate -l 20M out; rm out; gate 2"
            run_on(work, script, INPUT, file="disk/job.ckpt")
            work.run("mosrestore disk/job.ckpt; yes | head -c 8M | cksum | cmp - disk/sum")


@scenario("checkpoint/nfs/spools", slow=True, debug=True)
def spools(cluster):
    """A save removes the spool of its own checkpoint only, and reports that it has no place for one."""
    with served(cluster) as work, gated(work, "gate 1; rm disk/in; gate 2", INPUT) as job:
        job.save(file="disk/job.ckpt")
        job.reach(2)
        work.run("cp -a disk/job.ckpt.changes disk/copy.changes")
        for name, count in (("copy", 1), ("job.ckpt", 0)):
            work.refuses(f"OPENMOSIX_KEEP_DIR=missing migrate {job.pid} checkpoint -C disk/{name}", 0,
                         "a restart will be refused.*/missing: No such file")
            expect("spools", f"{count}\n", work.output(f"find {KEPT} -name '*.data' | wc -l"))


@scenario("checkpoint/nfs/obstacles", slow=True, debug=True)
def obstacles(cluster):
    """A restart names a missing spool, and a file that exceeds the quota. It succeeds after each remedy."""
    with served(cluster) as work:
        run_on(work, "set -e; cd disk; gate 1; cksum <in >sum; rm in; gate 2", INPUT, file="disk/job.ckpt")
        spool = work.output("mosrestore -I disk/job.ckpt >/dev/null; readlink disk/*.changes/*.data").strip()
        work.refuses(f"mv {spool} away; mosrestore disk/job.ckpt", REFUSED, f"/in was kept in {spool} on node1")
        work.run(f"mv away {spool}; fallocate -l 20M disk/filler")
        work.refuses("mosrestore disk/job.ckpt", REFUSED, "/in: .*uota exceeded.*--discard-changes")
        work.run("[ ! -e disk/in ]; rm disk/filler; mosrestore --discard-changes disk/job.ckpt")
        work.run("yes | head -c 8M | cksum | cmp - disk/sum")


@scenario("checkpoint/nfs/write-error", slow=True, debug=True)
def write_error(cluster):
    """No save succeeds after a write that the server has rejected, and the job still gets the error."""
    with served(cluster) as work:
        for mode in ("O_WRONLY", "O_RDWR"):
            work.write("job.py", REJECTED)
            with gated(work, f"exec python3 job.py {mode} 2>err", FILLED) as job:
                for _ in range(3):
                    work.refuses(f"migrate {job.pid} checkpoint -C job.ckpt", 1, "write to .*/out .*uota exceeded")
                work.run("touch gates/go1")
                work.until("err", r"os.close\(out\)[^$]*uota exceeded")


@scenario("checkpoint/nfs/old-error", slow=True, debug=True)
def old_error(cluster):
    """A job that has failed at the quota restarts once there is room, whether or not its output was open."""
    with served(cluster) as work:
        for script in ("exec 3>>disk/out; gate 1; cat in >&3", "gate 1; cat in >>disk/out"):
            with gated(work, script, f"{FILLED}; echo old >disk/out; yes | head -c 6M >in") as job:
                job.save()
                work.run("touch gates/go1")
                expect("exit status", 1, job.process.finish(180)["status"])
            work.run("rm disk/filler; mosrestore job.ckpt; echo old | cat - in | cmp - disk/out")


@scenario("checkpoint/nfs/failed-save", slow=True, debug=True)
def failed_save(cluster):
    """A job does not run while a checkpoint that fails has filled the quota."""
    with served(cluster) as work:
        work.write("job.pl", APPENDING)
        with work.start("exec perl job.pl </dev/null >/dev/null 2>err") as job:
            work.until("disk/results")
            work.save(job.pid, "checkpoint", "disk/job.ckpt")
            for _ in range(3):
                work.refuses(f"migrate {job.pid} checkpoint -C disk/job.ckpt", 1, "uota")
            work.run("touch go")
            succeeds(job)


@scenario("checkpoint/nfs/killed-save", slow=True, debug=True)
def killed_save(cluster):
    """A save removes the incomplete checkpoint of one that was killed, but not that of a running one."""
    with served(cluster) as work, gated(work, "gate 1") as job:
        names = [f"disk/.checkpoint.{pid}.18f0a5d7c3b2e100" for pid in (1, 2)]
        work.run(f"echo data | tee {' '.join(names)} disk/.checkpoint.3.notes; touch -d -1hour disk/.checkpoint.*")
        work.run(f"flock {names[1]} migrate {job.pid} checkpoint -C disk/job.ckpt")
        expect("files", f"{names[1]}\ndisk/.checkpoint.3.notes\n", work.output("ls disk/.checkpoint.*"))


@scenario("checkpoint/nfs/reader", slow=True, debug=True)
def reader(cluster):
    """A restart removes a new directory although a reader has a file in it open."""
    script = "set -e; cd disk; gate 1; mkdir run; echo first >run/log; gate 2; echo last >>run/log"
    with served(cluster) as work:
        run_on(work, script, file="disk/job.ckpt")
        with work.start("exec tail -f disk/run/log >seen"):
            work.until("seen", "first")
            expect("log", "first\nlast\n", work.output("mosrestore --supervised disk/job.ckpt; cat disk/run/log"))


@scenario("checkpoint/nfs/declared-room", slow=True, debug=True)
def declared_room(cluster):
    """With OPENMOSIX_KEEP_DIR on the server, a large deleted file returns with its inode."""
    script = "set -e; cd disk; old=$(stat -c %i in); gate 1; [ $(stat -c %i in) = $old ]; rm in; gate 2"
    with served(cluster) as work, gated(work, script, INPUT) as job:
        work.run(f"OPENMOSIX_KEEP_DIR=disk migrate {job.pid} checkpoint -C disk/job.ckpt")
        job.reach(2)
        job.crash()
        work.run(f"[ ! -e {KEPT} ]; mosrestore disk/job.ckpt")


@scenario("checkpoint/nfs/deleted-open", slow=True, debug=True)
def deleted_open(cluster):
    """Files that the job deletes while they are open count as deleted, although NFS renames them."""
    script = "set -e; cd disk; mkdir d; echo old >d/in; exec 3<d/in 4>d/log 5<d/log; rm d/in d/log; gate 1;" \
             "exec 6>d/new; rm d/new; echo new >&6; echo new >&4; gate 2; cat <&3 >out; cat <&5 >>out;" \
             "exec 3<&- 4>&- 5<&- 6>&-; rmdir d"
    with served(cluster) as work:
        run_on(work, script, file="disk/job.ckpt")
        expect("output", "old\nnew\n", work.output("mosrestore disk/job.ckpt; cat disk/out"))


@scenario("checkpoint/nfs/git", slow=True, debug=True)
def git(cluster):
    """The record survives git commits, in which two processes remove one lock file."""
    before = "git init -q --template= disk/r; cd disk/r; git config user.name a; git config user.email a@localhost"
    script = "set -e; cd disk/r; gate 1; for n in 1 2 3; do echo $n >file; git add file; git commit -qm $n; done; gate 2"
    with served(cluster) as work:
        run_on(work, script, before, file="disk/job.ckpt")
        work.run(f"while pgrep -x git -r {LIVE_STATES}; do sleep 0.2; done; mosrestore disk/job.ckpt")
        expect("commits", "3\n2\n1\n", work.output("cd disk/r; git fsck; git log --format=%s"))


@scenario("checkpoint/nfs/copies", slow=True, debug=True)
def copies(cluster):
    """A restart keeps large copies on a local disk, but not in the directory of another user."""
    with served(cluster) as work:
        as_root(work, "mkdir -m 777 /var/tmp/openmosix-kept-$(id -u user)-1")
        run_on(work, GROWING, file="disk/job.ckpt")
        work.refuses("mosrestore --supervised disk/job.ckpt", 0, r"/var/tmp/openmosix-kept-\d+-2/.*/job.ckpt.undone.1")
        work.run(f"kept=$(echo {KEPT}-2)$PWD/disk/job.ckpt; cmp disk/out $kept.out.1;"
                 "cmp disk/big $kept.undone.1$PWD/disk/big")
        expect("copies on the server", "", work.output("find disk/ -name 'job.ckpt.*.1'"))


@scenario("checkpoint/nfs/private-tmp", slow=True, debug=True)
def private_tmp(cluster):
    """A restart does not keep copies in a directory that goes with its service, or at a reboot."""
    private = "/var/tmp/openmosix-kept-test/systemd-private-1/tmp"
    with served(cluster) as work:
        run_on(work, GROWING, file="disk/job.ckpt")
        for mount in (f"mkdir -pm 1777 {private}; mount --bind {private}", "mount -t tmpfs none"):
            script = f"unshare -m sh -ec '{mount} /var/tmp; exec {' '.join(AS_USER)} mosrestore disk/job.ckpt'"
            expect("cause is named", True, "/var/tmp is not a lasting directory" in as_root(work, script, REFUSED))
        work.run("OPENMOSIX_KEEP_DIR=. mosrestore disk/job.ckpt; cmp disk/out .$PWD/disk/job.ckpt.out.1")


@scenario("checkpoint/nfs/lost-node", slow=True, debug=True)
def lost_node(cluster):
    """Jobs in a home directory on NFS lose their node, and leave the files of an undisturbed run."""
    require_nfs(cluster)
    home = cluster[1]
    home.shell("install -d -o user /var/tmp/exported")
    try:
        with nfs.mounted(home, "/var/tmp/exported", home, "/home/user"):
            exercise(1, ("journal", "git"), cluster)
    finally:
        home.shell(f"rm -rf /var/tmp/exported {KEPT}")

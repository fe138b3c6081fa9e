# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: the copies that a restart keeps do not make the job fail."""

import contextlib
import signal

from clustertest.failed import expect
from clustertest.kit import python_command
from clustertest.scenario import scenario
from fixtures.checkpoint_space import OTHER_JOB, limited, mappings, quota_group, remote_disk
from fixtures.fileops import armed
from fixtures.files import mounted
from fixtures.gated_job import Job, as_root, gated, run_on
from fixtures.workspace import DIRECTORY, LIVE_STATES, REFUSED, disk, succeeds, workspace

QUOTA = "usrquota,usrquota_block_hardlimit=46M"
WRITE = "head -c 22M /dev/zero >out0"
READ = mappings(1, 22 << 20, 'assert os.readv(os.open("/dev/zero", 0), maps) == len(maps[0])')
MAPPER = "checkpoint/copies/mapper.py"
DELEGATE = python_command(MAPPER, "sparse")
MANY_STORES = python_command(MAPPER, "many")


@scenario("checkpoint/copies/precaution", slow=True)
def precaution(cluster, options="size=46M"):
    """The copies of a restart leave the job its space. Without them, a shared log fails the final check."""
    for begin, size, copied in ((":", 22, 0), ("exec 3>big", 22, 0), (":", 1, 2)):
        script = f"set -e; cd disk; {begin}; gate 1; yes | head -c {size}M >big; echo step >>list; gate 2"
        with workspace(cluster[1]) as work, limited(work, options):
            with gated(work, script, "echo head >disk/list") as job:
                job.save(file="disk/job.ckpt")
                job.reach(2)
                job.crash()
            work.run("echo other >>disk/list")
            for _ in range(copied):
                work.run("mosrestore --supervised disk/job.ckpt")
            work.refuses("mosrestore --supervised disk/job.ckpt", REFUSED, "will fail .*/list .*\n.* may have skipped")
            found = work.output("wc -c <disk/big; find disk -name 'job.ckpt.*.[0-9]' | wc -l")
            expect("size and copies", f"{size << 20}\n{copied}\n", found)
            if not copied:
                work.refuses("mosrestore --shared-logs disk/job.ckpt", REFUSED, "no room for the newer .*/big")
                work.run("mosrestore --shared-logs --discard-changes disk/job.ckpt")


@scenario("checkpoint/copies/quota", slow=True)
def quota(cluster):
    """The same holds at a quota."""
    precaution(cluster, QUOTA)


@scenario("checkpoint/copies/small", slow=True)
def small(cluster):
    """The copies of small files count with their blocks and their inodes."""
    script = "set -e; cd disk; gate 1; for n in {1..400}; do echo >out$n; done; gate 2"
    for options, fill in (("size=32M,nr_inodes=700", ":"), ("size=32M", "yes >disk/fill || truncate -s -1M disk/fill")):
        with workspace(cluster[1]) as work, limited(work, options):
            run_on(work, script, file="disk/job.ckpt")
            work.run(f"while pgrep -x mosrecord -r {LIVE_STATES}; do sleep 0.1; done; {fill}")
            work.refuses("mosrestore disk/job.ckpt", REFUSED, "no room for the newer .*/out1")
            expect("results", "400\n", work.output("mosrestore --discard-changes disk/job.ckpt; cat disk/out* | wc -l"))


@contextlib.contextmanager
def waiting(work, use, command="mosrestore", first="yes | head -c 14M >big"):
    """Restart a job that makes a result again. Yield the command once `use` lacks the space of the copy."""
    run_on(work, f"set -e; cd disk; gate 1; {first}; gate 2; {use}", "rm -rf disk/* err", file="disk/job.ckpt")
    with work.start(f"exec {command} disk/job.ckpt 2>err") as process:
        work.until("err", "waits for disk space.*/job.ckpt.undone.1$")
        yield process


def completes(work, process):
    """Remove the copy, which must be intact, and check the results of the job."""
    work.run("cmp disk/big $(find disk/job.ckpt.undone.1 -name big); rm -r disk/job.ckpt.undone.1")
    succeeds(process)
    work.run("head -c 22M /dev/zero | cmp - disk/out0")


@scenario("checkpoint/copies/waits", slow=True, debug=True)
def waits(cluster):
    """A write, a store and a read() into a mapping wait until the user has removed a copy."""
    with workspace(cluster[1]) as work, limited(work, QUOTA):
        for use in (WRITE, mappings(1, 22 << 20), READ):
            with waiting(work, use) as process:
                completes(work, process)


@scenario("checkpoint/copies/waits-for-inodes", slow=True)
def waits_for_inodes(cluster):
    """A job waits for the inodes of copies."""
    with workspace(cluster[1]) as work, limited(work, "size=32M,nr_inodes=120"), \
            waiting(work, "touch out{1..50}", first="seq 40 | split -l 1") as process:
        work.run("rm -r disk/job.ckpt.undone.1")
        succeeds(process)


@scenario("checkpoint/copies/network", slow=True, debug=True)
def network(cluster):
    """A restart by mosrun -A keeps a remote file, and the job waits for its space."""
    with remote_disk(cluster, QUOTA) as work, waiting(work, WRITE, "mosrestore --supervised") as process:
        completes(work, process)


@scenario("checkpoint/copies/supervised", slow=True)
def supervised(cluster):
    """A waiting job outlasts the failed saves of mosrun -A."""
    with workspace(cluster[1]) as work, limited(work, "size=46M"), \
            waiting(work, WRITE, "mosrun -A 0.05 -C other.ckpt mosrestore") as process:
        work.until("err", r"waits for disk space[\s\S]*the checkpoint has failed")
        completes(work, process)


@scenario("checkpoint/copies/terminated", slow=True)
def terminated(cluster):
    """The note reaches a log in whose write the job waits. SIGTERM ends that job, and its copy stays."""
    script = "exec </dev/null; gates/gate 3; yes | head -c 14M >disk/big; gates/gate 4; exec head -c 22M /dev/zero"
    with workspace(cluster[1]) as work, limited(work, "size=46M"), gated(work, "gate 1"):
        with work.start(script) as process:
            work.until("gates/at3", "here")
            job = Job(work, process)
            job.save(file="disk/job.ckpt")
            job.reach(4)
            job.crash()
        with work.start("touch gates/go4; exec mosrestore disk/job.ckpt >disk/log 2>&1") as process:
            work.run(f"until tail -c 300 disk/log | grep -aq 'waits for disk'; do sleep 0.2; done; kill {process.pid}")
            expect("exit status", -signal.SIGTERM, process.finish()["status"])
        work.run("cmp disk/big $(find disk/job.ckpt.undone.1 -name big)")
        as_root(work, "dmesg | grep 'waits for disk space'")


@scenario("checkpoint/copies/burst", slow=True)
def burst(cluster):
    """A call waits although it would not fit together with the one that has just completed."""
    use = python_command("checkpoint/copies/burst.py")
    with workspace(cluster[1]) as work, limited(work, "size=44M"), waiting(work, use) as process:
        completes(work, process)


@scenario("checkpoint/copies/endless", slow=True)
def endless(cluster):
    """A job that fills the space of the removed copies too finds the disk full."""
    with workspace(cluster[1]) as work, limited(work, "size=46M"), waiting(work, "yes >out || exit 7") as process:
        work.run("rm -r disk/job.ckpt.undone.1")
        expect("exit status", 7, process.finish(300)["status"])


@scenario("checkpoint/copies/too-large", slow=True)
def too_large(cluster):
    """A call does not wait if it would fail without the copies too, or once the user has removed them."""
    script = "set -e; cd disk; gate 1; yes | head -c 4M >big; gate 2; fallocate -l 60M out && exit 1;" \
             "gate 4; cat /dev/zero >out || exit 7"
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, script, file="disk/job.ckpt")
        with work.start("exec mosrestore disk/job.ckpt") as process:
            work.until("gates/at4", "here")
            work.run("rm -r disk/job.ckpt.undone.1; touch gates/go4")
            expect("exit status", 7, process.finish()["status"])


@scenario("checkpoint/copies/mixed", slow=True)
def mixed(cluster):
    """A remote file is kept although the job's local files are too large for copies."""
    with remote_disk(cluster, "size=32M") as work:
        run_on(work, "set -e; gate 1; echo done >disk/status; fallocate -l 32M big; gate 2", file="disk/job.ckpt")
        work.run("mosrestore --supervised disk/job.ckpt; mosrestore --discard-changes disk/job.ckpt")
        expect("copies", "status\nstatus\n", work.output(r"find disk/*.undone.* -type f -printf '%f\n'"))


@scenario("checkpoint/copies/btrfs", slow=True, debug=True)
def btrfs(cluster):
    """A job waits at the limit of a quota group."""
    with workspace(cluster[1]) as work, quota_group(work, "46M 0/5"), waiting(work, WRITE) as process:
        completes(work, process)


@scenario("checkpoint/copies/background", slow=True)
def background(cluster):
    """A child that outlives mosrestore waits too, also after a logout. The guard exits after it."""
    script = f"set -e; cd disk; gate 1; yes | head -c 14M >big; gate 2; (gate 4; {WRITE}) &"
    with workspace(cluster[1]) as work, limited(work, "size=46M"):
        run_on(work, script, file="disk/job.ckpt")
        work.run("setsid -w mosrestore disk/job.ckpt; pkill -HUP -x mosrestore-disk")
        # At first the disk has no room for the note.
        work.run("cat /dev/zero >disk/filler || touch gates/go4;"
                 "until [ -e disk/job.ckpt.waits ]; do sleep 0.1; done; rm disk/filler")
        work.until("disk/job.ckpt.waits", "waits for disk space.*/job.ckpt.undone.1$")
        work.run(f"rm -r disk/job.ckpt.undone.1; while pgrep -x mosrestore-disk -r {LIVE_STATES}; do sleep 0.1; done")
        work.run("head -c 22M /dev/zero | cmp - disk/out0")


@scenario("checkpoint/copies/by-root", slow=True)
def by_root(cluster):
    """A job waits for the copies in the directory that root has provided."""
    script = f"set -e; cd disk; gate 1; yes | head -c 14M >big; gate 2; {WRITE}; echo done >../status"
    with workspace(cluster[1]) as work, limited(work, "size=46M"):
        with gated(work, script) as job:
            as_root(work, f"mkdir -m 700 disk/root; migrate {job.pid} checkpoint -C disk/root/job.ckpt")
            job.reach(2)
            job.crash()
        as_root(work, "mosrestore disk/root/job.ckpt 2> >(cat >err) & restart=$!;"
                      "until grep -s 'waits for disk space.*changes/job.ckpt.undone.1$' err; do kill -0 $restart;"
                      "sleep 0.2; done; rm -r disk/root/*.changes/*.undone.1; wait $restart; grep done status")


@scenario("checkpoint/copies/remote-output", slow=True)
def remote_output(cluster):
    """No option discards the newer end of a remote output, which another machine may have written."""
    with remote_disk(cluster, "size=32M") as work:
        run_on(work, "set -e; exec 3>disk/out; gate 1; yes | head -c 18M >&3; gate 2", file="disk/job.ckpt")
        work.refuses("mosrestore --discard-changes disk/job.ckpt", REFUSED, "no room for the newer .*/out")
        work.run("yes | head -c 18M | cmp - disk/out")


@scenario("checkpoint/copies/renamed", slow=True)
def renamed(cluster):
    """A job waits after a save under a new name, and after a rename of the directory. Only copies are named."""
    script = f"set -e; cd disk; gate 1; yes | head -c 14M >big; gate 2; gate 4; gate 5; {WRITE}"
    with workspace(cluster[1]) as work, limited(work, "size=50M"):
        run_on(work, script, "mkdir -p disk/old/first.results.1", file="disk/old/first")
        with work.start("exec mosrestore disk/old/first") as process:
            work.until("gates/at4", "here")
            work.save(process.pid, "chkexit", "disk/old/second")
            process.finish()
        with work.start("exec mosrestore disk/old/second") as process:
            Job(work, process).reach(5)
            work.run("mv disk/old disk/new; rm -r disk/new/first.changes; touch gates/go5")
            work.until("disk/new/second.waits", "another disk: [^,]*/new/first.undone.1$")
            work.run("rm -r disk/new/*.undone.1 disk/new/{first,second}")
            succeeds(process)


@scenario("checkpoint/copies/signals", slow=True)
def signals(cluster):
    """A fatal signal ends a wait also after Ctrl-Z. The loss of the guard is reported."""
    with workspace(cluster[1]) as work, limited(work, "size=46M"):
        for use, names, status in ((WRITE, "TSTP TERM", -signal.SIGTERM), (READ, "QUIT", -signal.SIGQUIT)):
            with waiting(work, f"ulimit -c 0; exec {use}") as process:
                work.run(f"for name in {names}; do kill -$name {work.find(use.split()[0])}; done")
                expect("exit status", status, process.finish()["status"])
        with waiting(work, f"{WRITE} || gate 4"):
            work.run(f"kill -KILL {work.find('mosrestore-disk')}")
            work.until("err", "the job will not wait")


@scenario("checkpoint/copies/other-directory", slow=True)
def other_directory(cluster):
    """A job waits for the copies of a restart from another directory, two checkpoints earlier."""
    script = f"set -e; cd disk; gate 1; yes | head -c 14M >big; gate 2; gate 4; {WRITE}"
    with workspace(cluster[1]) as work, limited(work, "size=46M"):
        run_on(work, script, file="disk/job.ckpt")
        for old, new in (("disk/job.ckpt", "second"), ("second", "third")):
            with work.start(f"exec mosrestore {old}") as process:
                work.until("gates/at4", "here")
                work.find("mosrestore-init")
                work.save(process.pid, "chkexit", new)
                process.finish()
            work.run(f"rm -r {old} {old}.changes")
        with work.start("touch gates/go4; exec mosrestore third 2>err") as process:
            work.until("err", "waits for disk space.*/job.ckpt.undone.1$")
            completes(work, process)


@scenario("checkpoint/copies/chosen", slow=True)
def chosen(cluster):
    """OPENMOSIX_KEEP_DIR takes the copies for which the checkpoint's disk has no room. -I creates nothing."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, "set -e; exec 3>disk/out; gate 1; yes | head -c 18M >&3; echo new >result; gate 2",
               file="disk/job.ckpt")
        restart = "OPENMOSIX_KEEP_DIR='my copies' mosrestore disk/job.ckpt"
        work.refuses("mosrestore disk/job.ckpt", REFUSED, "no room for the newer .*/out.*OPENMOSIX_KEEP_DIR")
        work.refuses(restart, REFUSED, "OPENMOSIX_KEEP_DIR=.*/my copies: No such file")
        work.run(f"mkdir 'my copies'; {restart} -I; [ -z \"$(ls my*)\" ]; {restart}")
        work.run("cmp disk/out my*$PWD/disk/job.ckpt.out.1; cmp result my*$PWD/disk/job.ckpt.undone.1$PWD/result")


@scenario("checkpoint/copies/undelegated", slow=True, debug=True)
def undelegated(cluster):
    """A job stores to a small mapped file at home while copies are on its disk, and anywhere after their removal."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, f"set -e; cd disk; gate 1; yes | head -c 2M >big; gate 2; {DELEGATE}", file="disk/job.ckpt")
        with work.start("exec mosrestore disk/job.ckpt") as process:
            job = Job(work, process)
            for gate, node in ((4, 0), (6, 2)):
                job.reach(gate)
                pid = work.find("python3")
                work.run(f"until migrate {pid} 2; do sleep 0.2; done")
                job.reach(gate + 1)
                found = work.output(f"cat /proc/{pid}/where; du -k disk/out | cut -f1")
                expect("node, and KiB at home", f"{node}\n64\n", found)
                work.run(f"rm -rf disk/*.undone.1; while pgrep -x mosrestore-disk -r {LIVE_STATES}; do sleep 0.2; done")
            work.run("touch gates/go7")
            succeeds(process)
        expect("stored bytes", f"{1 << 17}\n", work.output("tr -cd A <disk/out | wc -c"))


@scenario("checkpoint/copies/chosen-within", slow=True)
def chosen_within(cluster):
    """OPENMOSIX_KEEP_DIR in a directory that the restart would remove is refused, and leaves nothing there."""
    with workspace(cluster[1]) as work:
        run_on(work, "set -e; gate 1; mkdir new; echo result >new/out; gate 2")
        work.refuses("OPENMOSIX_KEEP_DIR=new mosrestore job.ckpt", REFUSED, "/new/home")
        work.run("mosrestore job.ckpt")


@scenario("checkpoint/copies/compared", slow=True)
def compared(cluster):
    """A restart is refused if the input that xz has removed would return as a copy."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        work.run("head -c 4M /dev/urandom >disk/in")
        with work.start("exec xz -T1 -1 disk/in </dev/null &>/dev/null") as process:
            work.run(f"until [ -e disk/in.xz ]; do :; done; kill -STOP {process.pid}")
            work.save(process.pid, "checkpoint")
            work.run(f"kill -CONT {process.pid}")
            succeeds(process)
        work.refuses("mosrestore job.ckpt", REFUSED, "deleted the input .*/disk/in, .*--other-inodes")


@scenario("checkpoint/copies/stranded", slow=True)
def stranded(cluster):
    """A restart is refused if a change remains under a hard link that the record cannot reach."""
    script, before = "set -e; cd disk; gate 1; echo new >a; rm {}; gate 2", "echo old >disk/a; ln disk/a disk/b"
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, script.format("a b"), before)
        work.run("mosrestore job.ckpt")
        run_on(work, script.format("a"), before)
        work.refuses("mosrestore job.ckpt", REFUSED, "/disk/a remain under another hard link")


@scenario("checkpoint/copies/extracted", slow=True)
def extracted(cluster):
    """A restart is refused if tar would find a new directory above a link that it has yet to extract."""
    before = "mkdir -p s/d; ln -s ../z s/d/l; head -c 200K /dev/zero >s/z; tar --sort=name -cf s.tar s; rm -r s"
    script = "{ head -c 100K; until [ -e s/z ]; do sleep 0.1; done; gate 1; cat; } <s.tar | tar -x; rm -r s; gate 2"
    with workspace(cluster[1]) as work:
        run_on(work, script, before)
        work.refuses("mosrestore job.ckpt", REFUSED, "removed the extracted directory .*/s/d")


def depart_with_stores(work, process):
    """Let DELEGATE make its first stores on node 2. Return its pid."""
    work.until("gates/at4", "here")
    pid = work.find("python3")
    work.run(f"migrate {pid} 2")
    Job(work, process).reach(5)
    expect("KiB at home", "0\n", work.output("du -k disk/out | cut -f1"))
    return pid


@scenario("checkpoint/copies/recalled", slow=True, debug=True)
def recalled(cluster):
    """A restart makes no copies until another process has returned with its mapping of their disk."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, "set -e; cd disk; gate 1; yes | head -c 2M >big; gate 2; gate 9", file="disk/job.ckpt")
        with work.start(f"cd disk; exec {DELEGATE}") as process:
            pid = depart_with_stores(work, process)
            cluster.cut(2)
            with work.start("exec mosrestore disk/job.ckpt 2>err"):
                try:
                    work.until("err", f"waiting for the return of a process .*{pid}", 60)
                    work.run("[ ! -e disk/job.ckpt.undone.1 ]")
                finally:
                    cluster.heal(2)
                work.until("gates/at9", "here")
                expect("node, and KiB at home", "0\n64\n", work.output(f"cat /proc/{pid}/where; du -k disk/out | cut -f1"))


@scenario("checkpoint/copies/unrecalled", slow=True, debug=True)
def unrecalled(cluster):
    """A restart is refused while the stores of another job do not fit, and that job survives."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, "set -e; cd disk; gate 1; yes | head -c 1100K >big; gate 2", file="disk/job.ckpt")
        with work.start(f"{OTHER_JOB} {MANY_STORES}") as process:
            pid = depart_with_stores(work, process)
            work.run("cat /dev/zero >disk/filler || truncate -s -2M disk/filler")
            work.refuses("mosrestore disk/job.ckpt", REFUSED, f"a process .*{pid}.* cannot return home")
            work.run("rm disk/filler; until mosrestore disk/job.ckpt; do sleep 1; done; touch gates/go5")
            succeeds(process)
        expect("stored bytes", f"{3 << 20}\n", work.output("cat disk/out* | tr -cd A | wc -c"))


@scenario("checkpoint/copies/omitted", slow=True)
def omitted(cluster):
    """A supervised restart omits its optional copies while another job cannot return."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, "set -e; cd disk; exec 3>big; gate 1; yes | head -c 1100K >&3; gate 2", file="disk/job.ckpt")
        restart = "mosrestore --supervised disk/job.ckpt; find disk -name 'job.ckpt.big.*' | wc -l"
        with work.start(f"{OTHER_JOB} {DELEGATE}") as process:
            pid = depart_with_stores(work, process)
            with armed(cluster[1], "return-memory", 1_000_000):
                expect("copies", "0\n", work.output(restart))
            work.run(f"migrate {pid} home")
            expect("copies after the return", "1\n", work.output(restart))


@scenario("checkpoint/copies/required", slow=True)
def required(cluster):
    """A supervised restart that must keep a copy waits while another job cannot return, until SIGTERM."""
    script = f"set -e; gate 1; yes | head -c 2M >/mfs/2{DIRECTORY}/big; gate 2"
    with mounted(cluster, 1, 2), workspace(cluster[2]), workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, script, file="disk/job.ckpt")
        with work.start(f"{OTHER_JOB} {MANY_STORES}") as process:
            pid = depart_with_stores(work, process)
            # The disk has room for the copy or for the stores.
            work.run("cat /dev/zero >disk/filler || truncate -s -4M disk/filler")
            with contextlib.ExitStack() as failing:
                failing.enter_context(armed(cluster[1], "return-memory", 1_000_000))
                # mosrun starts the restart with blocked signals.
                with work.start("exec env --block-signal mosrestore --supervised disk/job.ckpt 2>first") as restart:
                    work.until("first", f"waiting for the return of a process .*{pid}", 120)
                    work.run(f"kill {restart.pid}")
                    expect("exit status", -signal.SIGTERM, restart.finish()["status"])
                with work.start("exec mosrestore --supervised disk/job.ckpt 2>err") as restart:
                    work.until("err", "waiting for the return", 120)
                    work.run("[ ! -e disk/job.ckpt.undone.1 ]")
                    failing.close()
                    expect("exit status", REFUSED, restart.finish(180)["status"])
            work.run("grep 'no room for the newer .*/big' err; touch gates/go5")
            succeeds(process)
        expect("stored bytes", f"{3 << 20}\n", work.output("cat disk/out* | tr -cd A | wc -c"))
        work.run("rm disk/filler; mosrestore --supervised disk/job.ckpt")


@scenario("checkpoint/copies/unsaved", slow=True)
def unsaved(cluster):
    """A process without a checkpoint also stores at home while copies are on its disk."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, "set -e; cd disk; gate 1; yes | head -c 2M >big; gate 2; gate 9", file="disk/job.ckpt")
        with work.start("exec mosrestore disk/job.ckpt"), work.start(f"cd disk; exec {DELEGATE}") as process:
            work.until("gates/at9", "here")
            work.until("gates/at4", "here")
            work.run(f"until migrate {process.pid} 2; do sleep 0.2; done")
            Job(work, process).reach(5)
            found = work.output(f"cat /proc/{process.pid}/where; du -k disk/out | cut -f1")
            expect("node, and KiB at home", "0\n64\n", found)


@scenario("checkpoint/copies/allocated", slow=True, debug=True)
def allocated(cluster):
    """A job whose mapped file has its blocks stays away, and its writeback does not wait on a full disk."""
    program = python_command(MAPPER, "allocated")
    for mount in (lambda work: limited(work, "size=32M"), lambda work: disk(work, 64)):
        with workspace(cluster[1]) as work, mount(work):
            run_on(work, "set -e; cd disk; gate 1; yes | head -c 2M >big; gate 2; gate 9", file="disk/job.ckpt")
            with work.start(f"{OTHER_JOB} {program}") as process:
                work.until("gates/at4", "here")
                pid = work.find("python3")
                work.run(f"migrate {pid} 2")
                with work.start("exec mosrestore disk/job.ckpt") as restart:
                    work.until("gates/at9", "here")
                    work.run("touch gates/go4 gates/go5")
                    Job(work, process).reach(7)
                    expect("node", "2\n", work.output(f"cat /proc/{pid}/where"))
                    work.run("cat /dev/zero >disk/filler || touch gates/go7")
                    succeeds(process)
                    work.run("rm disk/filler; touch gates/go9")
                    succeeds(restart)
            expect("stored bytes", f"{1 << 17}\n", work.output("tr -cd A <disk/out | wc -c"))
            work.run(f"while pgrep -x 'mosrecord|mosrestore-disk' -r {LIVE_STATES}; do sleep 0.1; done")


@scenario("checkpoint/copies/exiting", slow=True, debug=True)
def exiting(cluster):
    """A restart waits for the writeback of a process that was killed during an outage."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, "set -e; exec 3>big; gate 1; yes | head -c 2M >&3; gate 2", file="disk/job.ckpt")
        with work.start(f"cd disk; exec {MANY_STORES}") as process, contextlib.ExitStack() as outage:
            pid = depart_with_stores(work, process)
            work.run("cat /dev/zero >disk/filler || truncate -s -4M disk/filler")
            cluster.cut(2)
            outage.callback(cluster.heal, 2)
            work.run(f"kill -KILL {pid}")
            work.node.until(f"/proc/{pid}/stack", "do_exit", 60)
            with work.start("exec mosrestore disk/job.ckpt 2>err") as restart:
                work.until("err", "waiting for the return of a process", 60)
                outage.close()
                expect("exit status", REFUSED, restart.finish(180)["status"])
            process.finish()
        expect("stored bytes", f"{3 << 20}\n", work.output("cat disk/out* | tr -cd A | wc -c"))


@scenario("checkpoint/copies/hidden-holes", slow=True)
def hidden_holes(cluster):
    """A restart recalls a process whose file has a hole, although its block count matches its size."""
    program = python_command(MAPPER, "hidden-hole")
    for mount in (lambda work: limited(work, "size=32M"), lambda work: disk(work, 64, "mkfs.ext4 -q -b 4096")):
        with workspace(cluster[1]) as work, mount(work):
            run_on(work, "set -e; exec 3>big; gate 1; yes | head -c 2M >&3; gate 2", file="disk/job.ckpt")
            with work.start(f"cd disk; exec {program}") as process:
                work.until("gates/at4", "here")
                work.run(f"migrate {process.pid} 2")
                found = work.output(f"du -k disk/out | cut -f1; mosrestore disk/job.ckpt; cat /proc/{process.pid}/where")
                expect("KiB, and node", "128\n0\n", found)
                work.run("touch gates/go{4..7}")
                succeeds(process)
            work.run(f"while pgrep -x 'mosrecord|mosrestore-disk' -r {LIVE_STATES}; do sleep 0.1; done")


@scenario("checkpoint/copies/unlinked", slow=True, debug=True)
def unlinked(cluster):
    """A restart recalls a process that maps an unlinked file. The process survives a return to a full tmpfs."""
    program = python_command(MAPPER, "unlinked")
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_on(work, "set -e; exec 3>big; gate 1; yes | head -c 1100K >&3; gate 2", file="disk/job.ckpt")
        with work.start(f"cd disk; exec {program}") as process:
            work.until("gates/at4", "here")
            work.run(f"migrate {process.pid} 2")
            Job(work, process).reach(5)
            work.run("cat /dev/zero >disk/filler || truncate -s -2M disk/filler")
            work.refuses("mosrestore disk/job.ckpt", REFUSED, f"a process .*{process.pid}.* cannot return home")
            work.run("rm disk/filler; until mosrestore disk/job.ckpt; do sleep 1; done")
            expect("node", "0\n", work.output(f"cat /proc/{process.pid}/where"))
            work.run("touch gates/go5")
            succeeds(process)

# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: a job gets the disk space that its record has kept."""

import contextlib
import functools

from clustertest.failed import expect
from clustertest.kit import python_command
from clustertest.scenario import scenario
from fixtures.checkpoint_space import OTHER_JOB, limited, mappings, quota_group, remote_disk
from fixtures.gated_job import Job, as_root, gated
from fixtures.workspace import DIRECTORY, LIVE_STATES, REFUSED, disk, succeeds, workspace

INPUT = "yes | head -c 6M >disk/in"
KEPT = "find disk/*.changes -size 6M"
mapper_command = functools.partial(python_command, "checkpoint/space/mapper.py")
scratch_command = functools.partial(python_command, "checkpoint/space/scratch.py")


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


@scenario("checkpoint/space/writes", slow=True)
def writes(cluster):
    """One write, one allocation or a mapping takes the space of a file that the job has deleted or truncated."""
    with workspace(cluster[1]) as work, disk(work, 40):
        claims(work, "rm in", "dd if=/dev/zero of=out bs=14M count=1")
        claims(work, ": >in", "fallocate -l 12M out", "yes | head -c 4M >disk/in")
        claims(work, "rm in", mapper_command(14 << 20, 14 << 20))


@scenario("checkpoint/space/quota", slow=True, debug=True)
def quota(cluster):
    """The record yields to the job at the user's quota."""
    with workspace(cluster[1]) as work, limited(work, "usrquota,usrquota_block_hardlimit=32M"):
        claims(work, "rm in", "head -c 14M /dev/zero >out")
        claims(work, "rm in", mapper_command(14 << 20, 14 << 20))


@scenario("checkpoint/space/unseen", slow=True)
def unseen(cluster):
    """Files without a name get the space, and so do a mapping and a write that fit only one at a time."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        claims(work, "rm in", "exec 3>out; rm out; head -c 14M /dev/zero >&3")
        claims(work, "rm in", "exec 3>o; rm o; ln -s /dev/fd/3 out; " + mapper_command(14 << 20, 14 << 20))
        claims(work, "rm in", mapper_command(7 << 20, 7 << 20, "other"))


@scenario("checkpoint/space/holes", slow=True)
def holes(cluster):
    """A mapping gets its space beside a vast sparse file, and after its file has lost its name."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        claims(work, "rm in", "exec 3>other; truncate -s 1G other; " + mapper_command(14 << 20, 14 << 20))
        claims(work, "rm in", mapper_command(7 << 20, 7 << 20, "unlink", "other"))


@scenario("checkpoint/space/several-mappings", slow=True)
def several_mappings(cluster):
    """Mappings without a name count together, and so do sparse files that would not all fit."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        claims(work, "rm in", scratch_command(7 << 20, 1))
        claims(work, "rm in", "exec 3>other; truncate -s 7M other; " + mapper_command(14 << 20, 14 << 20))


@scenario("checkpoint/space/scratch-files", slow=True)
def scratch_files(cluster):
    """The recorder does not keep the blocks of a deleted mapping."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        run_with_10_mib(work, scratch_command(6 << 20, 12))
        run_with_10_mib(work, "rm in; " + scratch_command(1 << 20, 12))
        work.run("mosrestore disk/job.ckpt")


@scenario("checkpoint/space/other-job", slow=True, debug=True)
def other_job(cluster):
    """Two records yield to another saved job of the user, unless its call would fail anyway."""
    allocate = "mosrun -A 60 -C other.ckpt fallocate -l $(($(df -k --output=avail disk | tail -1) + {}))K disk/out"
    with workspace(cluster[1]) as work, limited(work, "size=48M"), \
            gated(work, "gate 1; rm disk/in; gate 2", f"{INPUT}; cp disk/in disk/in2") as job, \
            work.start("PATH=$PWD/gates:$PATH; exec </dev/null &>/dev/null; gate 3; rm disk/in2; gate 4") as process:
        for each, gate in ((job, 1), (Job(work, process), 3)):
            work.until(f"gates/at{gate}", "here")
            each.save(file=f"disk/job{gate}.ckpt")
            each.reach(gate + 1)
        work.run(f"if {allocate.format(20000)}; then false; fi")
        expect("kept files", "2\n", work.output(f"{KEPT} | wc -l"))
        work.run(allocate.format(10000))


@scenario("checkpoint/space/small-holes", slow=True)
def small_holes(cluster):
    """The mappings of many small files get their space."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        claims(work, "rm in", mappings(112, 128 << 10))


@contextlib.contextmanager
def beside_record(cluster, later=0):
    """Yield a job at gate 2 whose record keeps 6 MiB, with 10 MiB free. It then writes `later` MiB."""
    script = f"set -e; gate 1; rm disk/in; gate 2; head -c {later}M /dev/zero >disk/more; gate 3"
    with workspace(cluster[1]) as work, limited(work, "size=32M"), gated(work, script, INPUT) as job:
        job.save(file="disk/job.ckpt")
        work.run("cat /dev/zero >disk/filler || truncate -s -10M disk/filler")
        job.reach(2)
        yield work, job


@scenario("checkpoint/space/other-mapper", slow=True)
def other_mapper(cluster):
    """A record stays until another saved job fills its mappings, whichever program has taken the other space."""
    for count, size, later, outside in ((1, 14, 0, 0), (3, 7, 0, 0), (1, 7, 7, 0), (1, 7, 0, 7)):
        mapper = mappings(count, size << 20, 'os.system("../gates/gate 4"); del maps[2:]')
        with beside_record(cluster, later) as (work, job), work.start(f"{OTHER_JOB} {mapper}") as process:
            work.until("gates/at4", "here")
            work.run(f"{KEPT} | grep .")
            job.reach(3)
            work.run(f"head -c {outside}M /dev/zero >disk/third; touch gates/go4")
            succeeds(process)


@scenario("checkpoint/space/without-recorder", slow=True)
def without_recorder(cluster):
    """A saved job whose own recorder has ended still gets the space of other records."""
    with beside_record(cluster) as (work, _):
        first = work.find("mosrecord")
        script = f"exec </dev/null &>/dev/null; gates/gate 4; cd disk; {mappings(1, 14 << 20)}"
        with work.start(script) as process:
            work.until("gates/at4", "here")
            Job(work, process).save(file="other.ckpt")
            work.run(f"own=$(pgrep -x mosrecord -r {LIVE_STATES} | grep -vx {first}); kill -KILL $own;"
                     "while [ -e /proc/$own/fd/0 ]; do sleep 0.1; done; touch gates/go4")
            succeeds(process)


@scenario("checkpoint/space/accesses", slow=True, debug=True)
def accesses(cluster):
    """Part of a vast mapping gets its space from stores, from read(), from direct I/O, and in several processes."""
    with workspace(cluster[1]) as work, disk(work, 60):
        work.run("yes | head -c 13M >disk/source")
        for way in ("store", "read", "direct", "fork"):
            claims(work, "rm in", python_command("checkpoint/space/accesses.py", way))


@scenario("checkpoint/space/locked-inode", slow=True, debug=True)
def locked_inode(cluster):
    """A write() from the holes of a mapping gets its space, although the record links the file that it locks."""
    program = python_command("checkpoint/space/write_holes.py")
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        claims(work, "rm in; exec 3>>old; rm old", program, f"{INPUT}; yes | head -c 2M >disk/old")


@scenario("checkpoint/space/too-large", slow=True)
def too_large(cluster):
    """A mapping that does not fit without the record still raises SIGBUS, and so does an access beyond its file."""
    is_sigbus = "&& exit 1; [ $? = 135 ]; rm out0"
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        claims(work, "rm in", f"{mappings(1, 20 << 20)} {is_sigbus}")
        run_with_10_mib(work, f"rm in; {mappings(1, 4096, 'files[0].truncate(0)')} {is_sigbus}")
        work.run(f"{KEPT} | grep .")


@contextlib.contextmanager
def delegated_on_full_disk(cluster):
    """Yield a job that has filled a mapping on another node, and the recorder that has its space. Check its file."""
    program = python_command("checkpoint/space/delegated.py")
    with beside_record(cluster) as (work, _):
        recorder = work.find("mosrecord")
        with work.start(f"mkfifo go; exec <>go >at; {OTHER_JOB} {program}") as process:
            work.until("at", "here")
            expect("node", "2\n", work.output(f"cat /proc/{work.find('python3')}/where"))
            work.run(f"cat /dev/zero >disk/third || {KEPT} | grep .")
            yield work, process, recorder
        expect("stored bytes", f"{1 << 17}\n", work.output("tr -cd A <disk/out | wc -c"))


@scenario("checkpoint/space/delegated", slow=True)
def delegated(cluster):
    """The writeback of a mapping that the job has filled on another node gets its space."""
    with delegated_on_full_disk(cluster) as (work, process, _):
        work.run("echo exit >go")
        succeeds(process)


def await_request(work, pid):
    """Wait until a store of a process waits for a recorder."""
    work.node.until(f"/proc/{pid}/stack", r"Recorder[\s\S]*_store", 180)


@scenario("checkpoint/space/delegated-killed", slow=True, debug=True)
def delegated_killed(cluster):
    """A job keeps its stores although it is killed while their writeback waits for space."""
    with delegated_on_full_disk(cluster) as (work, process, recorder):
        pid = work.find("python3")
        work.run(f"kill -STOP {recorder}; echo sync >go")
        await_request(work, pid)
        work.run(f"kill -KILL {pid}")
        work.node.until(f"/proc/{pid}/stack", "do_exit", 180)
        await_request(work, pid)
        work.run(f"kill -CONT {recorder}")
        process.finish()


@scenario("checkpoint/space/network", slow=True)
def network(cluster, options="size=48M"):
    """A record on another node's disk yields to a mapping and to cached writes."""
    with remote_disk(cluster, options) as work:
        for use in ("fallocate -l 28M other; " + mapper_command(1 << 30, 6 << 20),
                    "dd if=/dev/zero of=out bs=1M count=38"):
            script = f"set -e; cd disk; gate 1; rm in; find *.changes -size 14M | grep .; {use}"
            with gated(work, script, "rm -rf disk/*; yes | head -c 14M >disk/in") as job:
                job.save(file="disk/job.ckpt")
                work.run("touch gates/go1")
                succeeds(job.process)


@scenario("checkpoint/space/network-quota", slow=True, debug=True)
def network_quota(cluster):
    """A record yields at the user's quota on another node."""
    network(cluster, "usrquota,usrquota_block_hardlimit=48M")


@scenario("checkpoint/space/network-group-quota", slow=True)
def network_group_quota(cluster):
    """The available space on another node follows the quota of a directory's group. A removed directory has some too."""
    with remote_disk(cluster, "grpquota,grpquota_block_hardlimit=8M") as work:
        cluster[2].shell(f"install -d -m 2777 -g users {DIRECTORY}/disk/project")
        found = work.output("cd disk; fallocate -l 2M own; fallocate -l 5M project/file; mkdir gone;"
                            "stat -f -c %a . project project/file; cd gone; rmdir ../gone; stat -f -c %a .")
        expect("available MiB", [6, 3, 3, 6], [int(it) / 256 for it in found.split()])


@scenario("checkpoint/space/network-stopped", slow=True, debug=True)
def network_stopped(cluster):
    """Stores to a nearly full network disk wait for a stopped recorder, also beyond the timeout of a request."""
    with remote_disk(cluster, "size=32M") as work, gated(work, "gate 1; rm disk/in; gate 2", INPUT) as job:
        job.save(file="disk/job.ckpt")
        job.reach(2)
        recorder = work.find("mosrecord")
        work.run(f"fallocate -l $(($(df -k --output=avail disk/ | tail -1) - 3072))K disk/filler; kill -STOP {recorder}")
        with work.start(f"cd disk; exec mosrun -L -A 60 -C {DIRECTORY}/other.ckpt {mapper_command(4 << 20, 4 << 20)}") \
                as process:
            pid = work.find("python3")
            for _ in range(2):
                await_request(work, pid)
                # The signal takes effect when the request times out.
                work.run(f"kill -STOP {pid}")
                work.node.until(f"/proc/{pid}/status", r"State:\sT", 180)
                work.run(f"[ $(df -k --output=avail disk/ | tail -1) -gt 2048 ]; kill -CONT {pid}")
            work.run(f"kill -CONT {recorder}")
            succeeds(process)
        expect("stored pages", "1024\n", work.output(r"tr -cd '\1' <disk/out | wc -c"))


@scenario("checkpoint/space/bypassed-recorder", slow=True)
def bypassed_recorder(cluster):
    """A stopped recorder on another disk does not keep a write or a store from the space of a later record."""
    for use in ("fallocate -l 14M out", mappings(1, 14 << 20)):
        with workspace(cluster[1]) as work, limited(work, "size=32M"), \
                gated(work, "gate 1; rm in; gate 2", f"{INPUT}; cp disk/in in") as job:
            job.save()
            job.reach(2)
            work.run(f"kill -STOP {work.find('mosrecord')}")
            with work.start("exec </dev/null &>/dev/null; gates/gate 3; rm disk/in; gates/gate 4") as process:
                work.until("gates/at3", "here")
                later = Job(work, process)
                later.save(file="disk/job.ckpt")
                later.reach(4)
                work.run(f"cat /dev/zero >disk/filler || truncate -s -10M disk/filler; {KEPT} | grep .")
                work.run(f"{OTHER_JOB} {use}")


@scenario("checkpoint/space/stopped-recorder", slow=True)
def stopped_recorder(cluster):
    """A job waits for the recorder of another one only once its disk fills up, and can then be killed or fork."""
    threaded = 'import threading; threading.Thread(target=lambda: os.system("../gates/gate 4") + ' \
               '(os.fork() or os._exit(0)) + os.system("echo forked >../forked")).start()'
    # Unlike an assignment, this call lets the other thread run.
    fill = "import ctypes; ctypes.memset(ctypes.addressof(ctypes.c_char.from_buffer(maps[0])), 1, len(maps[0]))"
    is_full = "until [ $(stat -f -c %a disk) = 0 ]; do sleep 0.1; done"
    with beside_record(cluster) as (work, _):
        recorder = work.find("mosrecord")
        work.run(f"kill -STOP {recorder}")
        work.run(f"{OTHER_JOB} {mapper_command(14 << 20, 1 << 20)}")
        with work.start(f"{OTHER_JOB} {mappings(1, 13 << 20)}") as process:
            work.run(is_full)
            work.run(f"kill -KILL {work.find('python3')}")
            process.finish()
        work.run("rm disk/out*")
        with work.start(f"{OTHER_JOB} {mappings(1, 14 << 20, f'{threaded}; {fill}')}") as process:
            work.run(f"{is_full}; touch gates/go4")
            work.until("forked", "forked")
            work.run(f"{KEPT} | grep .; kill -CONT {recorder}")
            succeeds(process)


@scenario("checkpoint/space/unanswered", slow=True)
def unanswered(cluster):
    """A read() into a mapping ends short, with a kernel message, if a stopped recorder keeps its space."""
    read = 'print(os.readv(os.open("/dev/zero", 0), maps) < len(maps[0]), flush=True); os._exit(0)'
    with beside_record(cluster) as (work, _):
        recorder = work.find("mosrecord")
        work.run(f"kill -STOP {recorder}")
        with work.start(f"{OTHER_JOB} {mappings(1, 14 << 20, read)} >../short") as process:
            cluster[1].until(f"{DIRECTORY}/short", "True", 900)
            succeeds(process)
        as_root(work, f"kill -CONT {recorder}; dmesg | grep 'mosrecord has not freed disk space'")


@scenario("checkpoint/space/inodes", slow=True)
def inodes(cluster):
    """The record yields the inodes of deleted files."""
    with workspace(cluster[1]) as work, limited(work, "size=32M,nr_inodes=60"):
        run_with_10_mib(work, "rm in*; ls job.ckpt.changes/*.30; touch out{1..40}", "seq 40 | split -l 1 - disk/in")


@scenario("checkpoint/space/needless", slow=True)
def needless(cluster):
    """The record stays if the job has vast or short-lived sparse files, fills another disk, or would gain little."""
    with workspace(cluster[1]) as work, limited(work, "size=32M"):
        as_root(work, "mkdir disk/small; mount -t tmpfs -o size=64K none disk/small")
        run_with_10_mib(work, f"rm in; {mapper_command(1 << 30, 1)}; yes >small/out || rm small/out out")
        work.run("mosrestore disk/job.ckpt")
        run_with_10_mib(work, "rm in; for n in {1..14}; do truncate -s 1M out; rm out; done")
        work.run("mosrestore disk/job.ckpt")
        run_with_10_mib(work, "rm in; head -c 9900K /dev/zero >out", "echo text >disk/in")
        work.run("rm disk/filler; mosrestore disk/job.ckpt")


@scenario("checkpoint/space/early-save", slow=True)
def early_save(cluster):
    """mosrun -A does not spend the last space on a save before the end of the interval."""
    script = "cd disk; exec mosrun -A 60 -C job.ckpt bash -ec 'gate 1; rm in; exec >out; yes | head -c 8M;" \
             "gate 2; head -c 16M /dev/zero' 2>../err"
    for limit in ("size=64M", "usrquota,usrquota_block_hardlimit=64M"):
        with workspace(cluster[1]) as work, limited(work, limit), gated(work, script, INPUT) as job:
            work.run("cat /dev/zero >disk/filler || truncate -s -25M disk/filler")
            job.reach(2)
            if "quota" in limit:
                # Only the free space makes the recorder ask for the save.
                work.run(f"kill -XFSZ {job.pid}")
            work.until("err", "the job may need the little space")
            work.run("touch gates/go2")
            succeeds(job.process)
            expect("size", f"{24 << 20}\n", work.output("wc -c <disk/out"))


@scenario("checkpoint/space/group-quota", slow=True)
def group_quota(cluster):
    """The record yields at the quota of a directory's group, although the checkpoint has another one."""
    with workspace(cluster[1]) as work, limited(work, "grpquota,grpquota_block_hardlimit=20M"):
        as_root(work, "install -d -m 2777 -g users disk/shared")
        claims(work, "rm shared/in", "head -c 18M /dev/zero >shared/out", "yes | head -c 6M >disk/shared/in")


def outgrows(cluster, size, before, script, reason):
    """Run a job that needs the space of its record on a disk of `size` MiB."""
    with workspace(cluster[1]) as work, disk(work, size):
        with gated(work, f"cd disk; gate 1; {script}", before) as job:
            job.save(file="disk/job.ckpt")
            work.run("touch gates/go1")
            succeeds(job.process)
        work.refuses("mosrestore disk/job.ckpt", REFUSED, reason)


@scenario("checkpoint/space/survey", slow=True)
def survey(cluster):
    """A record frees a deleted file when its disk fills up."""
    script = "rm big; head -c 55M /dev/zero >one; " \
             "while ls job.ckpt.changes/*.[0-9]; do sleep 0.2; done; head -c 15M /dev/zero >two"
    outgrows(cluster, 96, "head -c 17M /dev/zero >disk/big", script, "its disk has filled up")


@scenario("checkpoint/space/overflow", slow=True)
def overflow(cluster):
    """A record that has overflowed frees its space for the job."""
    before = "for n in 1 2 3 4 5 6; do yes | head -c 9M >disk/in$n; done"
    outgrows(cluster, 128, before, "rm in?; head -c 85M /dev/zero >result", "has ended early")


@scenario("checkpoint/space/btrfs", slow=True, debug=True)
def btrfs(cluster):
    """The record yields at the limit of a subvolume, and at that of its parent group."""
    for limit, use in (("40M 0/5", "head -c 30M /dev/zero >out"), ("-e 40M 1/1", mapper_command(30 << 20, 30 << 20))):
        script = f"set -e; cd disk; gate 1; rm in; find *.changes -size 12M | grep .; {use}"
        with workspace(cluster[1]) as work, quota_group(work, limit), \
                gated(work, script, "yes | head -c 12M >disk/in") as job:
            job.save(file="disk/job.ckpt")
            work.run("touch gates/go1")
            succeeds(job.process)
            work.refuses("mosrestore disk/job.ckpt", REFUSED, "has ended early")


@scenario("checkpoint/space/two-quotas", slow=True)
def two_quotas(cluster):
    """The measurement for one group's file does not cover the next call, which is at another group's quota."""
    use = python_command("checkpoint/space/two_quotas.py")
    with workspace(cluster[1]) as work, limited(work, "grpquota,grpquota_block_hardlimit=80M"):
        as_root(work, "install -d -m 2777 -g users disk/shared")
        before = "fallocate -l 72M disk/shared/filler; yes | head -c 6M >disk/shared/in"
        with gated(work, f"set -e; cd disk; gate 1; rm shared/in; {use}", before) as job:
            job.save(file="disk/job.ckpt")
            job.reach(2)
            work.run(f"{KEPT} | grep .; touch gates/go2")
            succeeds(job.process)

# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: a restart undoes the job's changes to files and no others, or refuses and names the files."""

import contextlib

from clustertest import patience
from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import scenario
from fixtures.faults import suspend
from fixtures.files import mounted
from fixtures.gated_job import Job, as_root, gated, run_on
from fixtures.workspace import DIRECTORY, REFUSED, disk, succeeds, workspace


@scenario("checkpoint/others", debug=True)
def others(cluster):
    """A restart keeps the lines, rows and files of other programs, or refuses."""
    with workspace(cluster[1]) as work:
        work.write("job.sql", "select count(*) from t;\n.shell gate 1\nselect count(*) from t;\n")
        with gated(work, "exec sqlite3 db <job.sql >>log", "sqlite3 db 'create table t(v)'") as job:
            job.save("chkexit")
        work.run("touch gates/go1; echo other >>log; sqlite3 db 'insert into t values(1)'")
        work.refuses("mosrestore job.ckpt", REFUSED, "another program has changed .*/db.*--changed-inputs")
        expect("log", "0\nother\n1\n", work.output("mosrestore --changed-inputs job.ckpt; cat log"))

    with workspace(cluster[1]) as work:
        with gated(work, "exec 3>>log; echo 1 >&3; gate 1; echo 2 >&3; echo x >file; gate 2; echo 3 >&3; gate 3") as job:
            job.save()
            job.reach(2)
            work.run("echo other >>log; echo other >>file")
            job.reach(3)
            job.crash()
        work.refuses("mosrestore job.ckpt", REFUSED, "another program has changed .*/file .*--discard-changes")
        work.run("mosrestore --discard-changes job.ckpt; mosrestore job.ckpt")
        expect("log, and the file that was kept", "1\n2\nother\n3\nx\nother\n",
               work.output(f"cat log job.ckpt.undone.1{DIRECTORY}/file"))


@scenario("checkpoint/suspended", slow=True, debug=True)
def suspended(cluster):
    """A node suspends while a write holds the lock of its file position and waits for the recorder."""
    with workspace(cluster[1]) as work:
        with gated(work, "gate 1; exec 3<>data; gate 2; echo new >&3; gate 3; exit", "echo old >data") as job:
            job.save()
            job.reach(2)
            work.run("pkill -STOP -x mosrecord; touch gates/go2")
            try:
                cluster[1].until(f"/proc/{job.pid}/status", r"State:\s*I", 180)
                suspend(cluster[1])
                expect("contents before the reply", "old\n", work.output("cat data"))
            finally:
                work.run("pkill -CONT -x mosrecord")
            job.reach(3)
            job.crash()
        expect("contents after the reply", "new\n", work.output("cat data"))


SQL = program_text("checkpoint/files/job.sql")


@scenario("checkpoint/database", slow=True)
def database(cluster):
    """SQLite is saved between two transactions, is killed within a later one, and restarts."""
    for mode in ("delete", "wal"):
        with workspace(cluster[1]) as work:
            work.write("job.sql", SQL.format(mode=mode))
            run_on(work, "exec sqlite3 db <job.sql >out 2>&1")
            expect("output", f"{mode}\n334|167334\nok\n", work.output("mosrestore job.ckpt; cat out"))


@scenario("checkpoint/target", slow=True)
def target(cluster):
    """A restarted make builds a half-written target again."""
    with workspace(cluster[1]) as work:
        work.write("Makefile", "all: a b ; cat a b >all\na: ; gate 1; echo a >a\nb: ; (echo b; gate 2; echo c) >b\n")
        run_on(work, "exec make")
        expect("result", "a\nb\nc\n", work.output("mosrestore job.ckpt; cat all"))


@scenario("checkpoint/running", slow=True)
def running(cluster):
    """A restart on any node is refused while the job still writes its files."""
    there = f"/mfs/1{DIRECTORY}"
    with mounted(cluster, 1, 2), workspace(cluster[1]) as work, workspace(cluster[2]) as other:
        with gated(work, "exec >>out; echo one; gate 1; echo two") as job:
            job.save()
            work.refuses("mosrestore job.ckpt", REFUSED, "still running on node1, and writes .*/out")
            other.refuses(f"mosrestore --relocate {DIRECTORY}={there} {there}/job.ckpt", REFUSED, "still running")
            work.run("touch gates/go1")
            succeeds(job.process)
        expect("output", "one\ntwo\n", work.output("cat out"))


@scenario("checkpoint/unrecorded", slow=True)
def unrecorded(cluster):
    """Without a complete record, a restart names the files that may have changed."""
    for accident, cause in (("pkill -KILL -x mosrecord", "recorder was killed"),
                            ("rm -r job.ckpt.changes", "job.ckpt.changes is missing")):
        with workspace(cluster[1]) as work:
            with gated(work, "gate 1; echo part >result; gate 2") as job:
                job.save()
                work.run(accident)
                job.reach(2)
                job.crash()
            work.refuses("mosrestore job.ckpt", REFUSED, f"{cause}.*; check .*/result")
            work.refuses("mosrestore --discard-changes job.ckpt", 0, "--discard-changes: .*/result")


@contextlib.contextmanager
def after_power_failure(work):
    """Take the image of `disk` as it is, and mount that in its place after the block."""
    as_root(work, "cp --sparse=always /tmp/disk /tmp/after")
    yield
    patience.until(lambda: "the disk is busy", lambda: not work.node.run(["umount", f"{DIRECTORY}/disk"])["status"])
    as_root(work, "mv /tmp/after /tmp/disk; mount -o loop /tmp/disk disk")


@scenario("checkpoint/power", slow=True)
def power(cluster):
    """The files that a job has closed before a save survive a power failure; later ones are named."""
    script = "cd disk; for n in 1 2; do echo $n >part$n; done; gate 1; echo 3 >part3; gate 2; cat part? >../all"
    with workspace(cluster[1]) as work, disk(work, 64):
        with gated(work, script) as job:
            job.save("chkexit", "disk/job.ckpt")
        with after_power_failure(work):
            work.run("touch gates/go1 gates/go2")
        expect("result", "1\n2\n3\n", work.output("mosrestore disk/job.ckpt; cat all; rm -r disk/job.* disk/part?"))
        with gated(work, script) as job:
            job.save(file="disk/job.ckpt")
            job.reach(2)
            with after_power_failure(work):
                job.crash()
        work.refuses("mosrestore disk/job.ckpt", REFUSED, "not all known.*/part3")


@scenario("checkpoint/full-record", slow=True)
def full_record(cluster):
    """mosrun -A saves again when the record fills up, and the job gets the space back."""
    with workspace(cluster[1]) as work, disk(work, 32):
        script = "exec mosrun -A 60 -C disk/job.ckpt sh -c 'gate 1; rm big; gate 2'"
        with gated(work, script, "head -c 15M /dev/urandom >big") as job:
            before = work.output("ls -i disk/job.ckpt")
            job.reach(2)
            patience.until(lambda: "there is no new checkpoint", lambda: work.output("ls -i disk/job.ckpt") != before)
            work.run("touch gates/go2")
            succeeds(job.process)
        work.run("mosrestore disk/job.ckpt; [ ! -e big ]; [ $(du -sm disk | cut -f1) -lt 10 ]")


@scenario("checkpoint/large", slow=True)
def large(cluster):
    """A large file with a reading and a writing descriptor rolls back, and a sparse one stays sparse."""
    with workspace(cluster[1]) as work, disk(work, 32):
        script = """exec perl -e 'sysopen(IN, "disk/data", 0); sysopen(OUT, "disk/data", 1); system "gate 1";
            sysread(IN, $byte, 1); syswrite(OUT, chr(ord($byte) + 1)); system "gate 2"'"""
        with gated(work, script, "truncate -s 48M disk/data") as job:
            job.save(file="disk/job.ckpt")
            job.reach(2)
            job.crash()
        expect("first byte", " 01\n", work.output("mosrestore disk/job.ckpt; od -An -N1 -tx1 disk/data"))


@scenario("checkpoint/overrides", slow=True)
def overrides(cluster):
    """-f prints what it overrides, writes no zeros, and does not continue within an edited script."""
    with workspace(cluster[1]) as work:
        work.write("job.sh", "head -c 17M /dev/zero | tr '\\0' x\ngate 1\necho end\n")
        with gated(work, "exec bash job.sh >out") as job:
            job.save("chkexit")
        work.run("touch gates/go1; printf '#%060d\\n' 0 >job.sh")
        work.refuses("mosrestore job.ckpt >out", REFUSED, "(?s)out no longer begins.*--keep-output.*job.sh has changed")
        work.refuses("mosrestore --keep-output job.ckpt >out", REFUSED, "job.sh has changed.*--changed-inputs")
        work.refuses("mosrestore -f job.ckpt >out", 0, "(?s)--keep-output: .*--changed-inputs: .*saved copy")
        expect("output", "end\n", work.output("cat out"))


@scenario("checkpoint/directories", slow=True)
def directories(cluster):
    """A job restarts after its temporary directory has been cleared, or its project has been renamed."""
    with workspace(cluster[1]) as work:
        script = f"cd $(TMPDIR=/tmp mktemp -d); pwd >{DIRECTORY}/where; exec 3>scratch; gate 1; ls >{DIRECTORY}/out"
        with gated(work, script) as job:
            job.save("chkexit")
        expect("listing", "scratch\n", work.output("touch gates/go1; rm -r $(<where); mosrestore job.ckpt; cat out"))
        as_root(work, "rm -r $(<where); install -d -o nobody -m 777 $(<where)")
        work.refuses("mosrestore -f job.ckpt", REFUSED, "now belongs to another user")
        as_root(work, "chown user $(<where); install -o nobody -m 666 /dev/null $(<where)/scratch")
        work.refuses("mosrestore -f job.ckpt", REFUSED, "scratch: it now belongs to another user")
        as_root(work, "rm -r $(<where)")

        with gated(work, "cd a; exec >out; gate 1; pwd -P", "mkdir a") as job:
            job.save("chkexit", "a/ckpt")
        work.run("touch gates/go1; mv a b; mosrestore b/ckpt; mv b/ckpt .; mv b c")
        work.refuses("mosrestore ckpt", REFUSED, "--relocate")
        expect("directory", f"{DIRECTORY}/b\n", work.output("cat c/out"))
        work.run("mosrestore --relocate a=c --discard-changes ckpt")
        expect("directory", f"{DIRECTORY}/c\n", work.output("cat c/out"))


@scenario("checkpoint/root", slow=True)
def root(cluster):
    """Root saves and restarts a user's job with the rights of that user, also in root's own directory."""
    script = "exec >out; echo one; perl -e 'sysopen(F, \"private\", 010000000) or die; system \"gate 1\"'; id -un"
    with workspace(cluster[1]) as work:
        as_root(work, "(umask 077; echo only-for-$((6 * 7)) >private; mkdir saves)")
        with gated(work, script) as job:
            as_root(work, f"migrate {job.pid} checkpoint -C saves/job.ckpt; ! grep -q only-for-42 saves/job.ckpt")
            work.run("touch gates/go1")
            succeeds(job.process)
        note = as_root(work, "mosrestore saves/job.ckpt")
        expect(f"output; {note}", "one\nuser\n", work.output("cat out"))
        refusal = as_root(work, "cp saves/job.ckpt copy; mosrestore copy", REFUSED)
        expect(f"remedy in {refusal!r}", True, "chown" in refusal)


@scenario("checkpoint/no-user-namespaces", slow=True)
def no_user_namespaces(cluster):
    """Without user namespaces a user's chkexit is refused, and root saves and restarts the job."""
    home, limit = cluster[1], "/proc/sys/user/max_user_namespaces"
    before = home.read(limit)
    with workspace(home) as work, gated(work, "gate 1; grep -E '^(Uid|CapPrm)' /proc/self/status >out") as job:
        home.write(limit, "0")
        try:
            work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, "could not be restarted.*user namespace")
            as_root(work, f"migrate {job.pid} chkexit -C job.ckpt")
            work.refuses("touch gates/go1; mosrestore -I job.ckpt >&2", REFUSED, "Obstacle.*user namespace")
            as_root(work, "mosrestore job.ckpt")
        finally:
            home.write(limit, before)
        user = work.output("id -u").strip()
        expect("rights", ["Uid:", *[user] * 4, "CapPrm:", "0" * 16], work.output("cat out").split())


@scenario("checkpoint/again", slow=True)
def again(cluster):
    """A restarted job ignores a logout under nohup, keeps its chpoxctl signal, and can be saved again."""
    with workspace(cluster[1]) as work:
        with gated(work, "trap 'exit 9' HUP; exec 3</proc/meminfo; gate 1; gate 2; gate 3") as job:
            work.run(f"chpoxctl add {job.pid} USR2 9 run.dump")
            job.save("chkexit")
        with work.start("exec nohup mosrestore job.ckpt >/dev/null") as process:
            restarted = Job(work, process)
            restarted.reach(2)
            work.run(f"kill -HUP -{process.pid}; kill -USR2 {process.pid}")
            cluster[1].until(DIRECTORY, r"run\.dump\b(?!\.)", 180)
            restarted.reach(3)
            restarted.save()
            work.run("touch gates/go3")
            succeeds(process)


@scenario("checkpoint/cut-outputs", slow=True)
def cut_outputs(cluster):
    """An output that the shell has emptied gets its beginning back, and a rotated log does not."""
    with workspace(cluster[1]) as work:
        run_on(work, "exec >out 3>>log; echo 1; echo 1 >&3; gate 1; echo 2; gate 2; echo 3; echo 3 >&3")
        work.run("mv log log.1; touch log; mosrestore job.ckpt >out")
        expect("output and logs", "1\n2\n3\n1\n3\n", work.output("cat out log.1 log"))


@scenario("checkpoint/several", slow=True)
def several(cluster):
    """A checkpoint is refused once a run from another one of its job has changed files."""
    script = "gate 1; gate 2; [ -e target ] || { echo half; gate 3; echo rest; } >target"
    for first, second in (("early", "late"), ("late", "early")):
        with workspace(cluster[1]) as work:
            with gated(work, script) as job:
                job.save(file="early")
                job.reach(2)
                job.save("chkexit", "late")
            with work.start(f"exec mosrestore {first}") as process:
                restarted = Job(work, process)
                restarted.reach(3)
                restarted.crash()
            work.refuses(f"mosrestore {second}", REFUSED, f"has since run from .*/{first}.*; check .*/target")
            expect("target", "half\nrest\n", work.output(f"mosrestore {first}; cat target"))
            work.run(f"rm target; mosrestore --discard-changes {second}; mosrestore {second}")


@scenario("checkpoint/foreign-names", slow=True)
def foreign_names(cluster):
    """mosrun -A saves again when another program uses a new directory, or replaces a new file."""
    script = "exec mosrun -A 60 -C job.ckpt sh -c 'mkdir cache; gate 1; gate 2; echo own >cache/a; gate 3'"
    with workspace(cluster[1]) as work, gated(work, script) as job:
        def saves_after(change):
            before = work.output(f"ls -i job.ckpt; {change}")
            patience.until(lambda: "there is no new checkpoint", lambda: work.output("ls -i job.ckpt") != before)
        saves_after("echo other >cache/b")
        job.reach(2)
        job.reach(3)
        saves_after("echo other >a; mv a cache")
        work.run("touch gates/go3")
        succeeds(job.process)
        expect("files", "other\nother\n", work.output("mosrestore job.ckpt; cat cache/a cache/b"))


NO_APPEND = program_text("checkpoint/files/no_append.py")


@scenario("checkpoint/no-append", slow=True)
def no_append(cluster):
    """An asynchronous write that overrides O_APPEND is undone."""
    with workspace(cluster[1]) as work:
        work.write("job.py", NO_APPEND)
        run_on(work, "gate 1; cat data >seen; python3 job.py; gate 2", "echo old >data")
        expect("contents", "old\nXld\n", work.output("mosrestore job.ckpt; cat seen data"))

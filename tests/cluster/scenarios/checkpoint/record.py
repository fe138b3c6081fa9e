# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: the record stays right beside other programs, other runs and unusual jobs."""

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import scenario
from fixtures.gated_job import Job, gated, run_on
from fixtures.workspace import DIRECTORY, GATE, REFUSED, succeeds, workspace

AWAIT_SEAL = "while pgrep -u user -r D,R,S -x mosrecord; do sleep 0.1; done"
MAPPER = program_text("checkpoint/record/mapper.py")


@scenario("checkpoint/record/other-writers", slow=True)
def other_writers(cluster):
    """A restart is refused after a write that follows the job's end at once, or through an older mapping."""
    with workspace(cluster[1]) as work:
        script = "gate 1; for n in 1 2 3 4; do head -c 8M /dev/zero >big$n; done; echo job >z"
        with gated(work, script) as job:
            job.save()
            work.run(f"touch gates/go1; while grep -qs '^State:.[^Z]' /proc/{job.pid}/status; do :; done; echo other >>z")
        work.refuses("mosrestore job.ckpt", REFUSED, "another program has changed .*/z ")

    with workspace(cluster[1]) as work:
        work.write("mapper.py", MAPPER)
        with work.start("printf .... >data; exec python3 mapper.py") as mapper:
            work.until("mapped")
            with gated(work, "gate 1; printf J 1<>data; gate 2") as job:
                job.save()
                job.reach(2)
                work.run("touch store")
                succeeds(mapper)
                job.crash()
        work.refuses("mosrestore job.ckpt", REFUSED, "another program has changed .*/data ")


@scenario("checkpoint/record/other-runs", slow=True)
def other_runs(cluster):
    """A restart is refused after an unrecorded run, and after its directory was renamed under the job."""
    with workspace(cluster[1]) as work:
        with gated(work, "gate 1; echo job >>sub/list", "mkdir sub; touch sub/list") as job:
            job.save("chkstop")
            work.run("touch gates/go1; mosrestore job.ckpt")
            job.crash()
        work.refuses(f"{AWAIT_SEAL}; mosrestore job.ckpt", REFUSED, "has since run from")

    with workspace(cluster[1]) as work:
        with gated(work, "cd run; gate 1; mkdir step; gate 2", "mkdir run") as job:
            job.save()
            job.reach(2)
            work.run("mv run moved")
            job.crash()
        work.refuses("mosrestore --relocate run=moved job.ckpt", REFUSED, "has renamed or removed .*/run")


@scenario("checkpoint/record/copied", slow=True)
def copied(cluster):
    """A copy of a checkpoint and its record uses the original's record if that is later."""
    with workspace(cluster[1]) as work:
        with gated(work, "gate 1; echo job >>sub/list; gate 2", "mkdir sub safe; touch sub/list") as job:
            job.save()
            work.run("cp -a job.ckpt job.ckpt.changes safe")
            job.reach(2)
            job.crash()
        expect("list", "job\n", work.output("mosrestore safe/job.ckpt; cat sub/list"))


@scenario("checkpoint/record/unusual-jobs", slow=True)
def unusual_jobs(cluster):
    """The record handles read-only directories and a core dump, and spares a job that has a lease."""
    with workspace(cluster[1]) as work:
        script = "gate 1; chmod u+w a; echo new >>a/new; chmod u-w a; unshare -r mkdir b/new || touch failed;" \
                 "(ulimit -c unlimited; exec sh -c 'kill -QUIT $$'); gate 2"
        run_on(work, script, "mkdir -m 555 a b")
        expect("files", "new\n555\n555\n", work.output("mosrestore job.ckpt; [ ! -e failed ]; cat a/new; stat -c %a a b"))

    with workspace(cluster[1]) as work:
        script = """gate 1; exec perl -e 'open(F, "+<", "data"); fcntl(F, 1024, 1) or die; syswrite(F, "X")'"""
        with gated(work, script, "echo old >data") as job:
            job.save()
            work.run("touch gates/go1")
            succeeds(job.process)
        work.refuses("mosrestore job.ckpt", REFUSED, "data has a lease")


@scenario("checkpoint/record/two-jobs", slow=True)
def two_jobs(cluster):
    """A second job cannot take the name of a running job's checkpoint, and restarts draw different ids."""
    script = f"exec mosrun -A 60 -C job.ckpt sh -c 'gate 1; sh -c \"echo \\$\\$\" >{DIRECTORY}/id'"
    with workspace(cluster[1]) as work, gated(work, script) as job:
        work.refuses("mosrun -A 60 -C job.ckpt touch ran", REFUSED, "checkpoint of a running job")
        work.run("touch gates/go1; [ ! -e ran ]")
        succeeds(job.process)
        ids = {work.output("mosrestore job.ckpt; cat id") for _ in range(3)}
        expect(f"different ids among {ids}", True, len(ids) > 1)


@scenario("checkpoint/record/cut-log", slow=True)
def cut_log(cluster):
    """A job restarts while the restart of another job has cut their log below its saved size."""
    script = f"exec </dev/null >>log 2>&1; echo yes >opened; {GATE}; echo holder"
    with workspace(cluster[1]) as work:
        with gated(work, "gate 1; echo opener >>log; gate 2", "echo head >log") as opener:
            opener.save(file="opener.ckpt")
            opener.reach(2)
            with work.start(script) as process:
                holder = Job(work, process)
                work.until("opened")
                holder.save(file="holder.ckpt")
                holder.crash()
            opener.crash()
        work.run("touch go; rm gates/go1")
        with work.start("exec mosrestore opener.ckpt") as restart:
            work.until("log", r"\Ahead\n\Z")
            work.run("mosrestore holder.ckpt; touch gates/go1")
            succeeds(restart)
        expect("log", "head\nholder\nopener\n", work.output("cat log"))

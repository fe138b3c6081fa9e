# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: a job keeps its Landlock domains and its seccomp filters."""

import functools
import re
import signal

from clustertest.failed import expect
from clustertest.kit import THERE
from clustertest.scenario import add, scenario
from fixtures.faults import restore, shortened
from fixtures.workspace import GATE, REFUSED, await_checkpoint, succeeds, workspace

JOB = f"python3 {THERE}/sandboxed.py"
YAMA = "/proc/sys/kernel/yama/ptrace_scope"
# Rights that each task of the family must report, so that equal reports are not vacuous.
FAMILY = {
    "free": "NoNewPrivs:0 closed:ok 47002:ok getsid:ok signal-inner:ok",
    "outer": "open/file:ok single:ok closed:EACCES 47001:ok 47002:EACCES getsid:EDOM signal-free:EPERM "
             "signal-same:ok signal-inner:ok signal-twin:EPERM inspect-twin:EACCES connect:ok truncate:EACCES",
    "same": "open/file:ok getpgrp:ok signal-outer:ok inspect-outer:ok",
    "thread": "Seccomp_filters:2 open/file:EACCES single:ok getpgrp:ERANGE inspect-outer:EACCES",
    "inner": "signal-outer:EPERM connect:EPERM",
    "twin": "Seccomp_filters:0 closed:EACCES signal-outer:EPERM",
}


def check_family(text, rounds):
    """Check that the family has reported the same, right rights in each round."""
    *reports, rest = re.split(r"round \d\n", text)
    for name, *rights in map(str.split, reports[0].splitlines()):
        expect(f"rights that {name} lacks", set(), set(FAMILY[name].split()) - set(rights))
    expect("rights in each round", [reports[0]] * rounds, reports)
    expect("result of a filter for all threads", "synchronized 0\n", rest)


@scenario("checkpoint/sandbox")
def family(cluster):
    """Threads, processes and open files keep their sandboxes, and share them as before."""
    with workspace(cluster[1]) as work:
        with work.start(f"exec {JOB} family 2 >out") as job:
            work.until("out", "round 0")
            expect("warning of a lost sandbox", False, work.save(job.pid)["has_sandbox"])
        check_family(work.output("touch go1 go2; mosrestore job.ckpt; cat out"), 2)


@scenario("checkpoint/sandbox-again", slow=True, debug=True)
def again(cluster):
    """A sandboxed job is saved on another node, restarted there, and saved and restarted again."""
    with workspace(cluster[1]) as work:
        with work.start(f"exec mosrun -2 {JOB} family 3 >out") as job:
            work.until("out", "round 0")
            work.save(job.pid)
        # A process returns home to add a filter, so only the twin has its sandbox on node 2.
        expect("nodes", {0, 2}, {process["node"] for process in work.describe()["processes"]})
        with work.start("touch go1; exec mosrestore job.ckpt") as job:
            work.until("out", "round 1")
            work.save(job.pid)
        check_family(work.output("touch go2 go3; mosrestore job.ckpt; cat out"), 3)


@scenario("checkpoint/sandbox-paths", slow=True, debug=True)
def paths(cluster):
    """A Landlock rule follows its file, and never passes to another one."""
    home = cluster[1]
    with workspace(home) as work:
        work.run("mkdir evicted gone linked moved other removed swapped target")
        with work.start(f"exec {JOB} paths evicted gone linked moved removed swapped >out") as job:
            work.until("out", "ready")
            work.run("mv moved renamed; rmdir removed; mkdir removed")
            work.save(job.pid, "checkpoint")
            home.shell("sync; echo 2 >/proc/sys/vm/drop_caches")
            work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, "Landlock rule for .*/moved, which is no longer")
            work.run("stat renamed")
            work.save(job.pid)
        work.run("rmdir gone linked swapped; ln -s target linked; mv other swapped; touch go")
        notes = work.run("mosrestore job.ckpt")["err"]
        expect("notes", ["gone", "linked", "swapped"], re.findall(r"no longer grants access to \S+/(\w+):", notes))
        rights = "evicted:ok linked:EACCES removed:EACCES renamed:ok swapped:EACCES target:EACCES"
        expect("rights", f"ready\n{rights}\n", work.output("cat out"))
        work.refuses(f"python3 {THERE}/checkpoint_file.py job.ckpt landlocked; mosrestore job.ckpt", REFUSED,
                     r"\(python3\) would lose its Landlock sandbox")


@scenario("checkpoint/sandbox-narrow", slow=True)
def narrow(cluster):
    """A filter that kills for nearly every call survives a save and a restart, and stays in force."""
    with workspace(cluster[1]) as work:
        with work.start(f"mkfifo trigger; ulimit -c 0; exec {JOB} narrow >out") as job:
            work.until("out", "ready")
            work.save(job.pid, "checkpoint")
            work.run("echo >trigger")
            expect("exit status", -signal.SIGSYS, job.finish()["status"])
        with work.start("exec mosrestore job.ckpt") as job:
            work.find("python3")
            work.run("echo >trigger")
            expect("exit status after the restart", -signal.SIGSYS, job.finish()["status"])
        expect("output", "ready\ndone\n", work.output("cat out"))


@scenario("checkpoint/sandbox-guards", slow=True, debug=True)
def guards(cluster):
    """A frozen process makes no call that the tool's filter forbids, and under other filters only queries."""
    with workspace(cluster[1]) as work:
        expected = ("none ok ok ok 0\nprocess ok refused refused 0\ntool ok refused refused 0\n"
                    "query EPERM ok ok 0\nboth EPERM EPERM ok 0\n")
        expect("results", expected, work.output(f"{JOB} guards"))


@scenario("checkpoint/sandbox-environment", slow=True)
def environment(cluster):
    """The sandbox of a shared environment is not added twice, and is restored outside it."""
    with workspace(cluster[1]) as work:
        script = f"{JOB} depth >out & until grep -q ready out; do sleep 0.2; done; migrate $! chkexit -C job.ckpt"
        work.run(f"touch out; {JOB} environment bash -c '{script}' </dev/null; touch go")
        for prefix in (f"{JOB} environment", ""):
            expect(f"rights after {prefix} mosrestore", "ready\nEDOM ok EACCES filters 1 layers 1\n",
                   work.output(f"truncate -s 6 out; {prefix} mosrestore job.ckpt; cat out"))


@scenario("checkpoint/sandbox-refusals", slow=True)
def refusals(cluster):
    """Strict mode, a supervisor, a non-dumpable process and Yama are refused with their causes."""
    home = cluster[1]
    cases = (("strict", 0, 1, "it is in strict seccomp mode"), ("supervised", 0, 1, "filter with a supervisor$"),
             ("secret", 0, 4, "not dumpable.*be copied"), ("plain", 1, 4, "ptrace_scope is 1.*mosrun -A"))
    with workspace(home) as work:
        try:
            for kind, scope, status, words in cases:
                home.shell(f"echo {scope} >{YAMA}")
                with work.start(f"exec {JOB} unsavable {kind}", tty=True) as job:
                    job.expect("ready", 120)
                    work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", status, words)
                    job.type("\n")
                    succeeds(job)
            work.run("mosrun -A 10 -C job.ckpt true; mosrestore job.ckpt")
        finally:
            home.shell(f"echo 0 >{YAMA}")


@scenario("checkpoint/sandbox-compressors", slow=True)
def compressors(cluster):
    """xz and tar -J restart without an override, and give the result of an undisturbed run."""
    jobs = {f"{{ cat a; echo >at; {GATE}; cat b; }} | xz -0 >out": "xz -dc out | cmp - <(cat a b)",
            f"{{ echo a; echo >at; {GATE}; echo b; }} | XZ_OPT=-0 tar -cJf out -T -": "tar -dJf out a b"}
    for script, check in jobs.items():
        with workspace(cluster[1]) as work:
            work.run("seq 50000 >a; seq 7 50000 >b")
            with work.start(script) as job:
                work.until("at", "\n")
                cluster[1].until(f"/proc/{work.find('xz')}/status", r"NoNewPrivs:\s1", 120)
                work.save(job.pid)
            work.run(f"grep -aq '\"ruleset\"' job.ckpt; touch go; mosrestore job.ckpt; {check}")


def supervised(cluster):
    """mosrun --no-io-uring -A restarts a sandboxed job that has lost its node, and saves it again."""
    with workspace(cluster[1]) as work:
        command = f"exec mosrun --no-io-uring -A 0.05 -C job.ckpt {JOB} environment {JOB} depth >out 2>/dev/null"
        with work.start(command) as job:
            work.until("out", "ready")
            work.run(f"migrate {work.find('python3')} 2")
            await_checkpoint(work, 2)
            cluster.cut(2)
            try:
                await_checkpoint(work, 0)
            finally:
                restore(cluster, "cut")
            cluster[2].until_empty("/proc/hpc/remote", 120)
            work.run("touch go")
            succeeds(job)
        expected = "ready\nEDOM ok EACCES filters 2 layers 1\n"
        expect("output", expected, work.output("cat out"))
        expect("output after the last checkpoint", expected, work.output("mosrestore job.ckpt; cat out"))


add("checkpoint/sandbox-supervised", "mosrun --no-io-uring -A restarts a sandboxed job, and saves it again",
    functools.partial(shortened, supervised), idle=True, slow=True)

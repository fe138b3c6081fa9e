# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: a restart fails by name if the lines in a shared log may have made the job skip work."""

from .checkpoints_files import run_on
from .failed import expect
from .scenario import single
from .workspace import DIRECTORY, LIVE_STATES, REFUSED, succeeds, workspace

STEP = "{ echo result >>one; echo step 1 >>list; }"
OLD_LOG = "echo head >list; touch -d yesterday list; touch in"
SKIPPED = "may have skipped work: .* lines in .*/list; check"


def skipped(cluster):
    """The job learns of its lines through a glob, a dangling link, the offset or the time of the log."""
    tell = """python3 -c 'exit(not open("list", "a").tell())'"""
    for script, before in ((f"compgen -G 'lis*' || {STEP}", ""), (f"[ -e link ] || {STEP}", "ln -s list link"),
                           (f"{tell} || {STEP}", "touch list"), (f"make --eval 'list: in; {STEP}'", OLD_LOG)):
        with workspace(cluster[1]) as work:
            run_on(work, f"gate 1; {script}; gate 2", before)
            work.refuses("echo other >>list; mosrestore --supervised job.ckpt", REFUSED, SKIPPED)
            if before != OLD_LOG:
                expect("kept result", "result\n", work.output(f"cat job.ckpt.undone.1{DIRECTORY}/one"))
            work.refuses("mosrestore job.ckpt", REFUSED, SKIPPED)
            work.run(f"mosrestore --changed-inputs job.ckpt 2>err; grep '{SKIPPED}' err")


def hidden(cluster):
    """The job skips a step, and then writes its files, ends the replay, or removes the log or the record."""
    for end, node in (("echo more >>one; echo step 2", 2), ("printf 'step %s\\n' {2..4200}", 1), ("rm list", 1),
                      ("rm -r job.ckpt*", 1)):
        with workspace(cluster[1]) as work:
            script = f"exec >>list; gate 1; mosrun -{node} test list -nt in || {STEP}; gate 2; {end}"
            run_on(work, script, OLD_LOG)
            work.refuses("echo other >>list; mosrestore job.ckpt", REFUSED, SKIPPED)


def silent_writer(cluster):
    """The job relies on the offset or the time of a log that another program only keeps open."""
    for script in (f"""python3 -c 'exit(open("list", "a").tell() == 5)' || {STEP}""",
                   "[ list -nt in ] || echo result >one; echo checked >>list"):
        with workspace(cluster[1]) as work:
            run_on(work, f"gate 1; {script}; gate 2", OLD_LOG)
            with work.start("exec 3>>list; echo yes >opened; exec sleep 1000"):
                work.until("opened")
                work.refuses("mosrestore job.ckpt", REFUSED, SKIPPED)


def stream(cluster):
    """A job that relies on the size of its standard output keeps its earlier result, and the log is named."""
    with workspace(cluster[1]) as work:
        run_on(work, f"exec >>list; gate 1; perl -e 'exit(5 == -s STDOUT)' || {STEP}; gate 2", OLD_LOG)
        with work.start("exec 3>>list; echo yes >opened; exec sleep 1000"):
            work.until("opened")
            work.run("mosrestore --supervised job.ckpt 2>err; grep 'has not repeated .*/list' err")
        expect("kept result", "result\n", work.output(f"cat job.ckpt.undone.1{DIRECTORY}/one"))


def rotated(cluster):
    """The job skips work because a rotation has renewed its log."""
    for command in ("mv", "cp"):
        with workspace(cluster[1]) as work:
            run_on(work, f"gate 1; [ list -nt in ] || {STEP}; gate 2", OLD_LOG)
            work.refuses(f"{command} list list.1; : >list; mosrestore job.ckpt", REFUSED, SKIPPED)


def restart_and_save(work, word, file="job.ckpt", event=":"):
    """Restart a job whose log has become shared, save it at gate 4 after an event, and let it end."""
    with work.start("echo other >>list; exec mosrestore job.ckpt </dev/null &>/dev/null") as restart:
        work.until("gates/at4", "here")
        work.run(event)
        work.save(restart.pid, word, file)
        work.run(f"touch gates/go4; while pgrep -x 'mosre(store|cord)' -r {LIVE_STATES}; do sleep 0.1; done")


def saved_again(cluster):
    """The check outlasts further saves: under any name, at the end of the job, and after the loss of the record."""
    for word, file, event in (("checkpoint", "job.ckpt", ":"), ("checkpoint", "other.ckpt", ":"),
                              ("chkexit", "job.ckpt", ":"), ("chkexit", "job.ckpt", "rm -r job.ckpt*")):
        with workspace(cluster[1]) as work:
            run_on(work, f"gate 1; [ list -nt in ] || {STEP}; gate 2; gate 4", OLD_LOG)
            restart_and_save(work, word, file, event)
            work.refuses(f"mosrestore {file}", REFUSED, SKIPPED)


def pending(cluster):
    """A job that chkexit ends before it has repeated its line does not write that line twice."""
    with workspace(cluster[1]) as work:
        run_on(work, f"gate 1; [ -e gates/go2 ] && gate 4; [ -f list ]; {STEP}; gate 2", OLD_LOG)
        restart_and_save(work, "chkexit")
        for _ in range(2):
            expect("files", "result\nhead\nstep 1\nother\n", work.output("mosrestore job.ckpt; cat one list"))


def complete(cluster):
    """A job that does not examine its logs succeeds, although its lines and its file names differ."""
    script = "exec >>nohup.out; gate 1; mktemp -p .; date +%N >>list; gate 2; gate 4"
    with workspace(cluster[1]) as work:
        run_on(work, script, OLD_LOG)
        with work.start("echo other | tee -a list nohup.out; exec mosrestore job.ckpt </dev/null &>err") as restart:
            work.until("gates/at4", "here")
            work.save(restart.pid, "checkpoint", "job.ckpt")
            work.run("touch gates/go4")
            succeeds(restart)
        expect("files and notes", "1\n2\n", work.output("ls tmp.* | wc -l; grep -c 'has not repeated' err"))


def register():
    """Register the scenarios."""
    for run in (skipped, hidden, silent_writer, stream, rotated, saved_again, pending, complete):
        single(f"checkpoint/backlog/{run.__name__.replace('_', '-')}", run, slow=True, debug=run is saved_again)

# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: a restart fails by name if the lines in a shared log may have made the job skip work."""

import functools

from clustertest.failed import expect
from clustertest.kit import python_command
from clustertest.scenario import add, scenario
from fixtures.faults import restore, shortened
from fixtures.files import mounted
from fixtures.gated_job import gated, run_on
from fixtures.workspace import DIRECTORY, LIVE_STATES, REFUSED, succeeds, workspace

STEP = "{ echo result >>one; echo step 1 >>list; }"
OLD_LOG = "echo head >list; touch -d yesterday list; touch in"
ON_TERMINAL = python_command("checkpoint/backlog/on_terminal.py")
SKIPPED = "may have skipped work: .* lines in .*/list; check"


@scenario("checkpoint/backlog/skipped", slow=True)
def skipped(cluster):
    """The job learns of its lines through a glob, a dangling link, the offset or the time of the log."""
    tell = """python3 -c 'exit(not open("list", "a").tell())'"""
    for script, before in ((f"compgen -G 'lis*' || {STEP}", ""), (f"[ -e link ] || {STEP}", "ln -s list link"),
                           (f"{tell} || {STEP}", "touch list"), (f"make --eval 'list: in; {STEP}'", OLD_LOG)):
        with workspace(cluster[1]) as work:
            run_on(work, f"gate 1; {script}; gate 2", before)
            work.refuses("echo other >>list; mosrestore --supervised job.ckpt", REFUSED, SKIPPED)
            expect("kept result", "result\n", work.output(f"cat job.ckpt.undone.1{DIRECTORY}/one"))
            work.refuses("mosrestore --changed-inputs job.ckpt", REFUSED, f"{SKIPPED}.* --shared-logs")
            work.run(f"mosrestore --shared-logs job.ckpt 2>err; grep '{SKIPPED}' err")


@scenario("checkpoint/backlog/hidden", slow=True)
def hidden(cluster):
    """The job skips a step, and then writes its files, ends the replay, or removes the log or the record."""
    for end, node in (("echo more >>one; echo step 2", 2), ("printf 'step %s\\n' {2..4200}", 1), ("rm list", 1),
                      ("rm -r job.ckpt*", 1)):
        with workspace(cluster[1]) as work:
            script = f"exec >>list; gate 1; mosrun -{node} test list -nt in || {STEP}; gate 2; {end}"
            run_on(work, script, OLD_LOG)
            work.refuses("echo other >>list; mosrestore job.ckpt", REFUSED, SKIPPED)


@scenario("checkpoint/backlog/silent-writer", slow=True)
def silent_writer(cluster):
    """The job relies on the offset or the time of a log that another program only keeps open."""
    for script in (f"""python3 -c 'exit(open("list", "a").tell() == 5)' || {STEP}""",
                   "[ list -nt in ] || echo result >one; echo checked >>list"):
        with workspace(cluster[1]) as work:
            run_on(work, f"gate 1; {script}; gate 2", OLD_LOG)
            with work.start("exec 3>>list; echo yes >opened; exec sleep 1000"):
                work.until("opened")
                work.refuses("mosrestore --supervised job.ckpt", REFUSED, SKIPPED)
            expect("kept result", "result\n", work.output(f"cat job.ckpt.undone.1{DIRECTORY}/one"))


@scenario("checkpoint/backlog/stream", slow=True)
def stream(cluster):
    """A job that relies on the size of its standard output keeps its earlier result, and the log is named."""
    with workspace(cluster[1]) as work:
        run_on(work, f"exec >>list; gate 1; perl -e 'exit(5 == -s STDOUT)' || {STEP}; gate 2", OLD_LOG)
        with work.start("exec 3>>list; echo yes >opened; exec sleep 1000"):
            work.until("opened")
            work.refuses("mosrestore --supervised job.ckpt", REFUSED, SKIPPED)
        expect("kept result", "result\n", work.output(f"cat job.ckpt.undone.1{DIRECTORY}/one"))


@scenario("checkpoint/backlog/mixed", slow=True)
def mixed(cluster):
    """After another program's line, the job uses only fstat(), or repeats its line; also on /mfs."""
    for directory in (DIRECTORY, f"/mfs/2{DIRECTORY}"):
        for script, reason in ((f"perl -e 'exit(5 == -s STDOUT)' >>list || {STEP}", "not known to have repeated"),
                               ("[ list -nt in ] || echo result >one; echo checked >>list", "may have noticed")):
            with mounted(cluster, 1, 2), workspace(cluster[1]) as work, workspace(cluster[2]):
                run_on(work, f"cd {directory}; gate 1; {script}; gate 2", f"cd {directory}; {OLD_LOG}")
                work.refuses(f"echo other >>{directory}/list; mosrestore job.ckpt", REFUSED, f"{reason} .*/list;")


@scenario("checkpoint/backlog/undetected", slow=True)
def undetected(cluster):
    """A job that skips work because of fstat(), yet repeats its line, keeps its closed and its open results."""
    script = "exec 3<>two; gate 1; perl -e 'exit(5 == -s STDOUT)' >>list || echo result | tee one >&3;" \
             "echo checked >>list; gate 2"
    for option, kept in (("", "result\nresult\n"), ("--shared-logs", "")):
        with workspace(cluster[1]) as work:
            run_on(work, script, OLD_LOG)
            work.run(f"echo other >>list; mosrestore --supervised {option} job.ckpt")
            expect("kept results", kept, work.output(f"cat job.ckpt.undone.1{DIRECTORY}/one job.ckpt.two.1 || :"))


@scenario("checkpoint/backlog/rotated", slow=True)
def rotated(cluster):
    """The job skips work because of a log that a rotation has renewed or removed, or that has grown again."""
    for rotation in ("mv list list.1; : >list", "cp list list.1; : >list", "mv list list.1",
                     "cp list list.1; seq 100 >list"):
        with workspace(cluster[1]) as work:
            run_on(work, f"gate 1; [ list.1 -nt in ] || {STEP}; gate 2", OLD_LOG)
            work.refuses(f"{rotation}; mosrestore job.ckpt", REFUSED, SKIPPED)
            work.refuses("mosrestore job.ckpt", REFUSED, SKIPPED)


@scenario("checkpoint/backlog/rotated-early", slow=True)
def rotated_early(cluster):
    """An open log, a new one and one that leaves its directory are rotated while the job still runs."""
    for begin, test, before, rotation in (("exec 3>>list", "[ -s old ]", OLD_LOG, "mv list old; : >list"),
                                          (":", "[ -s list.gz ]", "", "gzip list"),
                                          (":", "grep -r step d", OLD_LOG, "mkdir d; mv list d")):
        with workspace(cluster[1]) as work:
            with gated(work, f"{begin}; gate 1; {test} || {STEP}; gate 2", before) as job:
                job.save()
                job.reach(2)
                work.run(rotation)
                job.crash()
            for _ in range(2):
                work.refuses("mosrestore --supervised job.ckpt", REFUSED, SKIPPED)
            expect("kept result", "result\n", work.output(f"cat job.ckpt.undone.1{DIRECTORY}/one"))


@scenario("checkpoint/backlog/cleaned", slow=True)
def cleaned(cluster):
    """A log that the user empties, removes or moves after the crash is named, unlike one that the job removes."""
    script = f"gate 1; echo a >>scratch; cat scratch; rm scratch; make --eval 'list: in; {STEP}'; gate 2"
    for begin, event in ((":", ": >list"), (":", "mkdir d; mv list d"), ("exec 3>>list", "rm list; : >list")):
        with workspace(cluster[1]) as work:
            run_on(work, f"{begin}; {script}", OLD_LOG)
            work.refuses(f"{event}; mosrestore --supervised job.ckpt", REFUSED, f"lines in {DIRECTORY}/list; check")
            expect("kept result", "result\n", work.output(f"cat job.ckpt.undone.1{DIRECTORY}/one"))


def restart_and_save(work, word, file="job.ckpt", event=":"):
    """Restart a job whose log has become shared, save it at gate 4 after an event, and let it end."""
    with work.start("echo other >>list; exec mosrestore job.ckpt </dev/null &>/dev/null") as restart:
        work.until("gates/at4", "here")
        work.run(event)
        work.save(restart.pid, word, file)
        work.run(f"touch gates/go4; while pgrep -x 'mosre(store|cord)' -r {LIVE_STATES}; do sleep 0.1; done")


@scenario("checkpoint/backlog/saved-again", slow=True, debug=True)
def saved_again(cluster):
    """The check outlasts further saves: under any name, at the end of the job, and after the loss of the record."""
    for word, file, event in (("checkpoint", "job.ckpt", ":"), ("checkpoint", "other.ckpt", ":"),
                              ("chkexit", "job.ckpt", ":"), ("chkexit", "job.ckpt", "rm -r job.ckpt*")):
        with workspace(cluster[1]) as work:
            run_on(work, f"gate 1; [ list -nt in ] || {STEP}; gate 2; gate 4", OLD_LOG)
            restart_and_save(work, word, file, event)
            work.refuses(f"mosrestore {file}", REFUSED, SKIPPED)


@scenario("checkpoint/backlog/nohup", slow=True)
def nohup(cluster):
    """The messages of nohup and mosrun neither make a log a shared one, nor prevent its rollback."""
    for first, second, lines, status in ((">>", ">>", 3, 0), (">", ">>", 3, 0), (">", ">", 3, 0),
                                         (">>", ">", 2, REFUSED)):
        with workspace(cluster[1]) as work:
            run_on(work, f"exec {first}list 2>&1; echo 1; gate 1; date +%N; gate 2; echo 3")
            work.run(f"{ON_TERMINAL} 'nohup mosrun -A 60 -C job.ckpt mosrestore job.ckpt {second}list 2>&1'", status)
            expect("lines", f"{lines}\n", work.output("grep -cxE '[0-9]+' list"))


@scenario("checkpoint/backlog/overwrite", slow=True)
def overwrite(cluster):
    """The message of the check follows the job's lines, although standard error does not append."""
    with workspace(cluster[1]) as work:
        run_on(work, "gate 1; date +%N >>list; gate 2; echo result >>err", OLD_LOG)
        work.run("echo other >>list; mosrestore job.ckpt 2>err", REFUSED)
        work.run(f"grep -x result err; tail -1 err | grep '{SKIPPED}'")


@scenario("checkpoint/backlog/pending", slow=True)
def pending(cluster):
    """A job that chkexit ends before it has repeated its line does not write that line twice."""
    with workspace(cluster[1]) as work:
        run_on(work, f"gate 1; [ -e gates/go2 ] && gate 4; {STEP}; [ -f list ]; gate 2", OLD_LOG)
        restart_and_save(work, "chkexit")
        for _ in range(2):
            expect("files", "result\nhead\nstep 1\nother\n", work.output("mosrestore job.ckpt; cat one list"))


@scenario("checkpoint/backlog/complete", slow=True)
def complete(cluster):
    """With --shared-logs a job succeeds, although its lines and its file names differ."""
    script = "exec >>nohup.out; gate 1; mktemp -p .; date +%N >>list; gate 2; gate 4"
    with workspace(cluster[1]) as work:
        run_on(work, script, OLD_LOG)
        work.run("echo other | tee -a list nohup.out")
        with work.start("exec mosrestore --shared-logs job.ckpt </dev/null &>err") as restart:
            work.until("gates/at4", "here")
            work.save(restart.pid, "checkpoint", "job.ckpt")
            work.run("touch gates/go4")
            succeeds(restart)
        expect("files and notes", "1\n1\n", work.output("ls tmp.* | wc -l; grep -c 'repeated .*list, .*nohup' err"))


@scenario("checkpoint/backlog/stopped-recorder", slow=True)
def stopped_recorder(cluster):
    """A save that waits for the stopped recorder of a job with pending lines can be cancelled."""
    with workspace(cluster[1]) as work:
        run_on(work, f"gate 1; [ -e gates/go2 ] && gate 4; {STEP}; gate 2", OLD_LOG)
        with work.start("echo other >>list; exec mosrestore job.ckpt </dev/null &>err") as restart:
            work.until("gates/at4", "here")
            recorder = work.find("mosrecord")
            work.run(f"kill -STOP {recorder}; until grep -q stopped /proc/{recorder}/status; do sleep 0.1; done")
            save = f"timeout 100 migrate {restart.pid} checkpoint -C job.ckpt --timeout 20"
            work.run(f"{save} 2>save || :; grep cancelled save; grep '^ShdPnd:.*200$' /proc/{recorder}/status")
            work.run(f"kill -CONT {recorder}; touch gates/go4")
            succeeds(restart)
        expect("log", "head\nstep 1\nother\n", work.output("cat list"))


def lost_node(cluster):
    """mosrun -A reports the check after the loss of a node, and passes --shared-logs on."""
    for option, status in (("", REFUSED), ("--shared-logs", 0)):
        script = f"exec mosrun -A 60 -C job.ckpt {option} -2 bash -c 'gate 1; date +%N >>list; gate 2' 2>>list"
        with workspace(cluster[1]) as work, gated(work, script, OLD_LOG) as job:
            job.reach(2)
            work.run("echo other >>list")
            cluster.cut(2)
            try:
                work.until("list", "the job restarts")
                work.run("touch gates/go2")
                expect("exit status", status, job.process.finish()["status"])
            finally:
                restore(cluster, "cut")
            work.run(f"grep '{SKIPPED}' {'job.ckpt.log' if option else 'list'}")
            cluster[2].until_empty("/proc/hpc/remote", 120)


add("checkpoint/backlog/lost-node", lost_node.__doc__.rstrip("."), functools.partial(shortened, lost_node),
    idle=True, slow=True)

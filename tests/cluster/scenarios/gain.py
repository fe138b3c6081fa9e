# SPDX-License-Identifier: GPL-2.0-only
"""The balancer places programs by their history, and avoids or undoes migrations that do not pay."""

import contextlib
import math
import os

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures.balance import LOCK, balanced, burning, reason, ruled, watch, why
from fixtures.members import switched
from fixtures.room import oom_kills, slice_limit, started

LOAD = "/proc/hpc/nodes/1/load"
STARTS = 3  # placements after which the kernel knows the cost of a start

SCRIPT = program_text("gain/script.sh")
READER = program_text("gain/reader.py")
CALLER = program_text("gain/caller.py")
THREADS = program_text("gain/threads.py")


@contextlib.contextmanager
def directory(node):
    """Provide a temporary directory on a node."""
    path = node.must(["mktemp", "-d"]).strip()
    try:
        yield path
    finally:
        node.must(["rm", "-r", path])


def new_name(path):
    """Return a file name in PATH that no program has had, since a history belongs to a command name."""
    return "%s/%s" % (path, os.urandom(6).hex())


def moves(process):
    """Return the source, target and reason of each migration that the balancer has made, oldest first."""
    return [tuple(past[1:4]) for past in reversed(why(process)[1]) if past[4] == "moved"]


def install(node, path):
    """Create a program without a history in the directory PATH, and return its name."""
    name = new_name(path)
    node.must(["sh", "-ec", 'echo "$1" > $2; chmod +x $2', "sh", SCRIPT, name])
    return name


def short_program(node, path, worth):
    """Return a new program that has had three runs below WORTH seconds, or None if a stall of the host has lengthened one.

    A virtual machine charges such a stall to the running process as CPU time.
    """
    name = install(node, path)
    times = node.must(["bash", "-ec", 'TIMEFORMAT="%U %S"; for run in 1 2 3; do time $0; done 2>&1', name])
    return name if all(sum(map(float, line.split())) < worth for line in times.splitlines()) else None


def worth_seconds(cluster):
    """Let node 1 measure some starts, and return the CPU time from which it then places a program."""
    home = cluster[1]
    with burning(home, 2, LOCK) as burners, balanced(cluster, "exec"):
        for _ in range(STARTS):
            until(lambda: "every program has started at home",
                  lambda: home.must(["cat", "/proc/self/where"]).strip() != "0")
        return int(why(burners[0])[0]["worth_us"]) / 1e6


@scenario("gain/history", nodes=3, alone=True, debug=True)
def history(cluster):
    """By default a program is placed at exec only if it has run long before and its home node is busy."""
    home, worth = cluster[1], worth_seconds(cluster)
    with directory(home) as path, contextlib.ExitStack() as stack:
        unknown, long = install(home, path), install(home, path)
        home.must(["mkfifo", path + "/fifo"])
        with switched(home, balance="off"):
            short = until(lambda: "no program has had three runs below %g s" % worth,
                          lambda: short_program(home, path, worth))
            home.shell("%s compute %d || true" % (long, math.ceil(3 * worth)), LONG)

        def is_placed(name):
            process = stack.enter_context(home.start([name, "wait"]))
            process.expect("started")
            return bool(moves(process))

        stack.enter_context(balanced(cluster))
        home.until(LOAD, r"^\d$", LONG)
        expect("a long program leaves an idle node", False, is_placed(long), 1, long)
        stack.enter_context(burning(home, 2, LOCK))
        home.until(LOAD, r"^(1[7-9]\d|[2-9]\d\d)$", LONG)
        expect("an unknown program is placed", False, is_placed(unknown), 1, unknown)
        expect("a short program is placed", False, is_placed(short), 1, short)
        # The other nodes may still report the load of an earlier scenario.
        until(lambda: "every long program has started at home", lambda: is_placed(long))


@scenario("gain/twin", nodes=3, alone=True, slow=True)
def twin(cluster):
    """A program that has never ended is placed at exec while another process of it computes on the busy home node."""
    home = cluster[1]
    with directory(home) as path, contextlib.ExitStack() as stack:
        name = install(home, path)
        home.must(["mkfifo", path + "/fifo"])
        for _ in range(2):
            stack.enter_context(ruled(home, LOCK, [name, "spin"]))
        stack.enter_context(balanced(cluster))
        home.until(LOAD, r"^(1[7-9]\d|[2-9]\d\d)$", LONG)

        def is_placed():
            process = stack.enter_context(home.start([name, "wait"]))
            process.expect("started")
            return moves(process)

        until(lambda: "every process has started at home", is_placed)


@scenario("gain/brief", nodes=3, alone=True, slow=True)
def brief(cluster):
    """A program that is shorter than four starts leaves a crowded node for an idle processor."""
    home = cluster[1]
    worth_seconds(cluster)
    with directory(home) as path, burning(home, 4, LOCK) as burners, balanced(cluster):
        home.must(["mkfifo", path + "/fifo"])

        def is_placed():
            # Each start changes the estimate, and a stall of the host changes the length of a run.
            name, worth = install(home, path), int(why(burners[0])[0]["worth_us"]) / 1e6
            with switched(home, balance="off"):
                times = home.must(["bash", "-ec", 'TIMEFORMAT="%U %S"; { time $0 until $1; } 2>&1', name,
                                   str(int(0.6e9 * worth))], LONG)
            with home.start([name, "wait"]) as process:
                process.expect("started")
                values = why(process)[0]
                return moves(process) and sum(map(float, times.split())) < int(values["worth_us"]) / 1e6

        until(lambda: "every brief program has started at home", is_placed)


@contextlib.contextmanager
def without_history(node, program):
    """Provide a new name for a program."""
    with directory(node) as path:
        name = new_name(path)
        node.shell("ln -s $(command -v %s) %s" % (program, name))
        yield name


@contextlib.contextmanager
def python(node, source):
    """Run SOURCE as a program without a history. The process is locked, and has printed "ready"."""
    with without_history(node, "python3") as name, ruled(node, LOCK, [name, "-Sc", source]) as process:
        process.expect("ready")
        yield process


def unlock(process):
    """Leave a process to the balancer."""
    process.node.write("/proc/%d/lock" % process.pid, "0")


@scenario("gain/alone", nodes=3, alone=True, slow=True)
def alone(cluster):
    """The only busy process stays, although it has started its threads late and feeds a light program."""
    home = cluster[1]
    with without_history(home, "python3") as busy, without_history(home, "cksum") as light, balanced(cluster):
        home.until(LOAD, r"^\d$", LONG)
        for run in range(3):
            script = 'exec 3>&1; $0 -Sc "$2" | $1 >/dev/null'
            expect(f"migrations in run {run}", "0", home.must(["sh", "-ec", script, busy, light, THREADS], LONG).strip(), 1)


@scenario("gain/memory-max", nodes=3, alone=True, slow=True)
def memory_max(cluster):
    """The balancer sends a node with a limit on its guests' memory only the processes that fit."""
    home = cluster[1]
    with (oom_kills(cluster), slice_limit(cluster[2], "memory.max", "64M"),
          slice_limit(cluster[3], "memory.max", "64M"), started(cluster) as large):
        large.run("malloc 96", "spin 1")
        with burning(home, 2, LOCK), burning(home, 1) as [small], balanced(cluster):
            until(lambda: small.proc("why"), lambda: small.where() != "0")
            until(lambda: large.process.proc("why"), lambda: why(large.process)[0]["why"] not in ("unseen", "young"))
            watch(home)
            expect("migrations", "0", large.process.proc("nmigs"), 1, large.process.proc("why"))
            # Only the size was in the way.
            large.run("verify", "free", "malloc 8")
            until(lambda: large.process.proc("why"), lambda: large.process.where() != "0")
            large.finish()


@scenario("gain/loss", nodes=3, alone=True)
def loss(cluster):
    """A process whose calls turn out to cost more than it gains returns to its loaded home node, and stays."""
    home = cluster[1]
    with python(home, CALLER) as caller, burning(home, 3, LOCK), balanced(cluster):
        unlock(caller)
        until(lambda: caller.proc("why"), lambda: any(move[1:] == ("1", "loss") for move in moves(caller)))
        made, count = moves(caller), caller.proc("nmigs")
        expect("the reason for leaving", "balance", made[0][2], 1, caller.proc("why"))
        # Once it has settled, only the loss keeps it here.
        until(lambda: caller.proc("why"), lambda: ["1", "-", "loss", "stays"] in (past[1:] for past in why(caller)[1]))
        watch(home)
        expect("node, migrations and reason", ("0", count, "loss"),
               (caller.where(), caller.proc("nmigs"), why(caller)[0]["why"]), 1, caller.proc("why"))


@scenario("gain/costly", nodes=3, alone=True, slow=True)
def costly(cluster):
    """A process that reads or writes much stays on a loaded node, although another node is cheaper."""
    home = cluster[1]
    with balanced(cluster), python(home, READER) as reader, burning(home, 3, LOCK), \
            without_history(home, "dd") as dd, home.start([dd, "if=/dev/zero", "of=/dev/null", "bs=1"]) as copier:
        unlock(reader)
        until(lambda: reader.proc("why"), lambda: why(reader)[0]["why"] in ("best", "costly"))
        if why(reader)[0]["why"] == "best":
            # On a slow link, so many calls make the other nodes more expensive than home.
            home.must(["kill", "-USR1", str(reader.pid)])
            reason(reader, "costly")
            home.must(["kill", "-USR2", str(reader.pid)])
        watch(home)
        for process in (reader, copier):
            expect("migrations", "0", process.proc("nmigs"), 1, process.proc("why"))


def system_seconds(process):
    """Return the system time of a process; while it is away, that is the time of its deputy."""
    return int(process.proc("stat").rpartition(") ")[2].split()[12]) / 100


@scenario("gain/ordered", nodes=3, alone=True, slow=True)
def ordered_loss(cluster):
    """A migration that a user has ordered is not undone, however much it loses."""
    home = cluster[1]
    with python(home, CALLER) as caller, balanced(cluster):
        goto = "/proc/%d/goto" % caller.pid
        home.write(goto, "2")
        home.until("/proc/%d/where" % caller.pid, "^2$", LONG)
        unlock(caller)
        enough = system_seconds(caller) + 2
        until(lambda: caller.proc("stat"), lambda: system_seconds(caller) >= enough)
        watch(home)
        expect("node, migrations and reason", ("2", "1", "ordered"),
               (caller.where(), caller.proc("nmigs"), why(caller)[0]["why"]), 1, caller.proc("why"))
        # The loss has been measured all along.
        home.write(goto, "balance")
        until(lambda: caller.proc("why"), lambda: moves(caller))
        expect("the balancer's migration", ("2", "1", "loss"), moves(caller)[0], 1, caller.proc("why"))

# SPDX-License-Identifier: GPL-2.0-only
"""A job may use the memory of the node where it runs, and is not killed while it fits on some node."""

import contextlib
import re
import shlex
import signal
from functools import partial

from clustertest.failed import expect
from clustertest.patience import LONG, until
from clustertest.scenario import add, scenario
from fixtures.balance import watch, why
from fixtures.members import log_says, switched
from fixtures.room import (
    DESKTOP,
    HOME,
    MIB,
    PROBE,
    SERVER,
    TRANSFER,
    blocked,
    clearing,
    guest_pid,
    memory_mib,
    more_than,
    oom_kills,
    slice_limit,
    started,
)
from fixtures.workspace import DIRECTORY, succeeds, workspace

SLICE_MIB = 64
BEYOND_SLICE_MIB = 96
CHATTER = 16 * MIB  # more than gossip and forwarded calls send during a scenario


@contextlib.contextmanager
def nothing_copied_home(cluster):
    """Fail if the home node receives a sizeable part of a memory image."""
    def received():
        return int(cluster[HOME].read("/sys/class/net/eth0/statistics/rx_bytes"))
    before = received()
    yield
    count = received() - before
    expect(f"the {count} bytes that home has received are few", True, count < CHATTER, HOME)


@contextlib.contextmanager
def large_guest(cluster, **options):
    """Provide a guest of the server that has allocated more than its home's memory in one call."""
    with oom_kills(cluster), started(cluster, on=SERVER, **options) as job:
        job.run(f"malloc {more_than(cluster[HOME])}")
        yield job


def balancing(cluster):
    """Let home choose other nodes for an eviction. Start the job first, or it might be placed at exec."""
    return switched(cluster[HOME], balance="on")


def expect_unmoved(job):
    """The job has not migrated since it was placed on the server, and its memory is intact."""
    job.run("verify")
    job.expect_on(SERVER)
    job.check("migrations", "1", job.process.proc("nmigs"))


def await_nowhere(cluster, job):
    """Wait until both nodes report that an expelled job has no place to go."""
    server, size = cluster[SERVER], memory_mib(cluster[HOME]) * MIB
    server.until(f"/proc/hpc/remote/{guest_pid(server, job.process.pid)}/eviction", "^expel nowhere$", LONG)
    until(lambda: job.process.proc("why"), lambda: int(why(job.process)[0].get("too_large_for_home", 0)) >= size)


@scenario("memory-room/too-large", unequal=True, debug=True)
def too_large(cluster):
    """A guest that is larger than its home keeps running through a recall, a call that needs home, and expel."""
    with blocked(cluster, DESKTOP), large_guest(cluster) as job, balancing(cluster):
        with nothing_copied_home(cluster):
            record = job.process.try_move("home")["migration"]
            job.check("the migration home", ["failed", "not enough memory", "0"],
                      [record.get(key) for key in ("result", "reason", "pages")])
            job.check("a call that needs home", "ENOMEM", job.ask("mlock"))
            job.check("the refused call", "mlock()", why(job.process)[0].get("refused_away"))
            with clearing(cluster, SERVER, "expel"):
                await_nowhere(cluster, job)
                expect_unmoved(job)
        # Only the size was in the way.
        job.run("free")
        job.retry("mlock", "ok")
        job.finish()


def needs_home(kind, name, cluster):
    home = cluster[HOME]
    lines = len(cluster.log(HOME).splitlines())
    with large_guest(cluster) as job:
        job.run(f"need-home {kind}")
        home.until(f"/proc/{job.process.pid}/why", f"waits_for_home: {name}", LONG)
        log_says(cluster, HOME, f"process {job.process.pid} .* cannot return home, so its {name}.* waits", lines)
        job.run("verify", "free", "join")
        job.expect_on(HOME)
        job.finish()


for kind, name in (("call", "futex_wake"), ("instruction", "instruction at 0x")):
    add(f"memory-room/waits/{kind}", f"A thread whose {kind} needs home is named, and continues once it fits there",
        partial(needs_home, kind, name), unequal=True, slow=True, debug=True)


@scenario("memory-room/drain", unequal=True, slow=True)
def drain(cluster):
    """drain names a guest that fits nowhere else, which leaves as soon as another node has room."""
    server = cluster[SERVER]
    with large_guest(cluster) as job, balancing(cluster):
        try:
            with blocked(cluster, DESKTOP), nothing_copied_home(cluster):
                with server.start(["openmosix", "drain"]):
                    await_nowhere(cluster, job)
                done = server.run(["openmosix", "drain", "--timeout", "5"])
                said = done["out"] + done["err"]
                expect(f"drain fails: {said}", True, done["status"] != 0, SERVER)
                expect(f"drain names process {job.process.pid}: {said}", True,
                       bool(re.search(rf"\b{job.process.pid}\b", said)) and "probe-room" in said, SERVER)
                expect_unmoved(job)
            server.must(["openmosix", "drain"], TRANSFER)
            job.await_on(DESKTOP)
        finally:
            server.must(["openmosix", "resume"])
        job.finish()
    cluster.whole()


@scenario("memory-room/long-drain", unequal=True, slow=True)
def long_drain(cluster):
    """The drain of a shutdown waits beyond its timeout for a large guest that is leaving."""
    server = cluster[SERVER]
    with large_guest(cluster) as job, balancing(cluster):
        try:
            server.must(["openmosix", "drain", "--timeout", "1", "--per-gib", str(TRANSFER)], TRANSFER)
            job.await_on(DESKTOP)
        finally:
            server.must(["openmosix", "resume"])
        job.finish()
    cluster.whole()


@scenario("memory-room/bring", unequal=True, slow=True)
def bring(cluster):
    """bring recalls a small process, and leaves one that is larger than its home."""
    with large_guest(cluster) as large, started(cluster, on=SERVER) as small:
        with nothing_copied_home(cluster), clearing(cluster, HOME, "bring"):
            small.await_on(HOME)
            watch(cluster[HOME])
            expect_unmoved(large)
        small.finish()
        large.finish()


def crash(how, number, cluster):
    """A fatal signal ends a large guest where it is."""
    with workspace(cluster[HOME]), large_guest(cluster, cwd=DIRECTORY) as job, nothing_copied_home(cluster):
        job.send(f"crash {how}")
        job.check("exit status", -number, job.process.finish(LONG)["status"])
        job.check("core files", [], cluster[HOME].list(DIRECTORY))


for how, number in (("abort", signal.SIGABRT), ("fault", signal.SIGSEGV)):
    add(f"memory-room/crash/{how}", f"{number.name} ends a guest that is larger than its home, without a core",
        partial(crash, how, number), unequal=True, slow=True, debug=how == "fault")


def fork_and_exec(thread, cluster):
    """A large guest forks, and then executes a program from one of several threads."""
    with large_guest(cluster) as job, nothing_copied_home(cluster):
        job.run("fork", "threads 2", "meet")
        expect_unmoved(job)
        job.check("the first reply of the new program", "ready", job.ask(f"exec {thread}"))
        job.run("malloc 1")
        job.finish()


add("memory-room/exec/other", "A guest that is larger than its home forks, and calls execve() from a second thread",
    partial(fork_and_exec, "other"), unequal=True, debug=True)
add("memory-room/exec/first", "A guest that is larger than its home forks, and calls execve() from its first thread",
    partial(fork_and_exec, "first"), unequal=True, slow=True)


@scenario("memory-room/slice/ordered", unequal=True, slow=True)
def slice_ordered(cluster):
    """memory.max of the slice refuses an ordered migration that exceeds it, and admits one that fits."""
    with oom_kills(cluster), slice_limit(cluster[SERVER], "memory.max", f"{SLICE_MIB}M"), started(cluster) as job:
        job.run(f"malloc {BEYOND_SLICE_MIB}")
        record = job.process.try_move(SERVER)["migration"]
        job.check("the migration", ["failed", "not enough memory"], [record.get("result"), record.get("reason")])
        job.run("verify", "free", f"malloc {SLICE_MIB // 4}")
        job.process.move(SERVER)
        job.finish()


def outgrow_slice(command, cluster):
    """A locked guest that a user has placed returns home when it outgrows the slice."""
    with (oom_kills(cluster), slice_limit(cluster[SERVER], "memory.max", f"{SLICE_MIB}M"),
          started(cluster, "mosrun", "-L", on=SERVER) as job):
        job.check("the lock", "1", job.process.proc("lock"))
        job.run(f"{command} {BEYOND_SLICE_MIB}")
        job.await_on(HOME)
        job.finish()


def outgrow_node(command, cluster):
    """A guest that is too large for its home moves to the server when it outgrows its node."""
    first = more_than(cluster[HOME])
    with oom_kills(cluster), started(cluster, on=DESKTOP) as job, balancing(cluster):
        # The overcommit heuristic would refuse a single mapping that is larger than the node.
        job.run(f"touch {first}")
        job.expect_on(DESKTOP)
        job.run(f"{command} {more_than(cluster[DESKTOP]) - first}")
        job.await_on(SERVER)
        job.finish()


for command, means in (("touch", "page faults"), ("populate", "MAP_POPULATE"), ("read", "one read()")):
    add(f"memory-room/slice/{command}", f"A locked guest that exceeds memory.max of the slice by {means} returns home",
        partial(outgrow_slice, command), unequal=True, slow=command != "touch", debug=True)
    add(f"memory-room/outgrow/{command}", f"A guest that outgrows its node by {means} moves to a larger one",
        partial(outgrow_node, command), unequal=True, slow=True)


def migrate_and_return(job):
    """Give a job a migration in its past, and leave it to the balancer."""
    job.process.move(SERVER)
    job.process.move("home")
    job.process.node.write(f"/proc/{job.process.pid}/goto", "balance")


def declare_memory(job):
    """Declare the memory of a job without reserving it on a node."""
    job.run(f"declare 1 {1024 * MIB}")


def outgrow_home(prepare, cluster):
    """A job that PREPARE has made known to openMosix leaves its home when it outgrows it."""
    with oom_kills(cluster), started(cluster) as job:
        prepare(job)
        job.expect_on(HOME)
        with balancing(cluster):
            job.run(f"touch {more_than(cluster[HOME])}")
            job.check("the job has left its home", True, job.process.where() != "0")
            job.finish()


add("memory-room/outgrow/returned", "A job that has migrated before leaves its home when it outgrows it",
    partial(outgrow_home, migrate_and_return), unequal=True, slow=True)
add("memory-room/outgrow/declared", "A job that has declared its memory leaves its home when it outgrows it",
    partial(outgrow_home, declare_memory), unequal=True, slow=True, debug=True)


def expect_killed(job, mib):
    """Let a job grow by more than any node can hold."""
    job.send(f"touch {mib}")
    job.check("exit status", -signal.SIGKILL, job.process.finish(TRANSFER)["status"])


@scenario("memory-room/nowhere/guest", unequal=True, slow=True)
def nowhere_guest(cluster):
    """The OOM killer ends a guest that outgrows its node and fits on no other."""
    with (oom_kills(cluster, DESKTOP), blocked(cluster, SERVER), started(cluster, on=DESKTOP) as job,
          balancing(cluster)):
        expect_killed(job, more_than(cluster[DESKTOP]))


@scenario("memory-room/nowhere/home", unequal=True, slow=True)
def nowhere_home(cluster):
    """The OOM killer ends a job that outgrows its home while all other nodes refuse guests."""
    with (oom_kills(cluster, HOME), blocked(cluster, SERVER), blocked(cluster, DESKTOP), started(cluster) as job,
          balancing(cluster)):
        declare_memory(job)
        expect_killed(job, more_than(cluster[HOME]))


@scenario("memory-room/checkpoint", unequal=True, slow=True)
def checkpoint(cluster):
    """A job that is larger than its home is saved, killed and restarted, and forks before and after that."""
    home = cluster[HOME]
    commands = [f"malloc {more_than(home)}", "fork", "await go", "fork"]
    command = shlex.join(["mosrun", "--mem", "2G", PROBE, *commands])
    with oom_kills(cluster), workspace(home) as work:
        with work.start(f"exec {command} >out") as process:
            work.until("out", r"\A= ready\n= ok\n= ok\n", TRANSFER)
            work.run(f"migrate {process.pid} chkexit -C job.ckpt", seconds=TRANSFER)
            expect("exit status of the saved job", -signal.SIGKILL, process.finish()["status"], HOME, command)
        expect("nodes of the saved processes", [SERVER], [it["node"] for it in work.describe()["processes"]], HOME)
        with work.start("touch go; exec mosrestore job.ckpt") as restart:
            succeeds(restart, TRANSFER)
        expect("output", "= ready\n" + "= ok\n" * len(commands) + "probe-room: right\n", work.output("cat out"), HOME)

# SPDX-License-Identifier: GPL-2.0-only
"""A job declares its processors and memory with mosrun or /proc/PID/resources, and gets them."""

from functools import partial

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.patience import LONG, until
from clustertest.scenario import add, scenario
from fixtures.members import left, switched
from fixtures.room import (
    DESKTOP,
    HOME,
    SERVER,
    SERVER_CPUS,
    TRANSFER,
    affinities,
    blocked,
    clearing,
    guest_pid,
    launched,
    more_than,
    oom_kills,
    slice_limit,
    started,
)
from fixtures.workspace import GATE, succeeds, workspace

WHOLE_SERVER = ("mosrun", "--cpus", "4", "--mem", "1G")
GIB = 1 << 30
REFUSED_PUSH_MS = 5000  # the pause of a guest without a reservation
COUNTS = program_text("resources/counts.sh")
POOL_SIZE = program_text("resources/pool_size.py")
XZ = "xz -vv -T0 --lzma2=preset=6,dict=128KiB --block-size=128KiB"


@scenario("resources/counts", unequal=True, debug=True)
def counts(cluster):
    """mosrun --cpus starts a job on the server, where it and its children see that many processors."""
    # Without the environment, the counts can come only from the kernel.
    output = cluster[HOME].user.must([*WHOLE_SERVER, "env", "-i", "PATH=/usr/bin", "sh", "-ec", COUNTS], LONG)
    expect("output", [f"where {SERVER}", f"resources 4 {GIB} {SERVER}", f"inherited 4 {GIB} {SERVER}",
                      "nproc 4", "getconf 4", "python 4 4"], output.splitlines(), HOME)


@scenario("resources/xz", unequal=True)
def xz(cluster):
    """xz -T0 from a home with one processor runs on all processors of the server."""
    server = cluster[SERVER]

    def may_use_all(pid):
        main, *workers = affinities(server, pid)
        return main == SERVER_CPUS and workers and all(it == SERVER_CPUS for it in workers)

    with workspace(cluster[HOME]) as work:
        work.run("head -c 1M /usr/bin/bash >input")
        # The open pipe keeps the workers alive until they have been seen.
        command = f"{{ cat input; {GATE}; }} | {' '.join(WHOLE_SERVER)} {XZ} >out.xz 2>log"
        with work.start(f"set -o pipefail; {command}") as job:
            pid = work.find("xz")
            # xz starts at home, and is a guest by the time it has compressed a block.
            work.until("out.xz", r"[\s\S]{1000}")
            work.until("log", f"Using up to {len(SERVER_CPUS)} threads")
            # It starts a further worker only if all others are busy, so their number varies.
            until(lambda: f"the affinities were {affinities(server, pid)}", lambda: may_use_all(pid))
            work.run("touch go")
            succeeds(job)
        work.run("xz -dc out.xz | cmp - input")


@scenario("resources/queue", unequal=True, debug=True)
def queue(cluster):
    """A job waits for processors that another job has reserved, and one that can never fit fails."""
    with started(cluster, *WHOLE_SERVER) as first, launched(cluster, *WHOLE_SERVER) as second:
        second.process.expect(r"(?i)wait.*\n", LONG)
        done = cluster[HOME].user.run(["mosrun", "--cpus", "64", "echo", "started"])
        expect(f"mosrun --cpus 64 fails with a message: {done}", (True, "", True),
               (done["status"] != 0, done["out"], bool(done["err"])), HOME)
        second.check("the program of the waiting job", "mosrun", second.process.proc("comm"))
        first.finish()
        second.await_start()
        second.expect_on(SERVER)
        second.finish()


def expect_four_cpus(job):
    """The job sees four processors, and its threads see no higher CPU number."""
    job.check("possible and online CPUs", "4 4", job.ask("cpus"))
    job.check("affinity", "0xf", job.ask("affinity"))
    highest = int(job.ask("highest-id"))
    job.check(f"the rseq ID {highest} is below 4", True, highest < 4)


def expect_binding(job):
    """The job can bind itself to its last processor, but not to one beyond."""
    job.run("bind 3")
    job.check("binding to CPU 4", "EINVAL", job.ask("bind 4"))
    job.check("affinity", "0x8", job.ask("affinity"))


@scenario("resources/affinity", unequal=True, slow=True, debug=True)
def affinity(cluster):
    """A job binds itself to a processor that its home lacks, and stays on the server."""
    with started(cluster, *WHOLE_SERVER) as job:
        job.run("spin 2")
        expect_four_cpus(job)
        expect_binding(job)
        job.expect_on(SERVER)
        job.finish()


@scenario("resources/expelled", unequal=True, slow=True, debug=True)
def expelled(cluster):
    """A job with four processors keeps working after it is expelled to a home with one."""
    with blocked(cluster, DESKTOP), started(cluster, *WHOLE_SERVER) as job:
        job.run("malloc 16", "threads 4", "spin 4")
        job.expect_on(SERVER)
        with clearing(cluster, SERVER, "expel"):
            job.await_on(HOME)
            job.run("meet", "fork")
            expect_four_cpus(job)
            expect_binding(job)
            job.finish()


@scenario("resources/outgrown", unequal=True, slow=True, debug=True)
def outgrown(cluster):
    """A job that was expelled to its small home and outgrows it waits until its server is back."""
    home = cluster[HOME]
    lines = len(cluster.log(HOME).splitlines())
    with (oom_kills(cluster), blocked(cluster, DESKTOP), started(cluster, *WHOLE_SERVER) as job,
          switched(home, balance="on")):
        with clearing(cluster, SERVER, "expel"):
            job.await_on(HOME)
            job.send(f"malloc {more_than(home)}")
            until(lambda: "home does not log the wait",
                  lambda: "waits for a node with the 1024 MiB" in "".join(cluster.log(HOME).splitlines()[lines:]),
                  TRANSFER)
        job.check("the allocation", "ok", job.reply())
        job.expect_on(SERVER)
        job.finish()


@scenario("resources/displaced", unequal=True, slow=True)
def displaced(cluster):
    """A job that outgrows the node to which it was moved waits there until its server is back."""
    home, desktop = cluster[HOME], cluster[DESKTOP]
    size = more_than(home)
    with (oom_kills(cluster), slice_limit(desktop, "memory.max", f"{size + 96}M"),
          started(cluster, *WHOLE_SERVER) as job, switched(home, balance="on")):
        with blocked(cluster, SERVER):
            job.process.move(DESKTOP)
            job.run(f"malloc {size}")
            guest = f"/proc/hpc/remote/{guest_pid(desktop, job.process.pid)}/"
            desktop.until(guest + "fits_home", "^0$", LONG)
            job.send("malloc 128")
            desktop.until(guest + "eviction", "^oom nowhere$", LONG)
            home.until(f"/proc/{job.process.pid}/why", f"waits_for_memory: {GIB}", LONG)

            def age_ms():
                return int(desktop.read(guest + "stats").split("age=")[1])
            end_ms = age_ms() + 2 * REFUSED_PUSH_MS
            until(lambda: "the guest does not age", lambda: age_ms() > end_ms)
        job.check("the allocation", "ok", job.reply())
        job.expect_on(SERVER)
        job.finish()


@scenario("resources/errors", unequal=True, slow=True, debug=True)
def errors(cluster):
    """Each refusal of a write to /proc/PID/resources has its own error, and changes nothing."""
    with started(cluster) as job, started(cluster) as rival:
        job.run(f"declare 2 {GIB}")
        for request in ("x", "1 x", "-1 0", "1025 0", f"1025 0 {SERVER}", f"1 0 {SERVER} 1"):
            job.check(f"the request '{request}'", "EINVAL", job.ask(f"declare {request}"))
        for request in (f"5 0 {SERVER}", f"1 {64 * GIB} {SERVER}", f"2 0 {HOME}"):
            job.check(f"the request '{request}'", "ENOSPC", job.ask(f"declare {request}"))
        rival.retry(f"declare 3 {2 * GIB} {SERVER}", "ok")
        rival.check("resources", f"3 {2 * GIB} {SERVER}", rival.process.proc("resources"))
        for request in (f"2 0 {SERVER}", f"1 {5 * GIB // 2} {SERVER}"):
            job.check(f"the request '{request}'", "EAGAIN", job.ask(f"declare {request}"))
        with blocked(cluster, DESKTOP):
            job.check("a request to a blocked node", "EACCES", job.ask(f"declare 1 0 {DESKTOP}"))
        with left(cluster, [DESKTOP]):
            job.retry(f"declare 1 0 {DESKTOP}", "EHOSTUNREACH")
        job.check("resources after the refusals", f"2 {GIB} 0", job.process.proc("resources"))
        job.run(f"declare 1 0 {SERVER}")


@scenario("resources/other-user", unequal=True, slow=True)
def other_user(cluster):
    """A user cannot declare resources for the process of another user."""
    home = cluster[HOME]
    with home.start(["sleep", "600"]) as process:
        before = process.proc("resources")
        write = ["sh", "-c", f"echo 2 0 >/proc/{process.pid}/resources"]
        expect("the user's write fails", True, home.user.run(write)["status"] != 0, HOME)
        expect("resources", before, process.proc("resources"), HOME)
        home.must(write)
        expect("resources after root's write", "2 0 0", process.proc("resources"), HOME)


@scenario("resources/last-process", unequal=True, slow=True, debug=True)
def last_process(cluster):
    """A reservation outlasts the first process of its job, and ends with the last one."""
    request = f"declare 4 0 {SERVER}"
    with workspace(cluster[HOME]) as work, started(cluster) as rival:
        work.run("mkfifo gate; mosrun --cpus 4 sh -c 'cat gate >/dev/null 2>&1 &'")
        work.find("cat")
        rival.check("a request while the orphan lives", "EAGAIN", rival.ask(request))
        work.run(": >gate")
        rival.retry(request, "ok")


def slice_cpus(name, value, cluster):
    """The slice of the server has two processors."""
    with slice_limit(cluster[SERVER], name, value), started(cluster) as job:
        job.retry(f"declare 3 0 {SERVER}", "ENOSPC")
        job.retry(f"declare 2 0 {SERVER}", "ok")


for name, value in (("cpu.max", "200000 100000"), ("cpuset.cpus", "2-3")):
    add(f"resources/slice/{name.replace('.', '-')}", f"{name} of the slice limits the processors of a reservation",
        partial(slice_cpus, name, value), unequal=True, slow=True)


@scenario("resources/wide", unequal=True, slow=True)
def wide(cluster):
    """mosrun --wide gives the processor count of the cluster to a pool that sizes itself as joblib does."""
    home = cluster[HOME]
    total = sum(cluster.each(lambda node: int(node.must(["nproc"]))).values())
    with switched(home, balance="on"):
        until(lambda: f"openmosix nproc did not print {total}",
              lambda: int(home.user.must(["openmosix", "nproc"])) == total)
        size = int(home.user.must(["mosrun", "--wide", "python3", "-c", POOL_SIZE], LONG))
        expect("the size of the pool", total, size, HOME)

# SPDX-License-Identifier: GPL-2.0-only
"""A guest that has declared no processors gets only as many as its home has."""

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.patience import until
from clustertest.scenario import scenario
from fixtures.balance import balanced, watch, why
from fixtures.room import DESKTOP, HOME, PROBE, SERVER, TRANSFER, Job, affinities, slice_limit, started

SLEEPERS = program_text("resources/sleepers.py")
THREADS_MAX = "/proc/sys/kernel/threads-max"


@scenario("guest-cpus/apart", unequal=True, debug=True)
def apart(cluster):
    """Two threaded guests of a home with one processor are bound to different processors of the server."""
    with started(cluster, on=SERVER) as first, started(cluster, on=SERVER) as second:
        def bindings():
            return [set().union(*affinities(cluster[SERVER], job.process.pid)) for job in (first, second)]

        def are_apart():
            one, other = bindings()
            return len(one) == len(other) == 1 and one != other

        for job in (first, second):
            job.run("spin 2")
        until(lambda: f"the guests were bound to {bindings()}", are_apart)
        # At least one of them is not on the server's CPU 0.
        for job in (first, second):
            job.check("the highest CPU number or concurrency ID", "0", job.ask("highest-id"))


@scenario("guest-cpus/concurrency-id", unequal=True, slow=True, debug=True)
def concurrency_id(cluster):
    """rseq's mm_cid stays below the number of processors that the program knows, on every node."""
    for cpus in (1, 2):
        with started(cluster) as job:
            if cpus > 1:
                job.run(f"declare {cpus} 0")
            job.run("spin 8")
            for node in (SERVER, DESKTOP, "home"):
                job.process.move(node)
                job.check(f"possible and online CPUs on {node}", f"{cpus} {cpus}", job.ask("cpus"))
                highest = int(job.ask("highest-id"))
                job.check(f"the rseq ID {highest} on {node} is below {cpus}", True, highest < cpus)


@scenario("guest-cpus/cpuset", unequal=True, slow=True)
def cpuset(cluster):
    """A guest stays inside the cpuset of the slice, with one thread and with several."""
    server = cluster[SERVER]
    with slice_limit(server, "cpuset.cpus", "3"), started(cluster, on=SERVER) as job:
        job.run("malloc 1")
        job.check("the affinity of one thread", [{3}], affinities(server, job.process.pid))
        job.run("threads 2", "meet")
        job.check("the affinities of three threads", [{3}] * 3, affinities(server, job.process.pid))
        job.finish()


@scenario("guest-cpus/no-gain", unequal=True, alone=True, slow=True)
def no_gain(cluster):
    """A job with four threads stays on its idle home, because it would get only one processor of the server."""
    with started(cluster) as job, balanced(cluster):
        process = job.process
        job.run("spin 4")
        until(lambda: process.proc("why"), lambda: why(process)[0]["why"] in ("best", "little"))
        watch(cluster[HOME])
        reasons = [decision[3] for decision in why(process)[1]]
        expect("migrations, and decisions to migrate", ("0", 0), (process.proc("nmigs"), reasons.count("balance")),
               HOME, process.proc("why"))


@scenario("guest-cpus/many-threads", unequal=True, slow=True)
def many_threads(cluster):
    """A process with 500 threads migrates, and each thread continues on every node."""
    with started(cluster) as job:
        job.run("malloc 4", "threads 500", "meet")
        for node in (SERVER, DESKTOP, "home"):
            job.process.move(node, TRANSFER)
            job.run("meet", "meet", "verify")
            job.expect_on(HOME if node == "home" else node)
        job.finish()


@scenario("guest-cpus/idle-threads", slow=True, debug=True)
def idle_threads(cluster):
    """Home stops polling threads that sleep, and accounts their CPU time again once they run."""
    home = cluster[HOME]

    def switches(pid):
        counts = home.shell(f"grep -h ^voluntary_ctxt /proc/{pid}/task/*/status").split()[1::2]
        return [int(count) for count in counts]

    def woken(pid):
        before = switches(pid)
        watch(home)
        return sum(old != new for old, new in zip(before, switches(pid), strict=True))

    with home.user.start(["python3", "-c", SLEEPERS], tty=True) as process:
        process.expect("waiting")
        process.move(2)
        until(lambda: f"{woken(process.pid)} deputies keep waking", lambda: woken(process.pid) <= 1)
        process.type("\n")
        worker = int(process.expect(r"running \d+\s").split()[1])
        stat = f"/proc/{process.pid}/task/{worker}/stat"
        until(lambda: home.read(stat), lambda: int(home.read(stat).rpartition(")")[2].split()[11]) > 100)


@scenario("guest-cpus/most-threads", nodes=3, long=True, alone=True)
def most_threads(cluster):
    """A user's process with 4,096 threads leaves home, migrates to another node, and returns."""
    # Both limits depend on the memory of a node.
    before = cluster.each(lambda node: node.read(THREADS_MAX))
    cluster.each(lambda node: node.write(THREADS_MAX, "20000"))
    launcher = ["prlimit", "--nproc=10000", "setpriv", "--reuid=1000", "--regid=1000", "--clear-groups"]
    try:
        with cluster[HOME].start([*launcher, PROBE], tty=True) as process:
            job = Job(process)
            job.await_start()
            job.run("threads 4095")
            for node in (2, 3, "home"):
                process.move(node, 3 * TRANSFER)
            job.run("meet")
            job.finish()
    finally:
        cluster.each(lambda node: node.write(THREADS_MAX, before[node.number]))

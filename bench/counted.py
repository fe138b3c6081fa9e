# SPDX-License-Identifier: GPL-2.0-only
"""Figures from counts of instructions and round trips, which the host's speed hardly affects."""

import functools
import time
from collections.abc import Callable
from typing import Any

import everyday
import make_j
import short_jobs
from alternate import RUNS, alternate
from clustertest import patience
from clustertest.cluster import Cluster
from clustertest.failed import expect
from everyday import BATCHES, as_user
from policy import policy, quiet
from testbed import MEASURE, ON, PORT, Testbed
from work import Counter, Run

from lab import counting

MEASURE_BATCHES = 5  # as in measure.c
# The targets that serve as references, in round trips.
SPAWN_TARGET, COLD_CC1_TARGET, IDLE_CC1_TARGET = 7, 450, 250
# Longer than a node keeps attributes, and home its pins.
IDLE_SECONDS = 600

# Compilers that start cc1, cc1 and as, or the driver with all its children on node 2.
REMOTE = {"cc1": "gcc -B/tmp/counted/cc1/", "as": "gcc -B/tmp/counted/cc1/ -B/tmp/counted/as/", "gcc": ON + " 2 gcc"}
# The wrappers are static, so that they add little to the work that is counted at home.
WRAPPER = r"""
#include <fcntl.h>
#include <unistd.h>
int main(int argc, char **argv)
{
    argv[0] = PROGRAM;
    return write(open("/proc/self/goto", O_WRONLY | O_CLOEXEC), "exec 2", 6) != 6 || execv(PROGRAM, argv);
}
"""
INSTALL = r"""
cat >/tmp/wrapper.c
for name in cc1 as; do
    mkdir -p /tmp/counted/$name
    gcc -static -DPROGRAM="\"$(command -v $(gcc -print-prog-name=$name))\"" -o /tmp/counted/$name/$name /tmp/wrapper.c
done
"""
SPINNER = "/tmp/counted/spinner"
COMPILE = ("cd /tmp/project; %s -O1 -g -D_LINUX -DACPI_DUMP_APP -DDEBUG -Iinclude -Idrivers/acpi/acpica "
           "-c drivers/acpi/acpica/utprint.c -o /tmp/utprint.o")

EQUAL_JOBS = 16
# A rate that a busy host can provide, and a job of about seven seconds at that rate.
EQUAL_MIPS, EQUAL_TURNS = 40, 30_000_000

XZ = "xz -1 -T4 <long | cksum"
XZ_RUNS = 3

SIZES = (2, 8, 16)
SCALE_JOBS = 30
SCALE_JOB = "awk 'BEGIN { for (i = 0; i < 50000; i++) s += i % 7; print s }'"


def in_millions(runs: list[Run]) -> list[float]:
    """Returns the instructions of the home node in each run."""
    return [run.home.instructions / 1e6 for run in runs]


class Figures:
    """Measures on two nodes that count."""

    def __init__(self, bench: Any, bed: Testbed) -> None:
        self.bench, self.bed, self.cluster = bench, bed, bed.cluster
        self.counter = Counter(bench, bed.cluster)
        self.samples = bench.samples(1)

    def fixed(self, title: str, argv: list[str]) -> Run:
        """Counts a command that places its processes itself."""
        self.bed.has_run = True
        return self.counter.run(title, argv, settled=False)

    def operation(self, title: str, argv: list[str], turns: int) -> dict[str, float]:
        """Returns the cost of one turn of measure.c. A run of one turn supplies the cost of the start."""
        turns //= self.bench.scale
        self.cluster[1].must([*argv, "1"], 600)
        start, whole = self.fixed(title + ", start", [*argv, "1"]), self.fixed(title, [*argv, str(1 + turns)])
        home, guest = (whole.nodes[number].less(start.nodes[number]) for number in (1, 2))
        costs = {"home": home.instructions, "guest": guest.instructions, "round_trips": home.round_trips}
        return {key: cost / (turns * MEASURE_BATCHES) for key, cost in costs.items()}

    def call(self) -> None:
        """Counts a forwarded call, beside a round trip over TCP."""
        with self.bench.using(self.cluster):
            calls, pings = alternate([
                lambda: self.operation("calls", [ON, "2", MEASURE, "call", "null"], 400),
                lambda: self.operation("TCP", [MEASURE, "ping", self.bench.peer, PORT, "64", "64"], 400),
            ], self.samples)
        for side in ("home", "guest"):
            self.bench.result("count_call_" + side, *([cost[side] / 1e3 for cost in costs] for costs in (calls, pings)),
                              "k instr.")

    def spawn(self) -> None:
        """Counts posix_spawn() of true by a guest, beside the same at home."""
        away, local = alternate([
            functools.partial(self.operation, "spawns on node " + node, [ON, node, MEASURE, "spawn"], 20) for node in "21"
        ], self.samples)
        self.bench.result("count_spawn_trips", [cost["round_trips"] for cost in away], SPAWN_TARGET, "round trips")
        for side in ("home", "guest"):
            self.bench.result("count_spawn_" + side, [cost[side] / 1e6 for cost in away],
                              [cost["home"] / 1e6 for cost in local], "M instr.")

    def start(self) -> None:
        """Counts the round trips until node 2 executes a program that makes no system call."""
        home = self.cluster[1]
        self.bed.has_run = True
        home.must(["gcc", "-static", "-nostdlib", "-xc", "-o", SPINNER, "-"], 300, stdin="void _start(void) { for (;;); }")

        def sample() -> float:
            # One message of gossip would be a large error here.
            with quiet(self.cluster), counting.counted(self.counter.lab) as interval:
                meter = interval.meters[2]
                # Nothing else on that node executes so many user instructions.
                running = meter.user() + 10_000_000
                process = home.start([ON, "2", SPINNER])
                patience.until(lambda: "the program has not started", lambda: meter.user() > running)
            with process:
                return float(interval.nodes[1].round_trips)

        sample()  # Node 2 fetches the program's page.
        self.bench.result("count_start_trips", [sample() for _ in range(self.bench.samples(9))], 1, "round trips")

    def cc1(self) -> None:
        """Counts one compilation: at home, with cc1 on a node that has just booted, and there again."""
        local, remote = (["sh", "-ec", COMPILE % compiler] for compiler in ("gcc", REMOTE["cc1"]))
        alone, cold, warm = [], [], []
        for _ in range(self.samples):
            self.bed.reboot()
            self.cluster[1].must(local, 600)
            alone.append(self.fixed("cc1 at home", local))
            cold.append(self.fixed("cc1 on a cold node", remote))
            warm.append(self.fixed("cc1 on a warm node", remote))
        self.bench.result("count_cc1_cold_trips", [run.home.round_trips for run in cold], COLD_CC1_TARGET, "round trips")
        self.bench.result("count_cc1_cold", in_millions(cold), in_millions(alone), "M instr.")
        self.bench.result("count_cc1_warm", in_millions(warm), in_millions(alone), "M instr.")

    def cc1_after_idling(self) -> None:
        """Counts a compilation on a node that has been idle since the previous one."""
        remote = ["sh", "-ec", COMPILE % REMOTE["cc1"]]
        self.cluster[1].must(remote, 600)
        time.sleep(IDLE_SECONDS)
        run = self.fixed("cc1 after idling", remote)
        self.bench.result("count_cc1_idle_trips", run.home.round_trips, IDLE_CC1_TARGET, "round trips")

    def balanced(self, name: str, command: Callable[[], list[str]], repeat: bool) -> list[list[list[Run]]]:
        """Counts a workload with and without the balancer. Returns the samples of both for each of RUNS."""
        def runs(choice: str) -> list[Run]:
            titles = (f"{name}, balancing {choice}, {run}" for run in ("first run", "repeated"))
            return self.bed.first_and_repeated(choice, lambda: self.counter.run(next(titles), command()), repeat)
        sides = alternate([lambda: runs("on"), lambda: runs("off")], self.samples)
        return [[[sample[index] for sample in side] for side in sides] for index in range(1 + repeat)]

    def busier(self, name: str, runs: list[Run], alone: list[Run]) -> None:
        """Reports the instructions of the busier node, beside those of one node alone."""
        self.bench.result(name, [run.busiest / 1e6 for run in runs], in_millions(alone), "M instr.")

    def make(self) -> None:
        """Counts make -j4 under the balancer."""
        found = self.balanced("make", lambda: make_j.clean_build(self.cluster), self.bench.wants("count_make"))
        for suffix, (two, one) in zip(RUNS, found, strict=False):
            self.busier("count_make" + suffix, two, one)

    def make_away(self) -> None:
        """Counts home's share of a build whose compilers all run on node 2."""
        compilers = {name: compiler for name, compiler in REMOTE.items() if self.bench.wants("count_away_" + name)}

        def build(compiler: str) -> Run:
            return self.fixed("make with " + compiler, make_j.clean_build(self.cluster, compiler))

        # Fill the caches of both nodes.
        self.cluster[1].must(make_j.clean_build(self.cluster, [*compilers.values()][-1]), 3600)
        *away, alone = alternate([functools.partial(build, compiler) for compiler in (*compilers.values(), "gcc")],
                                 self.samples)
        for name, runs in zip(compilers, away, strict=True):
            self.bench.result("count_away_" + name, in_millions(runs), in_millions(alone), "M instr.")

    def everyday(self) -> None:
        """Counts home's work for each everyday batch."""
        for name, script in BATCHES.items():
            figure = "count_everyday_" + name
            if self.bench.wants(*(figure + suffix for suffix in RUNS)):
                found = self.balanced(name, functools.partial(as_user, script), self.bench.wants(figure))
                for suffix, (two, one) in zip(RUNS, found, strict=False):
                    for run in two:
                        expect("output of the batch", one[0].output, run.output, 1, script)
                    self.bench.result(figure + suffix, in_millions(two), in_millions(one), "M instr.")

    def short(self) -> None:
        """Counts the batch of short jobs."""
        with counting.counted(self.counter.lab, self.bench.wish.mips):
            command = short_jobs.batch(self.bed)
        found = self.balanced("short jobs", lambda: command, self.bench.wants("count_short", "count_short_placed"))
        for suffix, (two, one) in zip(RUNS, found, strict=False):
            self.busier("count_short" + suffix, two, one)
            self.bench.result("count_short_placed" + suffix, [short_jobs.placed(run.output) for run in two],
                              short_jobs.JOBS, "jobs")

    def equal(self) -> None:
        """Times equal jobs on nodes of an equal, fixed speed, beside a round-robin placement."""
        job = f"{MEASURE} spin {EQUAL_TURNS // min(self.bench.scale, 3)} &\n"

        def seconds(title: str, choice: str, script: str) -> float:
            def run() -> float:
                return self.counter.run(title, as_user(script + "wait"), self.bench.wish.mips or EQUAL_MIPS).seconds
            return self.bed.first_and_repeated(choice, run, repeat=False)[0]

        self.bench.result("count_equal", *alternate([
            lambda: seconds("equal jobs, balanced", "on", job * EQUAL_JOBS),
            lambda: seconds("equal jobs, round-robin", "off", f"{ON} 1 {job}{ON} 2 {job}" * (EQUAL_JOBS // 2)),
        ], self.bench.samples()), "s")

    def xz(self) -> None:
        """Counts the migrations of the cluster's only busy process, which has nothing to gain from any."""
        self.bed.reboot()
        self.cluster[1].must(as_user("for _ in $(seq 16); do cat text; done >long"))
        with policy(self.cluster, "on"):
            runs = [self.counter.run("xz -T4", as_user(XZ)) for _ in range(self.bench.samples(XZ_RUNS))]
        self.bench.result("count_xz_migrations", sum(run.migrations for run in runs), len(runs), "migrations")


# The figures of each method of Figures.
METHODS: dict[Callable[[Figures], None], tuple[str, ...]] = {
    Figures.cc1: ("count_cc1_cold_trips", "count_cc1_cold", "count_cc1_warm"),
    Figures.cc1_after_idling: ("count_cc1_idle_trips",),
    Figures.call: ("count_call_home", "count_call_guest"),
    Figures.spawn: ("count_spawn_trips", "count_spawn_home", "count_spawn_guest"),
    Figures.start: ("count_start_trips",),
    Figures.make: tuple("count_make" + run for run in RUNS),
    Figures.make_away: tuple("count_away_" + name for name in REMOTE),
    Figures.everyday: tuple("count_everyday_" + name + run for name in BATCHES for run in RUNS),
    Figures.short: tuple(name + run for run in RUNS for name in ("count_short", "count_short_placed")),
    Figures.equal: ("count_equal",),
    Figures.xz: ("count_xz_migrations",),
}


def two_nodes(bench: Any) -> None:
    """Measures the figures of METHODS on a cluster of their own."""
    def prepare(cluster: Cluster) -> None:
        make_j.install(cluster, bench.source)
        everyday.install(cluster, bench.source)
        short_jobs.install(cluster)
        cluster[1].must(["sh", "-ec", INSTALL], 300, stdin=WRAPPER)

    with Testbed(bench, "bench-count", options=["--count"], prepare=prepare) as bed:
        figures = Figures(bench, bed)
        for method, names in METHODS.items():
            if bench.wants(*names):
                method(figures)


def per_job(bench: Any, size: int) -> None:
    """Counts home's work for a job on another node while the balancer runs, beside the job at home."""
    def batch(nodes: range, jobs: int) -> list[str]:
        # Each node runs its share of the jobs one after the other.
        lines = ("for _ in %s; do (echo 1 >/proc/self/lock; echo exec %d >/proc/self/goto; exec %s); done &\n" % (
            "x " * len(range(index, jobs, len(nodes))), node, SCALE_JOB) for index, node in enumerate(nodes))
        return ["sh", "-ec", "".join(lines) + "wait"]

    def sample(title: str, nodes: range) -> float:
        run = counter.run(title, batch(nodes, SCALE_JOBS))
        expect("finished jobs", SCALE_JOBS, len(run.output.split()), 1, title)
        return run.home.instructions / SCALE_JOBS / 1e6

    others = range(2, size + 1)
    with Testbed(bench, "bench-count", nodes=size, mem=256, options=["--count"]) as bed, policy(bed.cluster, "on"):
        # Fill the caches of all nodes.
        bed.cluster[1].must(batch(others, 2 * len(others)), 3600)
        counter = Counter(bench, bed.cluster)
        bench.result("count_job_%d" % size, *alternate([
            lambda: sample("jobs on other nodes", others), lambda: sample("jobs at home", range(1, 2)),
        ], bench.samples(1)), "M instr.")


GROUPS = (
    (tuple(name for names in METHODS.values() for name in names), two_nodes),
    *((("count_job_%d" % size,), functools.partial(per_job, size=size)) for size in SIZES),
)

# SPDX-License-Identifier: GPL-2.0-only
"""Makespans: the time for many jobs of one node under the balancer, beside a fixed round-robin placement."""

import random
import time
from functools import partial

from alternate import IDLE, timed
from policy import policy
from testbed import MEASURE, Testbed

MIXES = ("equal", "mixed", "arriving")
FIGURES = (*("makespan_" + name for name in MIXES), "idle_until_work")
THREADED = 2_000_000_000    # turns of each thread: about a minute while all nodes compute
# A small program: TCG translates its code once for each guest, because no two of them share pages.
JOB = "i=0; while [ $i -lt $1 ]; do i=$((i + 1)); done"
PLACE = "/tmp/job"
BURN = ["python3", "-c", "while True: pass"]
# Looks for guests without making the node look busy.
WATCH = ["python3", "-c", "import os, time\n"
         "print('none', flush=True)\n"
         "while not os.listdir('/proc/hpc/remote'): time.sleep(0.05)\n"
         "print('some', flush=True)"]
SAMPLES = 3     # jobs, one after the other, that tell how long one takes
TRIES = 5       # samples of an idle node


def mixes(unit):
    """Name to jobs as (arrival in seconds, size); size 1 takes UNIT seconds."""
    chance = random.Random(1)
    return {
        "equal": [(0, 1)] * 16,
        "mixed": [(0, size) for size in chance.choices((0.5, 1, 2, 4), k=10)],
        "arriving": [(number * unit / 2, 1) for number in range(12)],
    }


class Spread:
    """Measures on a cluster whose nodes are equal, and share a computer."""

    def __init__(self, bench, steps):
        self.bench, self.cluster, self.steps = bench, bench.cluster, steps
        self.home = self.cluster[1]
        for node in self.cluster.nodes.values():
            node.must(["tee", PLACE], stdin=JOB)

    def job(self, size):
        """The command line of a job."""
        return "sh %s %d" % (PLACE, size * self.steps)

    def script(self, jobs, turns):
        """What a shell does: starts each job at its time, and waits for all."""
        lines, now = [], 0
        for number, (arrival, size) in enumerate(jobs):
            if arrival > now:
                lines.append("sleep %.2f" % (arrival - now))
                now = arrival
            node = number % len(self.cluster.nodes) + 1
            where = "mosrun -%d " % node if turns and node > 1 else ""
            lines.append("%s%s &" % (where, self.job(size)))
        return "\n".join(lines + ["wait"])

    def makespan(self, jobs, turns):
        """Seconds until all jobs have ended, if they are placed in TURNS or by the balancer."""
        with policy(self.cluster, "off" if turns else "on"):
            return timed(self.cluster, ["sh", "-ec", self.script(jobs, turns)])[0]

    def makespans(self):
        """All mixes, by both ways to place them."""
        if not self.bench.wants(*("makespan_" + name for name in MIXES)):
            return
        unit = timed(self.cluster, ["sh", "-ec", "\n".join([self.job(1)] * SAMPLES)])[0] / SAMPLES
        for name, jobs in mixes(unit).items():
            self.bench.compare("makespan_" + name, *(partial(self.makespan, jobs, turns) for turns in (False, True)), "s")

    def idle(self):
        """Seconds until an idle node has one of two jobs, beside the balancer's period."""
        if not self.bench.wants("idle_until_work"):
            return
        times = []
        with policy(self.cluster, "on"):
            for _ in range(self.bench.samples(TRIES)):
                for number, node in self.cluster.nodes.items():
                    node.until("/proc/hpc/nodes/%d/load" % number, IDLE, 60)
                    self.home.until("/proc/hpc/nodes/%d/load" % number, IDLE, 60)
                with self.cluster[2].start(WATCH) as watch:
                    watch.expect("none")
                    begin = time.monotonic()
                    with self.home.start(BURN), self.home.start(BURN):
                        watch.expect("some", 300)
                        times.append(time.monotonic() - begin)
        self.bench.result("idle_until_work", times, 1.0, "s")


def spread_threads(bench):
    """Programs with two threads that one node starts, on as many nodes with two processors, beside one on each."""
    job = "%s spin %d 2" % (MEASURE, THREADED // bench.scale)
    with Testbed(bench, "bench-threads", nodes=4, mem=512, options=["--cpus", "2"]) as bed:
        def makespan(choice, lines):
            with policy(bed.cluster, choice):
                return timed(bed.cluster, ["sh", "-ec", " &\n".join([*lines, "wait"])])[0]
        bench.compare("spread_threads", lambda: makespan("on", [job] * bed.cluster.size),
                      lambda: makespan("off", ["mosrun -%d %s" % (number, job) for number in bed.cluster.nodes]), "s")

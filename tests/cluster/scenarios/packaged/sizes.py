# SPDX-License-Identifier: GPL-2.0-only
"""Runtimes size their pools by the processors that a job has declared, although its home has one."""

import re
from functools import partial

from clustertest.failed import expect
from clustertest.patience import until
from clustertest.scenario import add
from fixtures.members import switched
from fixtures.programs import packaged
from fixtures.room import HOME, SERVER_CPUS, TRANSFER

OPENMP = "import ctypes; print('threads', ctypes.CDLL('libgomp.so.1').omp_get_max_threads())"
JOBLIB = """
import joblib
with joblib.Parallel(n_jobs=-1) as parallel:
    assert parallel(joblib.delayed(pow)(n, 2) for n in range(8)) == [n * n for n in range(8)]
print("workers", joblib.effective_n_jobs(-1))
"""
# Each runtime's command, and the pattern of the number in its output.
RUNTIMES = {
    "go": (["env", "GODEBUG=schedtrace=1", "fzf", "--version"], r"gomaxprocs=(\d+)"),
    "java": (["java", "-Xlog:gc+init", "-version"], r"CPUs: \d+ total, (\d+) available"),
    "openmp": (["python3", "-c", OPENMP], r"threads (\d+)"),
    "joblib": (["python3", "-c", JOBLIB], r"workers (\d+)"),
}


def size(cluster, runtime, *options):
    """Return the number of processors that a runtime finds under mosrun."""
    command, pattern = RUNTIMES[runtime]
    done = cluster[HOME].user.run(["mosrun", *options, *command], 2 * TRANSFER, cwd="/tmp")
    found = re.search(pattern, done["out"] + done["err"])
    expect(f"exit status, and a number in {done}", (0, True), (done["status"], bool(found)), HOME)
    return int(found[1])


def declared(runtime, cluster):
    cpus = len(SERVER_CPUS)
    expect("processors", cpus, size(cluster, runtime, "--cpus", str(cpus), "--mem", "1G"), HOME)


def wide(cluster):
    home = cluster[HOME]
    total = sum(cluster.each(lambda node: int(node.must(["nproc"]))).values())
    with switched(home, balance="on"):
        until(lambda: f"openmosix nproc did not print {total}",
              lambda: int(home.user.must(["openmosix", "nproc"])) == total)
        expect("workers", total, size(cluster, "joblib", "--wide"), HOME)


for name in RUNTIMES:
    add(f"packaged/sizes/{name}", f"{name} uses the processors that mosrun --cpus has declared",
        partial(packaged, partial(declared, name)), unequal=True, long=True)
add("packaged/sizes/wide", "joblib uses the processors of the cluster under mosrun --wide",
    partial(packaged, wide), unequal=True, long=True)

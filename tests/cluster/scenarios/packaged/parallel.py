# SPDX-License-Identifier: GPL-2.0-only
"""The jobs of GNU parallel spread over the cluster."""

from functools import partial

from clustertest.failed import Failed, expect
from clustertest.scenario import add
from fixtures.balance import balanced
from fixtures.programs import packaged
from fixtures.workspace import workspace

JOBS, STEPS = 8, 3_000_000
# Prints the job's number, its sum, and the node on which it ends.
JOB = f"""BEGIN {{
    for (i = 0; i < {STEPS}; i++) sum += i % n
    getline node < "/proc/self/where"
    print n, sum, node
}}"""


def spreads(cluster):
    with workspace(cluster[1]) as work, balanced(cluster):
        work.write("job.awk", JOB)
        output = work.output(f"seq {JOBS} | parallel --keep-order --jobs 6 awk -v n={{}} -f job.awk", 900)
    rows = [tuple(map(int, line.split())) for line in output.splitlines()]
    wanted = [(n, sum(i % n for i in range(STEPS))) for n in range(1, JOBS + 1)]
    expect("numbers and sums", wanted, [row[:2] for row in rows], 1)
    if len({row[2] for row in rows}) < 2:
        raise Failed(f"all jobs have ended on one node:\n{output}", 1)


add("packaged/parallel", "The balancer spreads the jobs of GNU parallel, whose output is complete and in order",
    partial(packaged, spreads), alone=True, long=True)

# SPDX-License-Identifier: GPL-2.0-only
"""Packaged programs that need several times the memory of their home."""

import signal
from functools import partial

from clustertest.failed import expect
from clustertest.kit import python_command
from clustertest.scenario import add
from fixtures.programs import packaged
from fixtures.room import HOME, SERVER, oom_kills
from fixtures.workspace import succeeds, workspace

ELEMENTS = 1 << 28  # of eight bytes each
STEP = 1200  # seconds to fill, save or restart the job


def numpy(cluster):
    """Save, kill and restart a job that verifies its array in a child before and after."""
    command = python_command("packaged/large/forked_sum.py", ELEMENTS)
    line = f"sum {ELEMENTS * (ELEMENTS - 1) // 2} on node {SERVER}\n"
    with oom_kills(cluster), workspace(cluster[HOME]) as work:
        with work.start(f"exec mosrun --mem 3G {command} >out") as job:
            output = work.until("out", "^waiting$", STEP)
            expect("output before the save", line + "waiting\n", output, HOME)
            work.run(f"migrate {job.pid} chkexit -C job.ckpt", seconds=STEP)
            expect("exit status of the saved job", -signal.SIGKILL, job.finish()["status"], HOME)
        with work.start("touch go; exec mosrestore job.ckpt") as restart:
            succeeds(restart, STEP)
        expect("output", line + "waiting\n" + line, work.output("cat out"), HOME)


add("packaged/large/numpy", "A NumPy job of 2 GiB forks, is saved and restarts, from a home with 512 MiB",
    partial(packaged, numpy), unequal=True, long=True)

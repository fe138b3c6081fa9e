# SPDX-License-Identifier: GPL-2.0-only
"""mosrun -A: the loss of a node costs a job only the work since its last checkpoint."""

import functools

from . import patience
from .failed import expect
from .faults import restore, shortened
from .scenario import add, single
from .workspace import workspace

# Appends numbers to a file, and logs each start of the program in another one. It goes on for as
# long as the test needs, and its output does not depend on how long that is.
COUNTER = """
import os, sys, time
open("starts", "a").write("start\\n")
number = 0
while not os.path.exists("go"):
    number += 1
    os.write(1, b"%d\\n" % number)
    time.sleep(0.02)
sys.exit(7)
"""


def await_checkpoint(work, node):
    """Wait for a checkpoint in which the job runs on NODE."""
    def nodes():
        return [process["node"] for process in work.describe()["processes"]]
    patience.until(lambda: f"the saved processes were on {nodes()}", lambda: nodes() == [node], 180)


def lost(how, cluster):
    """Lose the node of a supervised job."""
    with workspace(cluster[1]) as work:
        work.write("counter.py", COUNTER)
        with work.start("exec mosrun -A 0.05 -C job.ckpt python3 counter.py >out 2>err") as job:
            work.until("out", "^5$")
            work.run(f"migrate {work.find('python3')} 2")
            await_checkpoint(work, 2)
            getattr(cluster, how)(2)
            try:
                # The restart rolls the job's stderr back, and keeps its newer contents here.
                work.until("job.ckpt.err.1", "the job restarts from job.ckpt")
                await_checkpoint(work, 0)
            finally:
                restore(cluster, how)
            # A guest that was only cut off would write now.
            cluster[2].until("/proc/hpc/remote", r"^\s*$", 120)
            work.run("touch go")
            expect("exit status", 7, job.finish()["status"])
        work.run("seq $(wc -l <out) | cmp - out")
        expect("starts of the program", "start\n", work.output("cat starts"))


def never(cluster):
    """With --lost never the job dies with its node, and the user can restart it."""
    with workspace(cluster[1]) as work:
        work.write("counter.py", COUNTER)
        with work.start("exec mosrun -A 0.05 -C job.ckpt --lost never -2 python3 counter.py >out 2>err") as job:
            work.until("out", "^5$")
            await_checkpoint(work, 2)
            cluster.cut(2)
            try:
                expect("exit status", -9, job.finish()["status"])
            finally:
                restore(cluster, "cut")
        work.run("touch go; mosrun -A 10 -C job.ckpt mosrestore job.ckpt", 7)
        work.run("seq $(wc -l <out) | cmp - out")


def transparent(cluster):
    """The supervisor passes on signals and the exit status, and keeps an earlier checkpoint."""
    with workspace(cluster[1]) as work:
        report = "grep -E '^Sig(Blk|Ign)' /proc/self/status"
        expect("signal state", work.output(report), work.output(f"mosrun -A 10 -C job.ckpt {report}"))
        work.run("mosrun -A 10 -C other.ckpt no-such-program", 127)
        work.run("env --ignore-signal=CHLD mosrun -A 10 -C other.ckpt false", 1)
        work.run("env --ignore-signal=CHLD mosrestore other.ckpt", 1)
        with work.start("exec mosrun -A 10 -C job.ckpt sh -c 'echo ready; exec sleep 1000'") as job:
            job.expect("ready", 120)
            work.run(f"kill {job.pid}")
            expect("exit status", -15, job.finish()["status"])
        expect("checkpoints", "job.ckpt\njob.ckpt.old1\nother.ckpt\n", work.output("ls"))


def forwarded(cluster):
    """The supervisor forwards SIGSTKFLT, with which the kernel reports a lost guest, if a process has sent it."""
    script = "trap \"exit 7\" STKFLT; echo ready; while :; do sleep 0.2; done"
    with workspace(cluster[1]) as work, work.start(f"exec mosrun -A 10 -C job.ckpt bash -c '{script}'") as job:
        job.expect("ready", 120)
        work.run(f"kill -STKFLT {job.pid}")
        expect("exit status", 7, job.finish()["status"])


def register():
    """Register the scenarios."""
    for how, about in (("kill", "loses power"), ("cut", "is cut off")):
        add(f"checkpoint/lost-{how}", f"A supervised job restarts when its node {about}",
            functools.partial(shortened, functools.partial(lost, how)), idle=True, slow=how == "kill",
            debug=how == "cut")
    add("checkpoint/lost-never", "A job with --lost never dies with its node, and can be restarted",
        functools.partial(shortened, never), idle=True, slow=True)
    single("checkpoint/supervisor", transparent)
    single("checkpoint/supervisor-forwards", forwarded, slow=True)

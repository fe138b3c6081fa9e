# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints of an MPI job."""

from clustertest import patience
from clustertest.failed import Skip, expect
from clustertest.kit import program_text
from clustertest.scenario import scenario
from fixtures.workspace import is_running, succeeds, workspace

RANK = program_text("packaged/mpi_checkpoint/rank.py")


@scenario("packaged/mpi-checkpoint", long=True)
def mpi(cluster):
    """Open MPI's mpirun and its ranks, which use TCP, restart after chkexit and after a later save."""
    if cluster[1].run(["python3", "-c", "import mpi4py"])["status"]:
        raise Skip("the disk has no Open MPI: make test-programs")
    with workspace(cluster[1]) as work:
        work.write("rank.py", RANK)
        with work.start("exec mpirun --oversubscribe -np 2 --mca btl tcp,self python3 rank.py </dev/null >out") as job:
            work.until("out", "1", 600)
            work.run(f"migrate {work.find('python3')} 2")
            work.save(job.pid)
        with work.start("touch go0; exec mosrestore job.ckpt 2>err") as job:
            patience.until(lambda: "the job does not run", lambda: is_running(work), 400)
            work.until("out", "3")
            work.save(job.pid, "checkpoint")
            work.run("touch go1 go2")
            succeeds(job)
        expect("output", "1 True\n3 True\n5 True\n", work.output("mosrestore job.ckpt; cat out", 600))

# SPDX-License-Identifier: GPL-2.0-only
"""Processes whose main thread has exited."""

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.scenario import scenario
from fixtures.mappings import PROMPTLY

AGED = program_text("leader/aged.py")
WAITING = program_text("leader/waiting.py")


@scenario("leader/handover", cpus=2, slow=True)
def handover(cluster):
    """A process keeps a leader thread if the leader and its successor exit at the same time."""
    cluster[1].must([probe("leader"), "handover", "10000"], seconds=180)


@scenario("leader/attach", cpus=2, slow=True)
def attach(cluster):
    """A process gets a leader thread if its main thread exits while openMosix attaches its state."""
    cluster[1].must([probe("leader"), "attach", "500"], seconds=180)


@scenario("leader/age", cpus=2, slow=True)
def age(cluster):
    """The balancer sees the age of the process, not that of its remaining thread."""
    age_ms = int(cluster[1].must(["python3", "-c", AGED]))
    expect(f"whether {age_ms} ms include the life of the main thread", True, age_ms >= 1000, 1)


@scenario("leader/identity", cpus=2, slow=True)
def identity(cluster):
    """The guest's node shows the PID of the process, not the ID of its remaining thread."""
    with cluster[1].start(["python3", "-c", WAITING]) as process:
        process.expect("ready")
        # Process.move() takes the state Z of the main thread for the end of the process.
        cluster[1].write(f"/proc/{process.pid}/goto", "2")
        cluster[1].until(f"/proc/{process.pid}/where", "^2$", PROMPTLY)
        shown = [cluster[2].read(f"/proc/hpc/remote/{pid}/identity").split()[0] for pid in cluster[2].guests()]
        expect("PIDs at home", [str(process.pid)], shown, 2, process.command)

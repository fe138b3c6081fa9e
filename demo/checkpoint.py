# SPDX-License-Identifier: GPL-2.0-only
"""A job is saved while it runs on another node, and continues from the file."""

from typing import Any

from files import USER

DIRECTORY = "/home/user"
INPUT = "/usr/lib/x86_64-linux-gnu/libcrypto.so.3"
JOB = "xz -T1 -3 -c %s >saved.xz" % INPUT
# The runner's pipes lead outside the job, so a checkpoint would refuse them.
START = 'eval "exec $PROBE_ASK<&- $PROBE_ANSWER>&-"; exec '


class Checkpoint:
    """An ordinary user saves, ends and restarts xz."""

    def __init__(self, cluster: Any, screen: Any) -> None:
        self.home, self.screen = cluster[1], screen

    def type(self, command: str) -> str:
        """Run a command as the user, and return its output."""
        output: str = self.home.must([*USER, "sh", "-c", command], 600, cwd=DIRECTORY)
        self.screen.command(1, command, output)
        return output

    def run(self) -> bool:
        """Return whether the restarted job has completed its output."""
        self.screen.step("Save a job that runs on node 2 to a file, end it, and restart it")
        self.screen.command(1, JOB + " &")
        with self.home.start([*USER, "bash", "-c", START + JOB], cwd=DIRECTORY) as job:
            self.home.until("/proc/%d/comm" % job.pid, "^xz$")
            self.type("migrate %d 2 && migrate %d chkexit -C xz.ckpt" % (job.pid, job.pid))
        self.type("mosrestore -I xz.ckpt | grep -v ^program")
        self.type("./xz.ckpt")
        return self.type("xz -dc saved.xz | cmp - %s && echo identical" % INPUT) == "identical\n"

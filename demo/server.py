# SPDX-License-Identifier: GPL-2.0-only
"""A job from a home node with one processor uses all processors of a larger node."""

from typing import Any

CPUS = 4
DIRECTORY = "/home/user"
INPUT = "/usr/lib/x86_64-linux-gnu/libcrypto.so.3"
MOSRUN = f"mosrun --cpus {CPUS}"
# The default block size would leave one block, and so one busy thread.
XZ = f"xz -T0 -1 --block-size=256K -vv <{INPUT} 2>&1 >wide.xz | grep threads"
SHELL = "exec 2>&1; set -o pipefail; TIMEFORMAT='%R s, %P %% of one processor'; "


class Server:
    """Restarts node 2 with more processors, on which an ordinary user runs xz."""

    def __init__(self, cluster: Any, screen: Any) -> None:
        self.cluster, self.screen = cluster, screen

    def type(self, command: str) -> str:
        """Run a command as the user of node 1, and return its output."""
        output: str = self.cluster[1].user.must(["bash", "-c", SHELL + command], 600, cwd=DIRECTORY)
        self.screen.command(1, command, output)
        return output

    def run(self) -> bool:
        """Return whether xz has used a thread for each processor, and its output is right."""
        self.screen.step(f"Give node 2 {CPUS} processors, and use all of them from node 1, which has one")
        self.cluster.kill(2)
        self.cluster.start(2, "--cpus", CPUS)
        self.cluster[1].until("/proc/hpc/nodes/2/CPUs", f"^{CPUS}$", 120)
        counts = self.type(f"nproc; {MOSRUN} nproc").split()
        report = self.type(f"time {MOSRUN} {XZ}")
        comparison = self.type(f"xz -dc wide.xz | cmp - {INPUT} && echo identical")
        return counts == ["1", str(CPUS)] and f"{CPUS} threads" in report and comparison == "identical\n"

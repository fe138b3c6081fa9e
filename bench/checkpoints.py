# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: saving and restarting a job of 1 GiB, beside dd, the link and CRIU."""

import subprocess
import tempfile
import time
from typing import Any

from alternate import alternate
from clustertest.cluster import Cluster
from clustertest.place import TOP
from fixtures.criu import criu_command
from testbed import Testbed

FIGURES = ("checkpoint_save", "checkpoint_save_away", "checkpoint_save_criu", "checkpoint_restart_criu",
           "checkpoint_memory")
MIB = 1024
MEMORY_LIMIT_MIB = 64
DIRECTORY = "/var/tmp/bench"
# CRIU needs a session without outside descriptors.
JOB = """
import os, signal, sys
signal.signal(signal.SIGUSR1, lambda *_: sys.exit())
data = os.urandom(1 << 20) * int(sys.argv[1])
os.closerange(3, 1024)
open("pid", "w").write("%d\\n" % os.getpid())
while True:
    open("running", "w").close()
"""
RESTART = "{ setsid mosrestore file || echo failed >running; } </dev/null >/dev/null 2>&1 &"
# Both sides wait until the job opens the FIFO. Polling would slow the restart.
AWAIT_JOB = "! read -r _ <running"
DROP_CACHES = "sync; echo 1 >/proc/sys/vm/drop_caches"


class Job:
    """A process with much memory on node 1."""

    def __init__(self, cluster: Cluster, mib: int) -> None:
        self.home, self.mib, self.pid = cluster[1], mib, 0
        self.criu = criu_command(self.home)
        self.home.must(["install", "-D", "/dev/stdin", DIRECTORY + "/job.py"], stdin=JOB)

    def timed(self, script: str, before: str = "true") -> float:
        """Return the seconds that a script takes."""
        self.home.shell(f"cd {DIRECTORY}; {before}; sync", 900)
        begin = time.monotonic()
        self.home.shell(f"cd {DIRECTORY}; {script}", 1800)
        return time.monotonic() - begin

    def start(self) -> None:
        """Start the process."""
        self.timed(f"setsid -f python3 job.py {self.mib} </dev/null >/dev/null 2>&1", "rm -f pid running; mkfifo running")
        self.pid = int(self.home.until(DIRECTORY + "/pid", r"\d\n", 600))

    def end(self) -> None:
        """End the process, restarted or not, and wait until its id is free."""
        self.timed("pkill -USR1 -f '^python3 job.py'; while pgrep -x 'mosrestore.*' || "
                   f"[ -e /proc/{self.pid} ]; do sleep 0.1; done")

    def save(self) -> float:
        """Save it with openMosix."""
        return self.timed(f"/usr/bin/time -f %M -o kib migrate {self.pid} checkpoint -C file", "rm -f file")

    def copy(self) -> float:
        """Write as many bytes with dd."""
        return self.timed(f"dd if=/dev/zero of=copy bs=1M count={self.mib} conv=fsync", "rm -f copy")

    def dump(self) -> float:
        """Save it with CRIU, which does not sync its files itself."""
        return self.timed(f"{self.criu} dump -R -t {self.pid} -D criu; sync criu/*", "rm -rf criu; mkdir criu")

    def restart(self, script: str) -> float:
        """Restart it from a file that is not cached, and end it again."""
        seconds = self.timed(f"{script}\n{AWAIT_JOB}", DROP_CACHES)
        self.end()
        return seconds


def measure(bench: Any, cluster: Cluster) -> None:
    """Measure all figures."""
    job = Job(cluster, MIB // bench.scale)
    job.start()
    save, disk, criu = alternate([job.save, job.copy, job.dump], bench.samples())
    bench.result("checkpoint_save", save, disk, "s")
    bench.result("checkpoint_save_criu", save, criu, "s")
    bench.result("checkpoint_memory", int(job.home.read(DIRECTORY + "/kib")) / 1024, MEMORY_LIMIT_MIB, "MiB")
    job.end()
    bench.compare("checkpoint_restart_criu", lambda: job.restart(RESTART),
                  lambda: job.restart(f"{job.criu} restore -d -D criu"), "s")
    if bench.wants("checkpoint_save_away"):
        job.start()
        job.timed(f"migrate {job.pid} 2")
        bench.compare("checkpoint_save_away", job.save,
                      lambda: max(4 * bench.stream(job.mib // 4, "aes"), job.copy()), "s")


def install_tools(cluster: Cluster) -> None:
    """Replace the lab's unoptimized programs on node 1 with those of the packages."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        subprocess.run([f"{TOP}/scripts/rust", f"{TOP}/tools/install", directory], check=True)
        for name in ("migrate", "mosrestore"):
            cluster.omlab("push", 1, f"{directory}/bin/{name}", f"/usr/local/sbin/{name}")


def checkpoints(bench: Any) -> None:
    """Run the benchmarks on a cluster of their own."""
    with Testbed(bench, "bench-checkpoints", mem=3072, prepare=install_tools, OMLAB_PACKAGES="criu") as bed, \
            bench.using(bed.cluster):
        measure(bench, bed.cluster)

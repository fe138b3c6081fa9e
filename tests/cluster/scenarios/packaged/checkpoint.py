# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints of packaged programs: Java, and CRIU beside openMosix."""

import functools

from clustertest.failed import Skip, expect
from clustertest.kit import program_text
from clustertest.scenario import add, scenario
from fixtures.checkpoints import reboot
from fixtures.criu import criu_command
from fixtures.programs import packaged
from fixtures.workspace import DIRECTORY, workspace

add("packaged/java-checkpoint", "Java restarts after a reboot",
    functools.partial(packaged, functools.partial(reboot, ("java",))), nodes=3, cpus=2, long=True)


@scenario("packaged/criu", nodes=3, cpus=2, long=True)
def criu(cluster):
    """Debian's CRIU dumps and restores a migrated process, which then migrates again."""
    home = cluster[1]
    if home.run(["sh", "-c", "command -v criu"])["status"]:
        raise Skip("the disk has no CRIU: make test-programs")
    command = criu_command(home)
    with workspace(home) as work:
        script = program_text("packaged/checkpoint/criu.py")
        with work.start(f"exec python3 -c '{script}' >out 2>&1") as job:
            work.until("out", "before")
            job.move(2)
            home.shell(f"{command} dump -t {job.pid} -D {DIRECTORY}", 180)
        home.shell(f"{command} restore -d -D {DIRECTORY}", 180)
        work.run(f"migrate {job.pid} 2")
        expect("node", "2\n", home.read(f"/proc/{job.pid}/where"))

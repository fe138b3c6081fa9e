# SPDX-License-Identifier: GPL-2.0-only
"""The third act: an ordinary parallel build spreads over both nodes."""

import os
import subprocess
import tempfile
import time
from typing import Any

from clustertest.cluster import Cluster

TOP = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
POLICY = "/proc/hpc/admin/balance"
# acpidump, from the kernel's own tools.
SOURCE = ("tools/power/acpi", "tools/scripts", "drivers/acpi/acpica", "include/acpi")
PROJECT = "/tmp/project/tools/power/acpi/tools/acpidump"
PROGRAM = "/tmp/project/tools/power/acpi/acpidump"
MIGRATIONS = "dmesg | grep -c '(cc1) moved from home' || true"


class Build:
    """Builds a C program twice: on its home node alone, and with balancing."""

    def __init__(self, cluster: Cluster, screen: Any) -> None:
        self.cluster, self.screen = cluster, screen

    def build(self, policy: str) -> tuple[float, str]:
        """Builds the project under a policy. Returns the seconds, and the checksum of the program."""
        home = self.cluster[1].user
        home.shell("make -C %s clean" % PROJECT, 300)
        for node in self.cluster.nodes.values():
            node.write(POLICY, policy)
        begin = time.monotonic()
        # The program contains __TIME__, which would differ between the builds.
        home.shell("SOURCE_DATE_EPOCH=0 make -C %s -j4" % PROJECT, 1800)
        return time.monotonic() - begin, home.shell("sha256sum < " + PROGRAM).split()[0]

    def run(self) -> bool:
        """Returns whether both builds have produced the same program."""
        cluster, home, screen = self.cluster, self.cluster[1], self.screen
        source = subprocess.run([os.path.join(TOP, "scripts", "unpack")], stdout=subprocess.PIPE, text=True, check=True)
        with tempfile.NamedTemporaryFile() as archive:
            subprocess.run(["tar", "-cf", archive.name, "-C", source.stdout.strip(), *SOURCE], check=True)
            cluster.omlab("push", 1, archive.name, "/tmp/project.tar")
        home.must(["chown", "user", "/tmp/project.tar"])
        home.user.shell("mkdir /tmp/project; tar -xf /tmp/project.tar -C /tmp/project")

        screen.step("Build a C program on node 1 only")
        screen.command(1, "make -j4")
        single, expected = self.build("off")
        screen.step("Build it again with load balancing: each compiler is placed when it starts")
        screen.command(1, "make -j4")
        together, checksum = self.build("on")
        screen.say("  compilers that ran on node 2: %s" % home.shell(MIGRATIONS).strip())
        screen.say("  two nodes: %.1f s, one node: %.1f s, speedup: %.1fx" % (together, single, single / together))
        screen.say("  sha256 %s… and %s…" % (checksum[:24], expected[:24]))
        return checksum == expected

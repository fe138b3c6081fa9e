# SPDX-License-Identifier: GPL-2.0-only
"""The setting guests = idle. The lab has no logind, which counts as continuous use."""

from clustertest.failed import expect
from clustertest.scenario import scenario
from fixtures.members import ADMIN


@scenario("owner/idle", idle=True, slow=True)
def idle(cluster):
    """A node that is in use refuses guests, expels them after a minute, and reopens afterwards"""
    home, node = cluster[1], cluster[2]
    with home.user.start(["sleep", "600"]) as job, node.start(["openmosix", "maintain"]):
        job.move(2)
        try:
            node.must(["mosctl", "set", "guests", "idle"])
            node.until(ADMIN + "block", r"^1$", 30)
            expect("guests", "1", node.read(ADMIN + "expel").strip(), 2)
            said = node.user.must(["openmosix", "status"])
            expect(said, True, "this node refuses guests" in said, 2)
            home.until(f"/proc/{job.pid}/where", r"^0$", 120)
        finally:
            node.must(["mosctl", "set", "guests", "always"])
            node.until(ADMIN + "block", r"^0$", 30)

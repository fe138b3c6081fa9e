# SPDX-License-Identifier: GPL-2.0-only
"""Transparent huge pages: a guest gets them where its home node would give them.

The probe tests/probes/huge.c keeps and verifies the memory. The scenarios read its smaps on the
node that has the pages.
"""

import contextlib
import re
from functools import partial

from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.patience import until
from clustertest.scenario import add, scenario
from fixtures.integrity import finish
from fixtures.names import AWAY, HOME, directory

ENABLED = "/sys/kernel/mm/transparent_hugepage/enabled"
REGION_KIB = 4096


@contextlib.contextmanager
def policy(node, value):
    old = re.search(r"\[(\w+)\]", node.read(ENABLED)).group(1)
    node.write(ENABLED, value)
    try:
        yield
    finally:
        node.write(ENABLED, old)


@contextlib.contextmanager
def holding(cluster, case, home_policy):
    """Provide the probe as a guest, and the addresses of its regions by time and kind."""
    with (policy(cluster[HOME], home_policy), policy(cluster[AWAY], "always"), directory(cluster) as path,
          cluster[HOME].start([probe("huge"), str(AWAY), case, path + "/file"]) as process):
        process.ready()
        lines = process.expect(r"(?s)early.*filled").splitlines()
        yield process, {(when, kind): address for when, kind, address in map(str.split, lines[:-1])}
        finish(process)


def expect_huge(cluster, process, regions, kinds):
    """Wait until the regions of KINDS consist of huge pages. The others must not be eligible."""
    is_away = process.where() != "0"
    node = cluster[AWAY if is_away else HOME]
    path = f"/proc/{node.guests()[0] if is_away else process.pid}/smaps"

    def found():
        text = node.read(path)
        pattern = r"(?ms)^{}-.*?^AnonHugePages: *(\d+).*?^THPeligible:\s*(\d)"
        return {region: tuple(map(int, re.search(pattern.format(address), text).groups()))
                for region, address in regions.items()}

    wanted = {region: (REGION_KIB, 1) if region[1] in kinds else (0, 0) for region in regions}
    # The pages that have arrived are collapsed in the background.
    until(lambda: f"node {node.number} has (KiB, eligible) {found()}, expected {wanted}", lambda: found() == wanted)


@scenario("huge/kept", debug=True)
def kept(cluster):
    """A guest has huge pages, and keeps them across ps, a large read() and a round trip."""
    with holding(cluster, "enabled", "always") as (process, regions):
        check = partial(expect_huge, cluster, process, regions, ("plain", "advised"))
        check()
        shown = cluster[HOME].must(["ps", "-ww", "-o", "args=", "-p", str(process.pid)])
        expect("command line", process.command, shown.strip(), HOME, "ps")
        process.alive()
        expect("node and migrations", (str(AWAY), "1"), (process.where(), process.proc("nmigs")), HOME)
        check()
        for target in ("home", AWAY):
            process.move(target)
            check()
            process.alive()


def limited(case, home_policy, kinds, cluster):
    with holding(cluster, case, home_policy) as (process, regions):
        process.alive()
        expect("node", str(AWAY), process.where(), HOME)
        expect_huge(cluster, process, regions, kinds)
        process.move("home")
        process.alive()
        expect_huge(cluster, process, regions, kinds)


add("huge/never", "A guest has no huge pages if its home node allows none",
    partial(limited, "enabled", "never", ()))
add("huge/madvise", "A guest has huge pages only on request if its home node has that policy",
    partial(limited, "enabled", "madvise", ("advised",)), slow=True)
add("huge/prctl", "PR_SET_THP_DISABLE at home holds for the guest", partial(limited, "disabled", "always", ()),
    slow=True)
add("huge/prctl-away", "PR_SET_THP_DISABLE takes effect in a guest",
    partial(limited, "disabled_away", "always", ()), slow=True)

# SPDX-License-Identifier: GPL-2.0-only
"""A migrated process ends by exit or by a signal, and its parent sees the usual status."""

import functools

from clustertest.kit import probe
from clustertest.scenario import add, same, unmoved

ENDS = {"exit": "an exit status", "abort": "abort()", "segv": "a fault", "ill": "a wrong instruction",
        "fpe": "a division by zero", "trap": "a breakpoint", "term": "a signal of its own", "xcpu": "RLIMIT_CPU"}


def ends(how, cluster):
    """Ends away from home look as ends at home."""
    home, argv = cluster[1], [probe("end"), how]

    def run(hops):
        with home.start(argv) as process:
            process.ready()
            for hop in hops:
                process.move(hop)
            process.alive()
            return process.finish(60)
    same(home, " ".join(argv), unmoved(cluster, tuple(argv), lambda: run(())), run((2,)))


for how, about in ENDS.items():
    add("end/%s" % how, "away from home, it ends by %s" % about, functools.partial(ends, how),
        slow=how in ("ill", "fpe", "trap"), debug=how == "segv")

# SPDX-License-Identifier: GPL-2.0-only
"""Which scenarios run, and on which cluster. Both follow from their declarations alone."""

from typing import NamedTuple

TIERS = ("all", "quick", "slow", "long", "debug")

# The CPUs and MiB of a small home node, a server and a desktop. The debug kernel needs more memory for itself.
UNEQUAL = ((1, 512), (4, 4096), (2, 1280))
UNEQUAL_DEBUG = ((1, 768), (4, 5120), (2, 1792))


def tier(name, scenarios):
    """Return the scenarios of a tier, in their order."""
    if name == "debug":
        return representatives(scenarios)
    return [one for one in scenarios if name in ("all", one.tier)]


def representatives(scenarios):
    """Return the scenarios for the debug kernel: at least one of every file.

    A file that marks none with `debug` contributes all its quick scenarios, or else its first.
    """
    groups, names = {}, set()
    for one in scenarios:
        groups.setdefault(one.file, []).append(one)
    for members in groups.values():
        marked = [one for one in members if one.debug]
        names.update(one.name for one in marked or tier("quick", members) or members[:1])
    return [one for one in scenarios if one.name in names]


class Kind(NamedTuple):
    """A cluster of a run."""

    nodes: int
    cpus: int
    idle: bool
    unequal: bool = False

    def options(self, debug: bool) -> list[str]:
        """Return the options of `omlab up` that give single nodes their own size."""
        sizes = (UNEQUAL_DEBUG if debug else UNEQUAL) if self.unequal else ()
        return [option for number, (cpus, mem) in enumerate(sizes, 1)
                for option in ("--cpus", f"{number}={cpus}", "--mem", f"{number}={mem}")]

    def suffix(self, usual_nodes):
        """Return the text that distinguishes the name of this cluster."""
        if self.unequal:
            return "-unequal"
        return (
            (f"-{self.nodes}" if self.nodes != usual_nodes else "")
            + (f"-smp{self.cpus}" if self.cpus > 1 else "")
            + ("-idle" if self.idle else "")
        )


def batches(scenarios, nodes, jobs):
    """Return two maps from Kind to scenarios: clusters that may share the host, and the others.

    With one job every cluster has the host to itself, so only the hardware separates scenarios.
    Otherwise the idle scenarios get a cluster of their own. It takes no others: two busy clusters
    fill two cores, and a third makes their polling and spinning more expensive.
    """
    shared, alone = {}, {}
    for one in scenarios:
        shares = jobs > 1 and not one.alone
        if one.unequal:
            kind = Kind(len(UNEQUAL), cpus=1, idle=False, unequal=True)
        else:
            kind = Kind(max(one.nodes, nodes), one.cpus, shares and one.idle and one.cpus == 1)
        (shared if shares else alone).setdefault(kind, []).append(one)
    return shared, alone

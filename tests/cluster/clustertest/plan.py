# SPDX-License-Identifier: GPL-2.0-only
"""Which scenarios run, and on which cluster. Both follow from their declarations alone."""

from typing import NamedTuple

TIERS = ("all", "quick", "slow", "long", "debug")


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

    def suffix(self, usual_nodes):
        """Return the text that distinguishes the name of this cluster."""
        return (
            (f"-{self.nodes}" if self.nodes != usual_nodes else "")
            + (f"-smp{self.cpus}" if self.cpus > 1 else "")
            + ("-idle" if self.idle else "")
        )


def batches(scenarios, nodes, jobs):
    """Return two maps from Kind to scenarios: clusters that may share the host, and the others.

    With one job every cluster has the host to itself, so only the hardware separates scenarios.
    Otherwise the cluster of the idle scenarios also takes a share of the rest.
    """
    shared, alone = {}, {}
    for one in scenarios:
        shares = jobs > 1 and not one.alone
        kind = Kind(max(one.nodes, nodes), one.cpus, shares and one.idle and one.cpus == 1)
        (shared if shares else alone).setdefault(kind, []).append(one)
    for kind, waiting in shared.items():
        if kind.idle:
            level(shared.get(kind._replace(idle=False), []), waiting)
    return shared, alone


def level(busy, waiting):
    """Move the last files of the list BUSY to the front of the list WAITING, while BUSY is the longer one."""
    while busy:
        last = [one for one in busy if one.file == busy[-1].file]
        if len(waiting) + len(last) >= len(busy):
            return
        waiting[:0] = last
        busy[:] = [one for one in busy if one.file != last[0].file]

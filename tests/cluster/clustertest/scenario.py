# SPDX-License-Identifier: GPL-2.0-only
"""Scenarios: a name, what it shows, and a function that does it with a cluster."""

import functools
import importlib
import os
import random
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Callable

from .failed import Skip, expect
from .place import SCENARIOS

declared = []  # the declarations of the file that load() is importing


@dataclass
class Scenario:
    """One line of the result."""
    name: str
    about: str
    run: Callable
    nodes: int = 2        # nodes needed at least
    alone: bool = False   # it loads the nodes or measures time: no other cluster runs beside its own
    cpus: int = 1         # processors of each node
    slow: bool = False    # `make test` leaves it to `scripts/test slow`
    long: bool = False    # only `make test-full` runs it
    debug: bool = False   # it represents its file in `make test-debug`: see plan.py
    idle: bool = False    # it mostly waits for timeouts, so a busy host hardly slows it down
    unequal: bool = False  # it needs the nodes of plan.UNEQUAL, whatever `nodes` and `cpus` say
    file: str = ""        # the file that declares it, relative to scenarios/

    @property
    def tier(self):
        """One of quick, slow and long."""
        return "long" if self.long else "slow" if self.slow else "quick"


def add(name, about, run, **traits):
    """Declare a scenario. RUN takes the cluster, and TRAITS are further fields of Scenario."""
    declared.append(Scenario(name, about, run, **traits))


def scenario(name, about=None, **traits):
    """Declare the decorated function as a scenario. ABOUT defaults to the first line of its docstring."""
    def declare(run):
        add(name, about or run.__doc__.strip().split("\n")[0].rstrip("."), run, **traits)
        return run
    return declare


def variants(derive):
    """Declare the scenarios that DERIVE yields when it is called with those of all files."""
    declared.append(derive)
    return derive


@functools.cache
def load():
    """Import every file in scenarios/, and return the scenarios by file name and in declaration order."""
    found = []
    for path in sorted(Path(SCENARIOS).rglob("*.py")):
        file = path.relative_to(SCENARIOS)
        importlib.import_module(".".join(("scenarios", *file.with_suffix("").parts)))
        found += [(str(file), entry) for entry in declared]
        declared.clear()
    originals = [entry for _, entry in found if isinstance(entry, Scenario)]
    return [replace(one, file=file) for file, entry in found
            for one in ([entry] if isinstance(entry, Scenario) else entry(originals))]


@functools.cache
def seed():
    """Return the seed of this run: 1, or $OPENMOSIX_SEED, which is a number or `random`."""
    wish = os.environ.get("OPENMOSIX_SEED") or "1"
    return random.randrange(1, 1 << 32) if wish == "random" else int(wish)


def unmoved(cluster, key, run):
    """The result of a program at home, found once for each cluster."""
    if key not in cluster.unmoved:
        cluster.unmoved[key] = run()
    return cluster.unmoved[key]


def same(node, command, reference, result):
    """A moved program's result must be that of the unmoved one."""
    if reference["status"] == 4 and "probe-" in command:
        raise Skip(reference["out"]["text"].strip())
    for stream in ("err", "out"):
        if reference[stream] is None:
            continue
        expect("%s differs from that of the unmoved program" % {"err": "stderr", "out": "stdout"}[stream],
               reference[stream]["text"], result[stream]["text"], node.number, command)
        expect("the rest of a long output differs", reference[stream]["sha256"], result[stream]["sha256"],
               node.number, command)
    expect("exit status", reference["status"], result["status"], node.number, command)

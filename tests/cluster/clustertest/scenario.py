# SPDX-License-Identifier: GPL-2.0-only
"""Scenarios: a name, what it shows, and a function that does it with a cluster."""

import functools
import os
import random
from dataclasses import dataclass
from typing import Callable

from .failed import Skip, expect

ALL = {}


@dataclass
class Scenario:
    """One line of the result."""
    name: str
    about: str
    run: Callable
    nodes: int = 1        # nodes needed at least
    alone: bool = False   # it measures load or time: no other cluster may run beside its own
    cpus: int = 1         # processors of each node
    slow: bool = False    # `make test` leaves it to `.ci/run`
    long: bool = False    # both leave it to `make test-full`
    debug: bool = False   # it represents its group in `make test-debug`: see plan.py
    idle: bool = False    # it mostly waits for timeouts, so a busy host hardly slows it down
    module: str = ""      # the module that registered it

    @property
    def tier(self):
        """One of quick, slow and long."""
        return "long" if self.long else "slow" if self.slow else "quick"

    @property
    def group(self):
        """Scenarios of one module whose names begin with the same word form a group."""
        return self.module, self.name.partition("/")[0]


def add(name, about, run, nodes=2, alone=False, **traits):
    """Register a scenario; they run in this order. TRAITS are further fields of Scenario."""
    assert name not in ALL, name
    ALL[name] = Scenario(name, about, run, nodes, alone, **traits)


def single(name, run, nodes=2, alone=False, **traits):
    """A scenario of its own: the first line of its documentation says what it shows."""
    add(name, run.__doc__.strip().split("\n")[0].rstrip("."), run, nodes, alone, **traits)


def collect(module):
    """Register the scenarios of a module."""
    module.register()
    for one in ALL.values():
        one.module = one.module or module.__name__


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

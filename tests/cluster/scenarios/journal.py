# SPDX-License-Identifier: GPL-2.0-only
"""The journal: home replays the changes that a guest has made without a round trip.

The probe tests/probes/journal.c asserts its results, its node and the number of its round trips.
"""

from functools import partial

from clustertest.scenario import add, scenario, seed
from fixtures.descriptors import run_case
from fixtures.faults import FAULT
from fixtures.names import HOME, cache_modes


def run(case, *arguments, cluster):
    with cache_modes(cluster, "on", "on"):
        run_case(cluster, "journal", case, *arguments, file_system="ext4")


def layout(rounds, cluster):
    run("layout", seed(), rounds, cluster=cluster)


about = "After random mmap(), munmap(), mprotect() and brk(), a child and home have the guest's layout"
add("journal/layout", about, partial(layout, 2), debug=True)
add("journal/layout-long", about, partial(layout, 40), long=True)


@scenario("journal/catch-up", debug=True)
def catch_up(cluster):
    """/proc/PID/maps, fd and fdinfo catch up with a guest that only computes."""
    run("catch_up", cluster=cluster)


@scenario("journal/limits", debug=True)
def limits(cluster):
    """Limits that are lowered from outside spare the journal, and apply to later calls."""
    run("limits", cluster=cluster)


@scenario("journal/file-max", slow=True)
def file_max(cluster):
    """An exhausted fs.file-max spares an open() in the journal, and fails later ones with ENFILE."""
    path = "/proc/sys/fs/file-max"
    limit = cluster[HOME].read(path)
    try:
        run("file_max", cluster=cluster)
    finally:
        cluster[HOME].write(path, limit)


@scenario("journal/no-memory", debug=True)
def no_memory(cluster):
    """A replay that runs out of memory for a moment loses nothing."""
    try:
        run("no_memory", seed(), cluster=cluster)
    finally:
        cluster[HOME].write(FAULT, "replay 0")


@scenario("journal/signals", debug=True)
def signals(cluster):
    """A guest that installs a handler or unblocks a signal gets it while it only computes."""
    run("signals", cluster=cluster)


@scenario("journal/unmigrated", slow=True)
def unmigrated(cluster):
    """The results that the cases expect are those of a process that stays at home."""
    for case in (("layout", seed(), 2), ("catch_up",), ("limits",), ("signals",)):
        run_case(cluster, "journal", *case, node=0)

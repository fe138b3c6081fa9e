# SPDX-License-Identifier: GPL-2.0-only
"""The threads of a guest read files on its node, and share their descriptors as at home."""

from functools import partial

from clustertest.scenario import add, scenario
from fixtures.descriptors import run_case
from fixtures.names import cache_modes

# Name: the case of tests/probes/threads.c with its arguments, and what it shows.
RACES = {
    "position": (["shared_position", 6], "Threads that share a position read each record once, also if they migrate"),
    "taken-back": (["taken_back"], "A thread's descriptor follows reads, close(), dup2() and fork() of another"),
    "replaced": (["replaced"], "Threads that keep reading a descriptor follow another thread's dup2()"),
    "changed": (["changed"], "Threads that keep reading a file see a change of which another thread has heard"),
}


def run(case, cluster, mode="on"):
    with cache_modes(cluster, mode, mode):
        run_case(cluster, "threads", *case, file_system="ext4", mode=mode)


add("threads/count/one", "A thread's read(), lseek() and fstat() are local",
    partial(run, ["one_reader"]), cpus=2, debug=True)
add("threads/count/four", "Four threads use pread() on one descriptor without round trips",
    partial(run, ["four_readers"]), cpus=2, debug=True)
add("threads/position-short", "Threads that share a position read each record once",
    partial(run, ["shared_position", 1]), cpus=2, debug=True)
for name, (case, about) in RACES.items():
    add(f"threads/{name}", about, partial(run, case), cpus=2, slow=True, debug=name == "taken-back")


@scenario("threads/verify", cpus=2, slow=True)
def verify(cluster):
    """All cases pass in the verify mode."""
    for case in (["one_reader"], ["four_readers"], ["shared_position", 2], ["taken_back"], ["replaced"], ["changed"]):
        run(case, cluster, "verify")


@scenario("threads/unmigrated", cpus=2, slow=True)
def unmigrated(cluster):
    """The results that the cases expect are those of a process that stays at home."""
    for case, _ in RACES.values():
        run_case(cluster, "threads", *case, file_system="ext4", node=0)

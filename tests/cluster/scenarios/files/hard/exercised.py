# SPDX-License-Identifier: GPL-2.0-only
"""The file exerciser on hard mounts, where no call may fail."""

import functools
import os
import time

from clustertest.failed import Skip, expect
from clustertest.scenario import add, scenario
from fixtures import fileops
from fixtures.file_exerciser import NODES, exercised, faults, kills, revocation
from fixtures.fileops import DISK, disconnected, seen_from
from fixtures.hard_mounts import SESSION, short_sessions
from fixtures.outages import LOST


def readers(phase):
    """The server reads all files while a client is away. It stops its own workers, which would change them."""
    phase.running[1]("stop")
    phase.retire(1)
    revocation(phase, away=(2, 3))


def freezes(phase):
    """A backup freezes the disk and reads it."""
    for _ in range(3):
        phase.cluster[1].shell(f"fsfreeze -f {DISK}; trap 'fsfreeze -u {DISK}' EXIT; cksum {phase.path}/*s", LOST)
        phase.progress()


def switch_off(phase):
    """openMosix is switched off and on again on the server."""
    for _ in range(3):
        with fileops.switched_off(phase.cluster, 1):
            pass
        phase.progress()


def long_outage(phase):
    """The server is away for longer than the timeout of a session. None of its programs wants a lock."""
    phase.running[1]("stop")
    phase.retire(1)
    with short_sessions(phase.cluster), disconnected(phase.cluster, 1):
        time.sleep(SESSION + 10)


def shutdown(phase):
    """The server is shut down in order, and boots again."""
    phase.running[1]("stop")
    phase.retire(1)
    fileops.restart_in_order(phase.cluster)


def lone_crash(phase):
    """The server loses power under a single client."""
    for node in set(NODES) - {phase.victim}:
        phase.running[node]("stop")
        phase.retire(node)
    for node in NODES:
        phase.cluster[node].must(["sync"], LOST)
    phase.progress()
    with disconnected(phase.cluster, 2, 3):
        fileops.reboot_server(phase.cluster)


# On a hard mount, no call may fail, and write() itself acknowledges.
HARD = tuple((disturb, "strict") for disturb in
             (kills, faults, readers, freezes, switch_off, long_outage, shutdown, lone_crash))

about = "no acknowledged write of three nodes is lost: "
add("files/hard/exercised", about + "no call fails through readers, freezes, long outages and reboots",
    functools.partial(exercised, HARD, 8, options="hard"), nodes=3, cpus=2, long=True, debug=True)


def slow_link(phase):
    """A large copy fills a slow link to the server."""
    client = phase.cluster[phase.victim]
    phase.cluster.omlab("limit", 1, "--rate", "8mbit")
    try:
        with client.start(["dd", "if=/dev/zero", "of=" + seen_from(phase.victim, DISK + "/copy"), "bs=1M", "count=16"]) as copy:
            phase.progress()
            expect("dd", 0, copy.finish(LOST)["status"], phase.victim)
    finally:
        phase.cluster.omlab("limit", 1)
        client.shell(f"rm -f {seen_from(phase.victim, DISK)}/copy")


@scenario("files/hard/slow-link", "no acknowledged write of three nodes is lost: no call fails behind a large copy on a slow link",
          nodes=3, cpus=2, long=True, debug=True)
def slowly_exercised(cluster):
    if not os.access("/dev/net/tun", os.R_OK | os.W_OK):
        raise Skip("a limit on the rate of a link needs /dev/net/tun")
    exercised(((slow_link, "strict"),), 4, cluster, "hard")

# SPDX-License-Identifier: GPL-2.0-only
"""Three nodes change common files concurrently, under failures. No acknowledged write is lost.

A run consists of phases. Each starts tests/probes/exerciser.c on every node in a new directory,
applies one disturbance, and compares the files with the logs of acknowledged writes. The seed
determines the operations and the victims, but not the interleaving.
"""

import collections
import contextlib
import fcntl
import functools
import os
import random
import time

from . import fileops
from .failed import Failed, Skip, expect
from .fileops import DISK, Driven, actors, disconnected, seen_from
from .files_hard import SESSION, short_sessions
from .kit import probe
from .members import switched
from .outages import LOST, retransmitted
from .patience import DEBUG_SCALE, until
from .scenario import add, seed

NODES = (1, 2, 3)
LOG = "/tmp/exerciser-%d.log"


def rows(text):
    """Parse the complete lines of a log or a dump."""
    for line in text.split("\n")[:-1]:
        workload, first, second = line.split()
        yield workload, int(first), int(second)


def violations(logs, dump):
    """Yield the contradictions between the nodes' logs and the final state of the files."""
    acked, found = collections.defaultdict(list), collections.defaultdict(list)
    for node, log in logs.items():
        for workload, first, last in rows(log):
            acked[workload, node] += range(first, last + 1)
    for workload, node, value in rows(dump):
        found[workload, node].append(value)

    turns = collections.Counter(turn for node in logs for turn in acked["turns", node])
    for turn, count in turns.items():
        if count > 1:
            yield f"turn {turn} was acknowledged {count} times"
        if turn > found["turns", 0][0]:
            yield f"turn {turn} is lost"
    # A failed append may leave a hole, which reads as record 0 of node 0.
    if any(found["appends", 0]) or any(node not in (0, *logs) for _, node in found):
        yield "there are records that no node wrote"
    for node in logs:
        slots, records = found["stores", node], found["appends", node]
        for step in acked["stores", node][-len(slots):]:
            value = slots[step % len(slots)]
            if value < step or (value - step) % len(slots):
                yield f"store {step} of node {node} is lost: found {value}"
        confirmed = set(acked["appends", node])
        if missing := confirmed.difference(records):
            yield f"records of node {node} are lost: {sorted(missing)}"
        elif len(records) != len(set(records)):
            yield f"a record of node {node} was appended twice"
        elif [record for record in records if record in confirmed] != acked["appends", node]:
            yield f"the records of node {node} are out of order"
        version = max(acked["renames", node], default=0)
        if found["renames", node][0] < version:
            yield f"version {version} of node {node} is lost"


class Phase:
    """The exercisers of one phase."""

    def __init__(self, cluster, number, rounds):
        self.cluster, self.seed, self.rounds = cluster, number, rounds
        self.victim = random.Random(number).choice(NODES[1:])
        self.path = f"{DISK}/phase-{number}"
        self.running, self.logs = {}, {}

    def argv(self, verb, node, *more):
        """Return a command line of the exerciser."""
        return [probe("exerciser"), verb, seen_from(node, self.path), str(self.seed), *more]

    def command(self, *words):
        """Run a command on all exercisers concurrently, and return the results."""
        for exerciser in self.running.values():
            exerciser.send(*words)
        return [exerciser.result(LOST) for exerciser in self.running.values()]

    def progress(self):
        """Wait until every workload has advanced on every node."""
        self.command("progress", self.rounds)

    def retire(self, node):
        """Collect the log of a node that has finished, or is about to lose power."""
        del self.running[node]
        self.logs[node] = self.cluster[node].read(LOG % node)

    def run(self, disturb, policy):
        """Run the workloads before, during and after a disturbance, and check the outcome."""
        self.cluster[1].must(self.argv("init", 1))
        with contextlib.ExitStack() as stack:
            for node in NODES:
                argv = self.argv("run", node, str(node), policy, LOG % node)
                process = stack.enter_context(self.cluster[node].start(argv, tty=True))
                self.running[node] = Driven(process)
            self.progress()
            disturb(self)
            self.progress()
            self.command("stop")
            for node in list(self.running):
                self.retire(node)
        dumps = {node: self.cluster[node].must(self.argv("dump", node)) for node in NODES}
        for node, dump in dumps.items():
            if wrong := list(violations(self.logs, dump)):
                raise Failed("\n".join(wrong[:20]), node)
            expect("the node sees the same files as the server", True, dump == dumps[1], node)


def kills(phase):
    """Workers are killed at random points."""
    phase.command("kill", 2 * phase.rounds)


def faults(phase):
    """The server drops replies and refuses writebacks."""
    for point in ("file-reply", "file-writeback"):
        with fileops.injected(phase.cluster[1], point, 3):
            phase.progress()


def full_disk(phase):
    """The disk is full until every node has seen an error."""
    def noticed():
        # The workloads free space, so fill it repeatedly.
        fileops.fill_disk(phase.cluster[1])
        return all(phase.command("errors"))
    until(lambda: f"errors by node: {phase.command('errors')}", noticed)
    fileops.free_disk(phase.cluster[1])


def short_outage(phase):
    """A client is disconnected until packets have been lost."""
    client = phase.cluster[phase.victim]
    with disconnected(phase.cluster, phase.victim):
        before = retransmitted(client)
        until(lambda: "no segment was lost", lambda: retransmitted(client) > before)


def revocation(phase, away=None):
    """A client is disconnected until the server revokes its leases."""
    with actors(phase.cluster, 1, phase.victim, path=phase.path) as (server, client):
        client.dirty("sentinel", "data")
        with disconnected(phase.cluster, *away or [phase.victim]):
            for name in ("sentinel", "data", "turn", "slots", "records"):
                server.attempt("size", name)


def expiry(phase):
    """A client is disconnected until it loses its session and locks."""
    cluster = phase.cluster
    with (switched(cluster[1], silence_ms=10000),
          actors(cluster, 1, phase.victim, path=phase.path) as (server, client)):
        client("flock", client.open("sentinel"), fcntl.LOCK_EX)
        with disconnected(cluster, phase.victim):
            server.send("flock", server.open("sentinel"), fcntl.LOCK_EX)
            server.returns(0, LOST)
            phase.running[1]("progress", phase.rounds)


def client_reboot(phase):
    """A client loses power."""
    with disconnected(phase.cluster, phase.victim):
        phase.retire(phase.victim)
        fileops.reboot(phase.cluster, phase.victim)
    fileops.await_server(phase.cluster[phase.victim])


def server_reboot(phase):
    """The server loses power."""
    with disconnected(phase.cluster, 2, 3):
        phase.retire(1)
        fileops.reboot_server(phase.cluster)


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


# Disturbances, each with the exerciser's policy for errors and acknowledgments.
SHORT = ((kills, "strict"), (full_disk, "space"), (short_outage, "outage"))
ALL = (*SHORT, (faults, "strict"), (revocation, "outage"), (expiry, "outage"),
       (client_reboot, "outage"), (server_reboot, "crash"))
# On a hard mount, no call may fail, and write() itself acknowledges.
HARD = tuple((disturb, "strict") for disturb in
             (kills, faults, readers, freezes, switch_off, long_outage, shutdown, lone_crash))


def exercised(phases, rounds, cluster, options="defaults"):
    """Run the phases on one disk."""
    if cluster.debug:
        rounds = max(rounds // DEBUG_SCALE, 1)
    with fileops.exported(cluster, 2, 3, options=options):
        for number, (disturb, policy) in enumerate(phases, seed()):
            try:
                Phase(cluster, number, rounds).run(disturb, policy)
            except Failed as error:
                error.text = f"{disturb.__name__}, OPENMOSIX_SEED={seed()}: {error.text}"
                raise


def slowly_exercised(cluster):
    if not os.access("/dev/net/tun", os.R_OK | os.W_OK):
        raise Skip("a limit on the rate of a link needs /dev/net/tun")
    exercised(((slow_link, "strict"),), 4, cluster, "hard")


def register():
    """Register the scenarios."""
    about = "no acknowledged write of three nodes is lost: "
    add("files/some/exercised", about + "signals, a full disk, an outage",
        functools.partial(exercised, SHORT, 4), 3, cpus=2)
    add("files/many/exercised", about + "also revoked leases, expired sessions and reboots",
        functools.partial(exercised, ALL, 8), 3, cpus=2, long=True)
    add("files/hard/exercised", about + "no call fails through readers, freezes, long outages and reboots",
        functools.partial(exercised, HARD, 8, options="hard"), 3, cpus=2, long=True, debug=True)
    add("files/hard/slow-link", about + "no call fails behind a large copy on a slow link",
        slowly_exercised, 3, cpus=2, long=True, debug=True)
    add("files/many/contended", about + "a long run in which no call may fail",
        functools.partial(exercised, ((kills, "strict"),) * 2, 60), 3, cpus=2, long=True)

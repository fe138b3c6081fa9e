# SPDX-License-Identifier: GPL-2.0-only
"""Strangers: whoever calls without key or manners is refused and counted; nothing else happens."""

import functools
import hashlib

from clustertest.failed import Failed, expect
from clustertest.kit import THERE, probe
from clustertest.patience import until
from clustertest.scenario import add, scenario
from fixtures.strangers import anew, configure, healthy, refused

# How the stranger behaves: (counter that must grow, how often it calls, what this shows).
MANNERS = {
    "scan": ("malformed", 50, "a port scan"),
    "noise": ("malformed", 20, "random bytes"),
    "short": ("timeout", 2, "half a hello, then silence"),
    "version": ("version", 6, "another protocol version"),
    "unknown": ("unknown-node", 5, "a node that is not in the table"),
    "keyless": ("no-key", 5, "a node without the key"),
    "replayed": ("no-key", 5, "a recorded proof"),
    "traitor": (None, 3, "the right key, then random bytes"),
    "changed": (None, 2, "a connection on which somebody has changed a bit"),
    "repeated": (None, 2, "a connection on which somebody has repeated a record"),
    "left_out": (None, 2, "a connection on which somebody has left out a record"),
    "torn": (None, 1, "half a record, then silence"),
    "huge": (None, 3, "the right key, then a frame of 4 GiB"),
    "halted": (None, 1, "the right key, then a frame that stops in its middle"),
}


def calls(manners, cluster, guest="tcp", times=None):
    """A stranger on the last node calls at node 1, while a guest of node 2 works."""
    with cluster[1].start([probe(guest)]) as process:
        process.ready()
        process.move(2)
        for manner in manners:
            call(manner, times or MANNERS[manner][1], cluster)
            process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)
    healthy(cluster)


def call(manner, times, cluster):
    """Make the calls of one manner, and check the counters and the log of node 1."""
    counter = MANNERS[manner][0]
    home, visitor = cluster[1], cluster[cluster.size]
    address = home.read("/proc/hpc/nodes/1/address").strip()
    before, lines = refused(home), len(cluster.log(1).splitlines())
    if manner == "version":
        # The rate limit of another kind of refusal must not suppress the advice.
        visitor.must(["python3", THERE + "/stranger.py", address, "noise", "1"], seconds=200)
    visitor.must(["python3", THERE + "/stranger.py", address, manner, str(times)], seconds=200)
    if counter:
        until(lambda: "%d calls, and of %s there were %d before; now %s" % (
                  times, counter, before[counter], refused(home)),
              lambda: refused(home)[counter] >= before[counter] + times)
    talk = cluster.log(1).splitlines()[lines:]
    if len(talk) > 40:
        raise Failed("%d calls made %d lines of log: not rate limited" % (times, len(talk)), 1, manner)
    if counter == "version" and not any("speaks protocol 999" in line and "newer release here" in line for line in talk):
        raise Failed("the log does not say who needs a newer release", 1, manner)
    # Between two of these there is more time than between two lines.
    if counter == "timeout" and not any("refused a connection from" in line for line in talk):
        raise Failed("no line in the log", 1, manner)


for manner, (_, _, about) in MANNERS.items():
    add("stranger/%s" % manner, "refused and counted: %s" % about, functools.partial(calls, [manner]), nodes=3,
        idle=True, long=manner in ("torn", "halted"), slow=True, debug=manner == "traitor")
# A busy guest would take the host's processors from the stranger, whose handshakes have a deadline.
add("stranger/several", "refused and counted: eight kinds of strangers in turn",
    functools.partial(calls, ("noise", "version", "unknown", "keyless", "replayed", "traitor", "changed", "huge"),
                      guest="sleep", times=1),
    nodes=3, idle=True)


def overheard(cluster):
    """Whether somebody on the wire can read the memory of a process that moves: `nothing` or `read`."""
    letter = "an open letter "
    with cluster[2].start(["python3", THERE + "/sniffer.py", str(1 << 21), letter]) as sniffer:
        sniffer.expect("listens")
        with cluster[1].start([probe("letter"), letter]) as process:
            process.ready()
            process.move(2)
            process.alive()
            return sniffer.finish()["out"]["text"].split()[-1]


@scenario("stranger/listener", nodes=3)
def listener(cluster):
    """Nobody on the wire can read memory, unless both nodes say that the network is trusted."""
    expect("what can be overheard", "nothing", overheard(cluster), 2)
    try:
        for trusting, result in ((1, "nothing"), (2, "read")):
            cluster[trusting].must(["mosctl", "set", "plain", "yes"])
            anew(cluster[2])
            cluster[1].until("/proc/hpc/nodes/2/plain", r"^%d$" % (trusting - 1))
            expect("what can be overheard", result, overheard(cluster), 2)
        table = cluster[1].user.must(["mosctl", "nodes"]).splitlines()
        expect("how nodes are", ["up", "up,plain", "up"], [line.split()[2] for line in table[1:]], 1, "mosctl nodes")
    finally:
        for number in (1, 2):
            cluster[number].must(["mosctl", "set", "plain", "no"])
        anew(cluster[2])
    cluster.whole()


@scenario("stranger/wrong-key", nodes=3, idle=True)
def wrong_key(cluster):
    """A node that gets another key is out; with the right one it is back."""
    other = hashlib.sha256(b"another cluster").hexdigest()
    before = refused(cluster[1])["no-key"]
    try:
        configure(cluster[3], lambda lines: [line for line in lines if not line.startswith("key ")] + ["key " + other])
        cluster[1].until("/proc/hpc/nodes/3/status", r"^\s*1\s*$", 60)
        cluster[1].until("/proc/hpc/admin/refused", r"^no-key (?!%d$)" % before, 60)
        with cluster[1].start([probe("compute")]) as process:
            process.ready()
            if not process.try_move(3, 60)["why"]:
                raise Failed("a process moved to a node with another key", 1, process.command)
            process.move(2)
            process.alive()
            process.finish()
    finally:
        configure(cluster[3], lambda lines: lines)
    healthy(cluster)


def count(cluster, number, words):
    """How many lines of a node's log have these words."""
    return cluster.log(number).count(words)


@scenario("stranger/rekey", nodes=3, slow=True)
def rekey(cluster):
    """The cluster gets another key, node by node. A process goes round meanwhile, and no link is lost."""
    old, new = "/etc/openmosix/key", "/run/openmosix.key"
    lost = [count(cluster, number, " is down") for number in cluster.nodes]
    with cluster[1].start([probe("pipe")]) as process:
        process.ready()
        for node in cluster.nodes.values():
            node.shell("umask 077; echo another secret of these nodes >%s" % new)
        for before, after in (old, new), (new, old):
            for keys in "key = %s\noldkey = %s\n" % (after, before), "key = %s\n" % after:
                for number, node in cluster.nodes.items():
                    node.shell("printf '%s' >/run/openmosix.conf" % keys.replace("\n", "\\n"))
                    node.must(["mosctl", "apply", "--file", "/run/openmosix.conf"])
                    process.move(number if number > 1 else "home")
                    process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)
    expect("links that were lost", lost, [count(cluster, number, " is down") for number in cluster.nodes])


@scenario("stranger/leave", nodes=3, idle=True)
def leave(cluster):
    """A node that is switched off leaves at once, and comes back, without disturbing the others."""
    with cluster[1].start([probe("pipe")]) as process:
        process.ready()
        process.move(2)
        table = cluster[3].read("/proc/hpc/admin/config")
        key = cluster[3].must(["sha256sum", "/etc/openmosix/key"]).split()[0]
        try:
            cluster[3].write("/proc/hpc/admin/mospe", "0")
            expect("mospe", "0", cluster[3].read("/proc/hpc/admin/mospe").strip(), 3)
            cluster[1].until("/proc/hpc/nodes/3/status", r"^\s*1\s*$", 30)
            process.alive()
        finally:
            cluster[3].write("/proc/hpc/admin/config", "%s\nkey %s\n" % (table.rstrip("\n"), key))
        healthy(cluster)
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)

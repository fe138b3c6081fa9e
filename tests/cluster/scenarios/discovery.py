# SPDX-License-Identifier: GPL-2.0-only
"""omdiscd: nodes without a map find each other, over IPv4 and over IPv6."""

import contextlib
import functools

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.scenario import add, scenario
from fixtures.members import ADMIN, CONF, SOON, about, configure, invitation, left, unconfigured

WIDE = "fd00:6::%d"
OTHER_KEY = "/tmp/other-key"
# What a node is told so that only the other protocol is left for multicast.
ONLY = {
    "ip4": ("/proc/sys/net/ipv6/conf/eth0/disable_ipv6", "1"),
    "ip6": ("/proc/sys/net/ipv4/igmp_max_memberships", "0"),
}
EARS = program_text("discovery/ears.py")


@contextlib.contextmanager
def only(protocol, cluster):
    """All nodes have this protocol alone for multicast."""
    path, value = ONLY[protocol]
    old = {number: node.read(path).strip() for number, node in cluster.nodes.items()}
    try:
        for node in cluster.nodes.values():
            node.write(path, value)
        yield
    finally:
        for number, node in cluster.nodes.items():
            node.write(path, old[number])


def looks(ends_all, node, *options):
    """A node looks for others: its omdiscd."""
    return ends_all.enter_context(node.start(["omdiscd", "--nodaemon", "--interface", "eth0", *options]))


def found(protocol, cluster):
    """Nodes without a map find each other, and take each other's processes; who leaves or is cut off is noticed."""
    with contextlib.ExitStack() as ends_all:
        ends_all.enter_context(left(cluster, cluster.nodes))
        ends_all.enter_context(only(protocol, cluster))
        for node in cluster.nodes.values():
            looks(ends_all, node)
        cluster.whole(SOON)
        maps = {number: [line for line in node.read(ADMIN + "config").splitlines() if line.startswith("node ")]
                for number, node in cluster.nodes.items()}
        expect("maps", {number: [] for number in cluster.nodes}, maps)
        with cluster[1].start([probe("pipe")]) as process:
            process.ready()
            for hop in (2, 3, "home"):
                process.move(hop)
                process.alive()
            cluster.cut(3)
            try:
                cluster[1].until(about(3, "status"), r"^1$", SOON)
            finally:
                cluster.heal(3)
            cluster.whole(SOON)
            cluster[3].must(["setpe", "-off"])
            for number in (1, 2):
                cluster[number].until("/proc/hpc/nodes", r"^1\s+2\s*$", SOON)
            process.move(2)
            process.alive()
            expect("exit status", 0, process.finish()["status"], 1, process.command)


for protocol, name in (("ip4", "IPv4"), ("ip6", "IPv6")):
    add("discovery/%s" % protocol, "Nodes without a map find each other over %s" % name,
        functools.partial(found, protocol), nodes=3, idle=True, slow=protocol == "ip6",
        debug=protocol == "ip6")


@contextlib.contextmanager
def ipv6(cluster, without_ipv4):
    """All nodes have an IPv6 address. Some have no other one."""
    old = {}
    try:
        for number, node in cluster.nodes.items():
            node.must(["ip", "address", "add", WIDE % number + "/64", "dev", "eth0", "nodad"])
        for number in without_ipv4:
            old[number] = cluster[number].shell("ip -4 -o address show dev eth0").split()[3]
            cluster[number].must(["ip", "address", "del", old[number], "dev", "eth0"])
        yield
    finally:
        for number, node in cluster.nodes.items():
            if number in old:
                node.must(["ip", "address", "add", old[number], "dev", "eth0"])
            node.must(["ip", "address", "del", WIDE % number + "/64", "dev", "eth0"])


def goes_round(cluster):
    """A process of node 1 visits the others."""
    with cluster[1].start([probe("pipe")]) as process:
        process.ready()
        for hop in (2, 3, "home"):
            process.move(hop)
            process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("discovery/without-ipv4", nodes=3, idle=True, slow=True)
def without_ipv4(cluster):
    """Nodes that have only IPv6 find each other, and take each other's processes."""
    with contextlib.ExitStack() as ends_all:
        ends_all.enter_context(left(cluster, cluster.nodes))
        ends_all.enter_context(ipv6(cluster, cluster.nodes))
        for node in cluster.nodes.values():
            looks(ends_all, node)
        cluster.whole(SOON)
        expect("address", WIDE % 2, cluster[1].read(about(2, "address")).strip(), 1)
        goes_round(cluster)


@scenario("discovery/mixed", nodes=3, idle=True, slow=True)
def mixed(cluster):
    """One node has both protocols, the others one each: they exchange processes by way of the first."""
    by_ipv4 = {number: cluster[1].read(about(number, "address")).strip() for number in (1, 3)}
    table = ["node 1 %s 1" % by_ipv4[1], "alias 1 " + WIDE % 1, "node 2 %s 1" % (WIDE % 2), "node 3 %s 1" % by_ipv4[3]]
    with left(cluster, cluster.nodes), ipv6(cluster, [2]):
        for number, node in cluster.nodes.items():
            configure(node, ["me %d" % number, *table])
        for here, there in (1, 2), (1, 3), (2, 1), (3, 1):
            cluster[here].until(about(there, "status"), r"^3$", SOON)
        goes_round(cluster)


@contextlib.contextmanager
def readdressed(cluster):
    """Form a cluster with init and join, switch it off, and remove all addresses and host names."""
    with unconfigured(cluster):
        line = invitation(cluster[1])
        for number in (2, 3):
            cluster[number].shell(line)
        expect("the join list", True, "\njoin = node1, node2\n" in cluster[3].read(CONF), 3)
        try:
            for node in cluster.nodes.values():
                node.shell("setpe -off; ip -4 address flush dev eth0; cp /etc/hosts /run/hosts; sed -i /node/d /etc/hosts")
            yield
        finally:
            for number, node in cluster.nodes.items():
                node.shell("setpe -off; ip -4 address flush dev eth0; cp /run/hosts /etc/hosts; "
                           "ip address add 10.1.0.%d/24 brd + dev eth0" % number)


def new_addresses(daemon, cluster):
    """Start the nodes as their units do, before they get new addresses."""
    new = {number: "10.1.0.%d" % (100 + number) for number in cluster.nodes}
    with readdressed(cluster), contextlib.ExitStack() as ends_all:
        for number, node in cluster.nodes.items():
            node.must(["mosctl", "apply"])
            expect("its number", str(number), node.read(ADMIN + "mospe").strip(), number)
            ends_all.enter_context(node.start(daemon))
        said = cluster[2].must(["openmosix", "status"])
        expect(said, True, "'node1' does not resolve" in said, 2)
        for number, node in cluster.nodes.items():
            node.must(["ip", "address", "add", new[number] + "/24", "dev", "eth0"])
            if "maintain" in daemon:
                node.shell("".join("echo %s node%d >> /etc/hosts\n" % (new[it], it) for it in new))
        cluster.whole(SOON)
        expect("address", new[2], cluster[1].read(about(2, "address")).strip(), 1)
        goes_round(cluster)


for name, daemon in (("multicast", ["omdiscd", "--nodaemon", "--configured"]), ("names", ["openmosix", "maintain"])):
    add("discovery/dhcp-%s" % name, "After all addresses have changed, the cluster forms again by %s" % name,
        functools.partial(new_addresses, daemon), nodes=3, idle=True, slow=True, long=name == "names")


@scenario("discovery/key", nodes=3, idle=True)
def other_key(cluster):
    """A node with another key is heard, and neither believed nor let in."""
    stranger = cluster[3]
    with contextlib.ExitStack() as ends_all:
        ends_all.enter_context(left(cluster, cluster.nodes))
        ends_all.enter_context(only("ip4", cluster))
        stranger.shell("umask 077; echo another cluster > %s" % OTHER_KEY)
        ears = ends_all.enter_context(cluster[1].start(["python3", "-c", EARS]))
        ears.expect("^listening$")
        apart = looks(ends_all, stranger, "--key", OTHER_KEY)
        ears.expect("^heard 3$")
        for number in (1, 2):
            looks(ends_all, cluster[number])
        for number, other in ((1, 2), (2, 1)):
            cluster[number].until(about(other, "status"), r"^3$", SOON)
        # Only what it says from now on has been heard by those two; and it has heard them.
        ears.expect(r"(?s).*\Z")
        for _ in range(2):
            ears.expect("^heard 3$")
        for number in (1, 2):
            expect("nodes", ["1", "2"], cluster[number].list("/proc/hpc/nodes"), number)
        expect("nodes that the stranger knows", [], stranger.list("/proc/hpc/nodes") or [], 3)
        expect("where the stranger is", "0", stranger.read(ADMIN + "mospe").strip(), 3)
        expect("the stranger still looks", True, "omdiscd" in (apart.proc("cmdline") or ""), 3)


@scenario("discovery/after-leave", nodes=3, idle=True, slow=True)
def after_leave(cluster):
    """An omdiscd that is still waiting does not switch its node on after openmosix leave."""
    first, second = cluster[1], cluster[2]
    with unconfigured(cluster), contextlib.ExitStack() as ends_all:
        second.shell(invitation(first))
        for node in (first, second):
            node.must(["setpe", "-off"])
        ears = ends_all.enter_context(second.start(["python3", "-c", EARS]))
        ears.expect("^listening$")
        daemon = ends_all.enter_context(first.start(["omdiscd", "--nodaemon", "--interface", "eth0"], tty=True))
        # The daemon has read the key, and is waiting for another node.
        ears.expect("^heard 1$")
        first.must(["openmosix", "leave"])
        looks(ends_all, second)
        daemon.expect(r"(?s)found node 2 .*/etc/openmosix/key")
        expect("node number", "0", first.read(ADMIN + "mospe").strip(), 1)

# SPDX-License-Identifier: GPL-2.0-only
"""Nodes get other addresses while guests run: the cluster re-forms, and no process is lost."""

import contextlib
import re
from functools import partial

from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.scenario import add, scenario
from fixtures.files import mounted
from fixtures.integrity import finish
from fixtures.members import ADMIN, SOON, about, configure, left, log_says, tables
from fixtures.outages import has, recording, stopped

# The home node and the guest's node of each process. Every pair of nodes has one.
ROUTES = ((1, 2), (2, 1), (3, 2), (1, 3))


def address(host):
    return f"10.1.0.{host}"


def assign(cluster, hosts):
    """Replace the addresses of some nodes. All old addresses are gone before a new one appears."""
    for number in hosts:
        cluster[number].shell("ip -4 address flush dev eth0")
    for number, host in hosts.items():
        cluster[number].shell(f"ip address add {address(host)}/24 brd + dev eth0")


def await_addresses(cluster, hosts):
    """Wait until every node knows these addresses and is connected to all other nodes."""
    for node in cluster.nodes.values():
        for number, host in hosts.items():
            node.until(about(number, "address"), f"^{re.escape(address(host))}$", SOON)
    cluster.whole(SOON)


@contextlib.contextmanager
def readdressed(cluster, hosts):
    """Give nodes other addresses, and afterwards their usual ones."""
    usual = {number: number for number in hosts}
    try:
        assign(cluster, hosts)
        await_addresses(cluster, hosts)
        yield
    finally:
        assign(cluster, usual)
    await_addresses(cluster, usual)


def survive(hosts, cluster):
    with contextlib.ExitStack() as stack:
        jobs = [stack.enter_context(cluster[home].start([probe("pipe")])) for home, _ in ROUTES]

        def check(migrations):
            for job, (home, node) in zip(jobs, ROUTES, strict=True):
                job.alive()
                expect("node and migrations", (str(node), str(migrations)),
                       (job.where(), job.proc("nmigs")), home, job.command)

        for job, (_, node) in zip(jobs, ROUTES, strict=True):
            job.ready()
            job.move(node)
        with readdressed(cluster, hosts):
            check(1)
            for job, (_, node) in zip(jobs, ROUTES, strict=True):
                job.move("home")
                job.move(node)
        check(3)
        for job in jobs:
            finish(job)


def joining(_cluster, number):
    return [f"join {address(1)}"] if number > 1 else []


def closed(cluster, _number):
    return [f"node 1 {address(1)} {cluster.size}", "closed"]


def configured(lines, hosts, cluster):
    with tables(cluster, {number: [f"me {number}", *lines(cluster, number)] for number in cluster.nodes}):
        cluster.whole(SOON)
        survive(hosts, cluster)


for name, about_it, run in (
    ("guest", "Node 2 gets another address", partial(survive, {2: 102})),
    ("home", "Node 1 gets another address", partial(survive, {1: 101})),
    ("both", "Two nodes get other addresses at once", partial(survive, {1: 101, 2: 102})),
    ("swap", "Two nodes exchange their addresses", partial(survive, {1: 2, 2: 1})),
    ("joined", "Two nodes of a cluster without a map get other addresses",
     partial(configured, joining, {1: 101, 3: 103})),
    ("closed", "A node of a closed cluster gets another address",
     partial(configured, closed, {2: 102})),
):
    add(f"address/{name}", f"{about_it}, and no process is lost", run, nodes=3, idle=True,
        slow=name == "both", long=name != "both", debug=name == "both")


@scenario("address/second", nodes=3, idle=True, long=True)
def second_address(cluster):
    """A process survives the loss of a source address that the control connection does not use."""
    home, extra = cluster[3], address(103)
    home.shell(f"ip address add {extra}/32 dev eth0; ip route add {address(2)}/32 dev eth0 src {extra}")
    try:
        with contextlib.ExitStack() as stack:
            jobs = []
            # The first processes may get idle connections from the pool.
            while extra not in home.must(["ss", "-Htn"]):
                expect("one of 20 processes uses the address", True, len(jobs) < 20, 3)
                jobs.append(stack.enter_context(home.start([probe("pipe")])))
                jobs[-1].ready()
                jobs[-1].move(2)
            home.shell(f"ip address del {extra}/32 dev eth0")
            for job in jobs:
                job.alive()
                expect("node", "2", job.where(), 3, job.command)
                finish(job)
    finally:
        home.run(["ip", "address", "del", f"{extra}/32", "dev", "eth0"])


@scenario("address/unplugged", nodes=3, idle=True, long=True)
def unplugged(cluster):
    """A process survives a move of its home node, which keeps its old address on an unused interface."""
    home, arp = cluster[1], "/proc/sys/net/ipv4/conf/all/arp_ignore"
    with home.start([probe("pipe")]) as job:
        job.ready()
        job.move(2)
        try:
            home.shell(f"echo 1 >{arp}; ip address add {address(1)}/32 dev lo")
            assign(cluster, {1: 101})
            for number in (2, 3):
                cluster[number].shell("ip neighbour flush all")
            job.alive()
            expect("node", "2", job.where(), 1, job.command)
        finally:
            home.shell(f"echo 0 >{arp}; ip address del {address(1)}/32 dev lo")
            assign(cluster, {1: 1})
        await_addresses(cluster, {1: 1})
        finish(job)


@scenario("address/files", nodes=3, idle=True, long=True)
def files(cluster):
    """A program keeps writing to an oMFS file while its server gets another address."""
    with mounted(cluster, 1, 2), recording(cluster[2]) as process, readdressed(cluster, {1: 101}):
        word, kept = stopped(process)
        expect("last word", "end", word, 2)
        has(cluster[1], kept)


def restart(node):
    """Switch openMosix off and on again, which begins a new incarnation."""
    table = node.read(ADMIN + "config").splitlines()
    node.write(ADMIN + "mospe", "0")
    configure(node, table)


def restarted(number, cluster):
    with readdressed(cluster, {number: 100 + number}):
        restart(cluster[number])
        await_addresses(cluster, {number: 100 + number})


for number, role in ((1, "is called"), (3, "calls")):
    add(f"address/restarted-{number}", f"A node that {role} announces its new address after a restart",
        partial(restarted, number), nodes=3, idle=True, slow=True)


@scenario("address/joins-at-boot", idle=True, slow=True)
def joins_at_boot(cluster):
    """A node whose only connection comes up while it measures its speed announces its address."""
    try:
        cluster.kill(2)
        cluster.start(2, "--cpus", "2", "--append", "omlab.off")
        # A busy loop on the same processor prolongs the measurement.
        with cluster[2].start(["taskset", "1", probe("compute")]) as rival:
            rival.ready()
            cluster[2].must(["taskset", "1", "nice", "setpe", "--join", address(1)], seconds=SOON)
        # Node 1 drops a vector without an address, and then assumes one processor.
        cluster[1].until(about(2, "CPUs"), "^2$", SOON)
    finally:
        if cluster.state(2) != "off":
            cluster.kill(2)
        cluster.start(2)
        cluster.whole()


@scenario("address/restarted-closed", nodes=3, idle=True, slow=True)
def restarted_closed(cluster):
    """A node of a closed cluster is admitted again after a restart at its new address."""
    with tables(cluster, {number: [f"me {number}", *closed(cluster, number)] for number in cluster.nodes}):
        cluster.whole(SOON)
        restarted(1, cluster)


@scenario("address/booted", nodes=3, idle=True, slow=True)
def booted(cluster):
    """A node that starts at an address that is not in the map is refused, and both sides log that."""
    before = {number: len(cluster.log(number).splitlines()) for number in (1, 3)}
    table = cluster[3].read(ADMIN + "config").splitlines()
    with left(cluster, [3]):
        try:
            assign(cluster, {3: 103})
            configure(cluster[3], table)
            log_says(cluster, 3, f"node 3 does not have its map address {address(3)}", before[3])
            log_says(cluster, 1, f"refused a connection from {address(103)}: conflict", before[1])
            expect("status of node 3", "1", cluster[1].read(about(3, "status")).strip(), 1)
        finally:
            assign(cluster, {3: 3})


def two_networks(laptop, cluster):
    """The servers have joined on a private network, and the laptop joins one of them on the office network."""
    first, second = sorted(cluster.nodes.keys() - {laptop})
    with left(cluster, cluster.nodes):
        try:
            for number, node in cluster.nodes.items():
                node.shell(f"ip address add 10.2.0.{number}/24 dev eth0")
            cluster[laptop].shell(f"ip address del {address(laptop)}/24 dev eth0")
            configure(cluster[first], [f"me {first}"])
            configure(cluster[second], [f"me {second}", f"join {address(first)}"])
            cluster[first].until(about(second, "status"), "^3$", SOON)
            configure(cluster[laptop], [f"me {laptop}", f"join 10.2.0.{first}"])
            cluster[laptop].until(about(second, "address"), rf"^10\.2\.0\.{second}$", SOON)
            cluster.whole(SOON)
            with cluster[laptop].start([probe("pipe")]) as job:
                job.ready()
                for place in (second, first, "home"):
                    job.move(place)
                    job.alive()
                finish(job)
        finally:
            for node in cluster.nodes.values():
                node.write(ADMIN + "mospe", "0")
            assign(cluster, {number: number for number in cluster.nodes})


for laptop, name in ((1, "called"), (3, "calling")):
    add(f"address/networks/{name}", f"Node {laptop} reaches a server at an address that the servers do not use",
        partial(two_networks, laptop), nodes=3, idle=True, slow=laptop == 3, long=laptop != 3)

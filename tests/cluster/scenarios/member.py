# SPDX-License-Identifier: GPL-2.0-only
"""Who is in the cluster and how loaded it is, while nodes come and go; and the administrator's hand on guests."""

import contextlib

from clustertest.failed import Failed, expect
from clustertest.kit import probe, program_text
from clustertest.scenario import scenario
from fixtures.members import ADMIN, SOON, about, configure, invitation, log_says, switched, tables, unconfigured
from fixtures.strangers import refused

STANDARD = 10000
LIMITS = {"llimitmode": 2, "loadlimit": 300, "climitmode": 1, "cpulimit": 150, "maxguests": 7}


@contextlib.contextmanager
def frozen(process):
    """A process is in a control group that is frozen, so that it carries out no order."""
    node, group = process.node, "/sys/fs/cgroup/frozen"
    node.shell("mkdir {0}; echo {1} > {0}/cgroup.procs; echo 1 > {0}/cgroup.freeze".format(group, process.pid))
    try:
        node.until(group + "/cgroup.events", r"(?m)^frozen 1$", SOON)
        yield
    finally:
        node.shell("echo {1} > {0}/../cgroup.procs; rmdir {0}".format(group, process.pid))


@scenario("member/leave", nodes=3, idle=True, slow=True)
def leave(cluster):
    """Leave undoes a join and an init without losing a process, and the nodes can join again."""
    first, second = cluster[1], cluster[2]
    with unconfigured(cluster):
        line = invitation(first)
        second.shell(line + "; mkdir -p /mfs; mount -t mfs mfs /mfs; ls /mfs/1")
        with first.start([probe("pipe")]) as guest, second.start([probe("pipe")]) as away:
            for job, target in ((guest, 2), (away, 1)):
                job.ready()
                job.move(target)
            with frozen(guest):
                done = second.run(["openmosix", "leave", "--timeout", "1"])
                expect(done["err"], (1, "2"), (done["status"], second.read(ADMIN + "mospe").strip()), 2)
            for node in (second, first):
                node.must(["openmosix", "leave"])
                state = node.shell("cd %s; cat mospe block lstay; ls /etc/openmosix; findmnt -t mfs || :" % ADMIN)
                expect("what remains", ["0"] * 3, state.split(), node.number)
            for job in (guest, away):
                job.alive()
                expect("exit status", 0, job.finish()["status"], job.node.number, job.command)
        expect("how it went", "joined node1; 2 nodes, ", second.shell(invitation(first))[:23], 2)


def two(cluster):
    """The tables of a cluster of the first two nodes, and how the third joins it."""
    address = {number: node.read(about(number, "address")).strip() for number, node in cluster.nodes.items()}
    pair = ["node %d %s 1" % (number, address[number]) for number in (1, 2)]
    return {1: ["me 1"] + pair, 2: ["me 2"] + pair, 3: ["me 3", "join " + address[2]]}


@scenario("member/twin", nodes=3, idle=True, slow=True)
def twin(cluster):
    """A connection to a second machine with a node's id does not end the processes on that node."""
    home, wish = cluster[1], two(cluster)
    wish[3] = ["me 2"]
    twin_address = home.read(about(3, "address")).strip()
    with tables(cluster, wish), home.start([probe("pipe")]) as process:
        process.ready()
        home.until(about(2, "status"), r"^3$", SOON)
        process.move(2)
        before = refused(home)["conflict"]
        configure(home, [*wish[1], "join " + twin_address])
        home.until(ADMIN + "refused", r"(?m)^conflict (?!%d$)" % before, SOON)
        process.alive()
        expect("node", "2", process.where(), 1, process.command)
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("member/gossip", nodes=3, idle=True)
def gossip(cluster):
    """What a node does is known on all nodes within seconds."""
    speeds = {number: node.read(ADMIN + "speed").strip() for number, node in cluster.nodes.items()}
    try:
        for node in cluster.nodes.values():
            node.write(ADMIN + "speed", str(STANDARD))
        with cluster[2].start([probe("compute")]) as process:
            process.ready()
            for node in cluster.nodes.values():
                node.until(about(2, "speed"), r"^%d$" % STANDARD, SOON)
                node.until(about(2, "load"), r"^(8\d|9\d|1[0-4]\d)$", SOON)
            process.finish()
        for node in cluster.nodes.values():
            node.until(about(2, "load"), r"^[0-3]?\d$", SOON)
            for other in cluster.nodes:
                node.until(about(other, "age"), r"^[0-4]?\d{1,3}$", SOON)
                # Nobody waits for memory.
                node.until(about(other, "util"), r"^(9[5-9]|100)$", SOON)
                for name in ("mem", "rmem", "tmem", "CPUs"):
                    expect("%s is a number above 0" % name, True, int(node.read(about(other, name))) > 0, node.number)
        with switched(cluster[2], **LIMITS):
            for node in cluster.nodes.values():
                for name, value in LIMITS.items():
                    node.until(about(2, name), "^%d$" % value, SOON)
    finally:
        for number, speed in speeds.items():
            cluster[number].write(ADMIN + "speed", speed)


@scenario("member/quiet", nodes=3, idle=True)
def quiet(cluster):
    """Quiet nodes do not gossip; once they do again, everybody knows all."""
    with contextlib.ExitStack() as ends_all:
        for node in cluster.nodes.values():
            ends_all.enter_context(switched(node, quiet=1))
        cluster[1].until(about(2, "age"), r"^([7-9]|\d\d+)\d{3}$", SOON)
        cluster[1].until(about(1, "status"), r"^35$", SOON)
    for node in cluster.nodes.values():
        for other in cluster.nodes:
            node.until(about(other, "age"), r"^[0-4]?\d{1,3}$", SOON)
            node.until(about(other, "status"), r"^3$", SOON)


@scenario("member/join", nodes=3, idle=True)
def join(cluster):
    """A node that knows one address joins, is known to all, takes a process, and leaves."""
    with cluster[1].start([probe("pipe")]) as process, tables(cluster, two(cluster)):
        process.ready()
        cluster.whole(SOON)
        for hop in (3, 2, 3, "home"):
            process.move(hop)
            process.alive()
        with cluster[3].start([probe("compute")]) as other:
            other.ready()
            other.move(1)
            other.alive()
            other.move("home")
        cluster[3].write(ADMIN + "mospe", "0")
        for number in (1, 2):
            cluster[number].until("/proc/hpc/nodes", r"^1\s+2\s*$", SOON)
        process.move(2)
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("member/init", nodes=3, idle=True)
def init(cluster):
    """Machines without a configuration become a cluster by two commands, and know each other's names."""
    first, second, third = (cluster[number] for number in (1, 2, 3))
    with unconfigured(cluster):
        line = invitation(first)
        expect("how it went", "joined node1; 2 nodes, ", second.shell(line)[:23], 2, line)
        taken = third.run([*line.split(), "--id", "2"])
        expect("a number that is taken", (1, True), (taken["status"], "choose another one with --id" in taken["err"]), 3)
        expect("where who is not let in is", "0", third.read(ADMIN + "mospe").strip(), 3)
        said = third.shell(line)
        expect("how it went", True, said.startswith("joined node1; 3 nodes, ") and "all compatible" in said, 3, said)
        for node in cluster.nodes.values():
            for number in cluster.nodes:
                node.until(about(number, "name"), "^node%d$" % number, SOON)
        with first.user.start([probe("pipe")]) as process:
            process.ready()
            first.user.must(["migrate", str(process.pid), "NODE2"])
            expect("where it is", "2", process.where(), 1)
            second.must(["openmosix", "drain"])
            expect("guests", [], second.guests(), 2)
            expect("why it is not taken", "takes no guests", process.try_move(2)["migration"]["reason"], 1)
            second.must(["openmosix", "resume"])
            process.move(2)
            process.alive()
            expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("member/conflict", nodes=3, idle=True)
def conflict(cluster):
    """A node whose id another one has is refused by name, and told so."""
    wish = two(cluster)
    wish[3][0] = "me 2"
    before, lines = refused(cluster[2])["conflict"], len(cluster.log(3).splitlines())
    with cluster[1].start([probe("pipe")]) as process, tables(cluster, wish):
        process.ready()
        cluster[2].until(ADMIN + "refused", r"(?m)^conflict (?!%d$)" % before, SOON)
        cluster[1].until(about(2, "status"), r"^3$", SOON)
        process.move(2)
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)
        log_says(cluster, 3, "another node has its id", lines)


@scenario("member/closed", nodes=3, idle=True)
def closed(cluster):
    """A closed cluster lets in only nodes of its map."""
    wish = two(cluster)
    wish[2] += ["closed"]
    before, lines = refused(cluster[2])["unknown-node"], len(cluster.log(3).splitlines())
    with tables(cluster, wish):
        cluster[2].until(ADMIN + "refused", r"(?m)^unknown-node (?!%d$)" % before, SOON)
        expect("nodes", {"1", "2"}, set(cluster[2].list("/proc/hpc/nodes")), 2)
        log_says(cluster, 3, "its cluster is closed", lines)


@scenario("member/block", nodes=3, idle=True)
def block(cluster):
    """A blocked node and a full one refuse guests and say why."""
    with cluster[1].start([probe("pipe")]) as one, cluster[1].start([probe("pipe")]) as other:
        one.ready()
        other.ready()
        with switched(cluster[2], block=1):
            cluster[1].until(about(2, "status"), r"^19$", SOON)
            expect("why", "takes no guests", one.try_move(2)["migration"]["reason"], 1, one.command)
            one.alive()
        with switched(cluster[2], maxguests=1):
            one.move(2)
            expect("why", "a limit is reached", other.try_move(2)["migration"]["reason"], 1, other.command)
            other.alive()
        other.move(2)
        for job in (one, other):
            job.alive()
            expect("exit status", 0, job.finish()["status"], 1, job.command)


@scenario("member/expel", nodes=3, idle=True, slow=True)
def expel(cluster):
    """Expel sends all guests away and waits for that, and can be interrupted."""
    node = cluster[2]
    with contextlib.ExitStack() as ends_all:
        jobs = [ends_all.enter_context(cluster[number].start([probe("pipe")])) for number in (1, 1, 3)]
        for job in jobs:
            job.ready()
            job.move(2)
        try:
            with frozen(jobs[0]):
                done = node.run(["timeout", "-s", "INT", "8", "sh", "-c", "echo 1 > %sexpel" % ADMIN])
                expect("status of the interrupted expel", 124, done["status"], 2)
                # The others have been told to leave.
                node.until(ADMIN + "expel", r"^1$", SOON)
                expect("block", "1", node.read(ADMIN + "block").strip(), 2)
                # Who takes guests again ends it for who waits.
                back = ("cd %s; echo 0 > block; (until [ $(cat block) = 1 ]; do :; done; echo 0 > block) & "
                        "exec timeout -s INT 20 sh -c 'echo 1 > expel'" % ADMIN)
                expect("status of an expel that is taken back", 1, node.run(["sh", "-c", back])["status"], 2)
            node.shell("echo 1 > %sexpel" % ADMIN)
            expect("guests", [], node.guests(), 2)
        finally:
            node.write(ADMIN + "expel", "0")
        for job in jobs:
            job.alive()
            expect("where it is", "0", job.where(), job.node.number, job.command)
            job.move(2)
            job.alive()
            expect("exit status", 0, job.finish()["status"], job.node.number, job.command)


@scenario("member/bring", nodes=3, idle=True, debug=True)
def bring(cluster):
    """Bring fetches all processes of a node home, and waits for that."""
    with contextlib.ExitStack() as ends_all:
        jobs = [ends_all.enter_context(cluster[1].start([probe("pipe")])) for _ in range(3)]
        for job, hop in zip(jobs, (2, 3, 2)):
            job.ready()
            job.move(hop)
        expect("processes that are away", "3", cluster[1].read(ADMIN + "bring").strip(), 1)
        try:
            cluster[1].shell("echo 1 > %sbring" % ADMIN)
            expect("processes that are away", "0", cluster[1].read(ADMIN + "bring").strip(), 1)
            expect("lstay", "1", cluster[1].read(ADMIN + "lstay").strip(), 1)
        finally:
            cluster[1].write(ADMIN + "bring", "0")
        for job in jobs:
            job.alive()
            expect("they are the balancer's again", False, "why: ordered" in job.proc("why"), 1, job.command)
            expect("exit status", 0, job.finish()["status"], 1, job.command)


@scenario("member/off", nodes=3, idle=True, long=True)
def off(cluster):
    """setpe -off kills no process: it migrates them first, and fails if one cannot migrate."""
    node = cluster[2]
    table, state = node.read(ADMIN + "config").splitlines(), "cd %s; cat mospe block lstay" % ADMIN
    with cluster[1].start([probe("pipe")]) as guest, node.start([probe("pipe")]) as own:
        for job, target in ((guest, 2), (own, 3)):
            job.ready()
            job.move(target)
        try:
            with frozen(guest):
                done = node.run(["setpe", "-off"], 3 * SOON)
            expect(done["err"], (1, True), (done["status"], "stays on, because 1 guest" in done["err"]), 2)
            expect("the node after the refusal", ["2", "0", "0"], node.shell(state).split(), 2)
            guest.alive()
            for job, target in ((guest, 2), (own, 3)):
                job.move(target)
            node.must(["setpe", "-off"], SOON)
            expect("the node", ["0", "0", "0"], node.shell(state).split(), 2)
        finally:
            configure(node, table)
            cluster.whole()
        for job in (guest, own):
            job.alive()
            expect("exit status", 0, job.finish()["status"], job.node.number, job.command)
    for options in ("", "--force"):
        with switched(node, block="1"):
            try:
                # The command itself starts on another node.
                node.shell(f"mosrun -3 -L setpe -off {options}", SOON)
            finally:
                configure(node, table)
            expect("the flags block and expel", 16, int(node.read("/proc/hpc/nodes/2/status")) & (16 | 128), 2)
        cluster.whole()


@scenario("member/switches", nodes=3, idle=True, slow=True)
def switches(cluster):
    """Switches take what they should and nothing else, and only from the administrator."""
    node = cluster[1]
    for name, good, bad in (("stay", "1", "2"), ("lstay", "1", "x"), ("block", "1", "-1"), ("quiet", "1", ""),
                            ("speed", "12345", "fast"), ("decay-interval", "2", "0"), ("slow-decay", "990", "1001"),
                            ("fast-decay", "900", "1001"), ("loadlimit", "300", "-1"), ("llimitmode", "2", "3"),
                            ("cpulimit", "150", "1.5"), ("climitmode", "1", "3"), ("maxguests", "7", "65536"),
                            ("silence_ms", "50000", "100001"), ("silence_ms", "60000", "1999"),
                            ("balance", "exec", "maybe"), ("cache", "off", "maybe")):
        with switched(node, **{name: good}):
            expect(name, good, node.read(ADMIN + name).strip(), 1)
            done = node.run(["sh", "-c", "echo '%s' > %s%s" % (bad, ADMIN, name)])
            if done["status"] == 0:
                raise Failed("it took %r" % bad, 1, ADMIN + name)
            expect(name, good, node.read(ADMIN + name).strip(), 1)
            done = node.run(["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-all", "sh", "-c",
                             "echo %s > %s%s" % (good, ADMIN, name)])
            if done["status"] == 0:
                raise Failed("it took it from somebody who is not the administrator", 1, ADMIN + name)


@scenario("member/split", nodes=3, idle=True, slow=True)
def split(cluster):
    """Both halves of a split cluster go on, and merge when the network heals."""
    with cluster[1].start([probe("pipe")]) as process, cluster[3].start([probe("compute")]) as alone:
        process.ready()
        alone.ready()
        process.move(2)
        cluster.cut(3)
        try:
            for number, other in ((1, 3), (2, 3), (3, 1), (3, 2)):
                cluster[number].until(about(other, "status"), r"^1$", SOON)
            process.alive()
            alone.alive()
            process.move("home")
            process.move(2)
        finally:
            cluster.heal(3)
        cluster.whole(SOON)
        process.move(3)
        alone.move(2)
        process.alive()
        alone.alive()
        for job in (process, alone):
            expect("exit status", 0, job.finish()["status"], job.node.number, job.command)


@scenario("member/crash", nodes=3, idle=True, long=True)
def crash(cluster):
    """A crash is noticed within seconds, and disturbs no process of other nodes."""
    with cluster[1].start([probe("pipe")]) as process:
        process.ready()
        process.move(2)
        cluster.kill(3)
        try:
            for number in (1, 2):
                cluster[number].until(about(3, "status"), r"^1$", SOON)
            process.alive()
        finally:
            cluster.start(3)
            cluster.whole()
        process.move(3)
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)


COUNTS = program_text("member/counts.py")


@scenario("member/other", nodes=3, alone=True, idle=True, long=True)
def other(cluster):
    """A node gossips with one that has other processors, and sends it nothing; of more processors a guest is told those of its home."""
    home = cluster[1]
    try:
        cluster.kill(3)
        cluster.start(3, "--without", "popcnt")
        cluster.whole()
        home.until(about(3, "fits"), "^processor$", SOON)
        # The last column has the names.
        nodes = home.user.must(["mosctl", "getnodes"]).splitlines()[1:]
        expect("what fits", ["yes", "yes", "processor"], [node.split()[-2] for node in nodes], 1, "mosctl getnodes")
        with home.start([probe("compute")]) as process:
            process.ready()
            expect("why it did not move", "processor lacks a feature", process.try_move(3)["migration"]["reason"], 1)
            process.alive()
            with switched(cluster[2], block=1), switched(home, balance="on"), home.start([probe("compute")]) as rival:
                rival.ready()
                home.until("/proc/%d/why" % process.pid, "(?m)^why: nowhere$", SOON)
        cluster.kill(3)
        cluster.start(3, "--cpus", "2")
        cluster.whole()
        with home.start(["python3", "-c", COUNTS]) as process:
            process.expect("^begins$", SOON)
            process.move(3)
            cluster[3].must(["taskset", "-p", "2", cluster[3].guests()[0]])
            expect("processors", "1 0", process.finish()["out"]["text"].splitlines()[-1], 1, process.command)
        # A process that is bound to a processor stays.
        with switched(cluster[3], balance="on"), cluster[3].start(["taskset", "1", probe("compute")]) as process:
            process.ready()
            cluster[3].until("/proc/%d/why" % process.pid, "(?m)^why: bound$", SOON)
    finally:
        if cluster.state(3) != "off":
            cluster.kill(3)
        cluster.start(3)
        cluster.whole()

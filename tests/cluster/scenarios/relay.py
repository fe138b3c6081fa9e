# SPDX-License-Identifier: GPL-2.0-only
"""Threads and families migrate from node to node in one move, without their memory at home."""

import contextlib
import functools

from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.scenario import add, scenario
from fixtures.families import Counters
from fixtures.faults import FAULT, arrivals, await_no_arrivals, points
from fixtures.mappings import PROMPTLY
from fixtures.room import MIB, started

PROGRAMS = {"threads": ["group"], "family": ["family"], "both": ["group", "family"]}


@contextlib.contextmanager
def armed(node, point):
    """Arm a fault point once, and disarm it afterwards."""
    node.write(FAULT, f"{point} 1")
    try:
        yield
    finally:
        node.write(FAULT, f"{point} 0")


@contextlib.contextmanager
def away(home, name, *args):
    """Start a probe and migrate it to node 2. It must end well."""
    with home.start([probe(name), *args]) as process:
        process.ready()
        process.move(2)
        process.alive()
        yield process
        done = process.finish()
        expect(f"exit status; stderr: {done['err']['text']}", 0, done["status"], 1, process.command)


def direct(program, cluster):
    """Each hop counts as one migration, and none of them returns memory to home."""
    home = cluster[1]
    with away(home, *program) as process, armed(home, "return-memory"):
        for source, target in ((2, 3), (3, 2)) * 3:
            before = int(process.proc("nmigs"))
            record = process.move(target)["migration"]
            expect("the route", [str(source), str(target)], [record["from"], record["to"]], 1, process.command)
            process.alive()
            expect("migrations", before + 1, int(process.proc("nmigs")), 1, process.command)
        expect("returns that were not attempted", 1, points(home)["return-memory"], 1, process.command)


def failing(program, cluster):
    """A relay that fails at any step leaves every member on the source node, and can be repeated."""
    home = cluster[1]
    with away(home, *program) as process:
        for node, point in ((1, "depart-copy"), (2, "leave-copy"), (3, "arrive-copy"), (3, "arrive-install"),
                            (1, "depart-commit"), (3, "arrive-commit"), (1, "depart-committed")):
            with armed(cluster[node], point):
                record = process.try_move(3)["migration"]
                expect(f"{point} is armed", 0, points(cluster[node])[point], node, process.command)
            expect(f"the result after {point}", ("failed", "2"), (record["result"], process.where()), 1, process.command)
            process.alive()
            await_no_arrivals(cluster[3], PROMPTLY)
        process.move(3)
        process.alive()
        expect("guests on the target", True, bool(arrivals(cluster[3])), 3, process.command)


for name, program in PROGRAMS.items():
    add(f"relay/{name}", f"{name}: each hop is one migration, without a return home",
        functools.partial(direct, program), nodes=3, cpus=2, slow=name != "family", debug=name == "both")
    add(f"relay/failing/{name}", f"{name}: a failed relay leaves all on the source node",
        functools.partial(failing, program), nodes=3, cpus=2, slow=name != "family", debug=name == "family")


@scenario("relay/writeback", nodes=3, cpus=2, slow=True)
def writeback(cluster):
    """Stores to System V memory reach home before a relay: the next node would not write them back."""
    home = cluster[1]
    # No member of this probe exits, so only the relay writes back.
    with away(home, "group", "attached") as process:
        with armed(home, "writeback"):
            process.try_move(3)
            expect("writeback is armed", 0, points(home)["writeback"], 1, process.command)
        expect("where it is", "2", process.where(), 1, process.command)
        process.move(3)
        process.alive()


@scenario("relay/stopped", nodes=3, cpus=2, slow=True)
def stopped(cluster):
    """A family with a stopped member stays on its node, and migrates after SIGCONT."""
    home = cluster[1]
    with Counters(home) as family:
        family.go(0, 2)
        member = family.children[1]
        home.must(["kill", "-STOP", str(member)])
        home.until(f"/proc/{member}/status", r"^State:\s*T", PROMPTLY)
        home.write(f"/proc/{family.children[0]}/goto", "3")
        home.until(f"/proc/{family.children[0]}/migration", "^reason: shm$", PROMPTLY)
        family.are(2, family.process.pid, *family.children)
        home.must(["kill", "-CONT", str(member)])
        family.go(0, 3)
        family.count(1, 2, 3)
        family.end(0, 0, 0)


@scenario("relay/everyone", nodes=3, cpus=2, slow=True)
def everyone(cluster):
    """Requests for all members of a family at once result in one migration."""
    home = cluster[1]
    with Counters(home) as family:
        members = [family.process.pid, *family.children]
        family.go(0, 2)
        home.shell("; ".join(f"echo 3 >/proc/{pid}/goto" for pid in members))
        family.are(3, *members)
        family.count(1, 2, 3)
        for pid in members:
            home.until(f"/proc/{pid}/goto", "^0$", PROMPTLY)
            expect(f"migrations of {pid}", "2", home.read(f"/proc/{pid}/nmigs").strip(), 1, family.process.command)
        family.end(0, 0, 0)


@scenario("relay/in-vdso", nodes=3, cpus=2, slow=True, debug=True)
def in_vdso(cluster):
    """A recall completes although one thread is in the vDSO while the others wait on a futex."""
    with away(cluster[1], "clock_threads") as process:
        for target in (3, 2, "home", 2) * 2:
            process.move(target, PROMPTLY)
            process.alive()


@scenario("relay/suspended", nodes=3, cpus=2, slow=True, debug=True)
def suspended(cluster):
    """A process migrates while the signal handler of a thread that polls the clock waits for another thread."""
    with away(cluster[1], "clock_threads", "suspend") as process:
        for target in (3, "home", 2):
            process.move(target, PROMPTLY)
        # The probe resumes its thread before this answer.
        process.alive()


@scenario("relay/in-getrandom", nodes=3, cpus=2, slow=True)
def in_getrandom(cluster):
    """Signals and migrations reach a thread that is always in the vDSO's getrandom()."""
    with away(cluster[1], "clock_threads", "suspend", "random") as process:
        for target in (3, "home", 2):
            process.move(target, PROMPTLY)
            process.alive()


def corner(name, cluster, arguments=()):
    """Run a case of probe-relay, which migrates itself."""
    cluster[1].must([probe("relay"), name, *arguments], 200)


CORNERS = {
    "thread-exits": "a thread that exits after a relay releases its robust mutex in shared memory",
    "member-killed": "a member that is killed after a relay releases its robust mutex",
    "member-stopped": "a stopped member's read() consumes nothing when its family is recalled",
    "temporary-mask": "epoll_pwait() fails with EINTR only after a handler has run",
}

for name, about in CORNERS.items():
    add(f"relay/{name}", about, functools.partial(corner, name), nodes=3, cpus=2,
        slow=name == "temporary-mask", debug=name == "member-killed")
add("relay/temporary-mask-brief", CORNERS["temporary-mask"],
    functools.partial(corner, "temporary-mask", arguments=["3"]), nodes=3, cpus=2)


RELAYED_MIB = 32


def received_at_home(cluster):
    return int(cluster[1].read("/sys/class/net/eth0/statistics/rx_bytes"))


@scenario("relay/bypass", nodes=3, debug=True)
def bypass(cluster):
    """The memory of a large process bypasses home, unless the target cannot reach the source."""
    with started(cluster, on=2) as job:
        job.run(f"malloc {RELAYED_MIB}")
        for target, is_direct in ((3, True), (2, False)):
            if not is_direct:
                cluster[target].write(FAULT, "open-lanes")
            before = received_at_home(cluster)
            record = job.process.move(target)["migration"]
            share = (received_at_home(cluster) - before) / (RELAYED_MIB * MIB)
            job.check(f"home has received {share:.1%}", True, share < 0.02 if is_direct else share > 1)
            job.check("all pages are counted", True, int(record["pages"]) >= RELAYED_MIB * 256)
            job.run("verify")
        job.finish()


@scenario("relay/bypass-fails", nodes=3, slow=True, debug=True)
def bypass_fails(cluster):
    """A process stays on its node if either end of a direct transfer fails."""
    with started(cluster, on=2) as job:
        job.run(f"malloc {RELAYED_MIB}")
        for node, point in ((2, "leave-copy"), (3, "lane"), (3, "arrive-copy"), (3, "arrive-install")):
            cluster[node].write(FAULT, point)
            job.check(point, "failed", job.process.try_move(3)["migration"]["result"])
            job.expect_on(2)
            job.run("verify")
            await_no_arrivals(cluster[3], 60)
        job.process.move(3)
        job.finish()


@scenario("relay/lanes", nodes=3, cpus=2, slow=True, debug=True)
def lanes(cluster):
    """Between nodes with two processors a large process travels on two lanes, in every direction."""
    def opened(node):
        names, values = (line.split() for line in node.read("/proc/net/snmp").splitlines() if line.startswith("Tcp:"))
        return int(values[names.index("ActiveOpens")])

    with started(cluster) as job:
        job.run("malloc 40", "touch 40", "share 2", "threads 2")
        for place, number in ((2, 2), (3, 3), ("home", 1)):
            receiver = cluster[number]
            with armed(receiver, "lane"):
                job.check("a lane fails", "failed", job.process.try_move(place)["migration"]["result"])
            job.run("verify", "meet")
            if number != 1:
                await_no_arrivals(receiver, 60)
            before = opened(receiver)
            pages = int(job.process.move(place)["migration"]["pages"])
            job.check("all pages are counted", True, pages >= 80 * 256)
            # Home may have idle connections for that.
            job.check("new connections", True, number == 1 or opened(receiver) - before >= 2)
            job.run("verify", "meet")
        for place, number in ((2, 2), ("home", 1)):
            with armed(cluster[number], "open-lanes"):
                job.process.move(place)
                job.check("the fault has occurred", 0, points(cluster[number])["open-lanes"])
            job.run("verify", "meet")
        # Shared pages that the process has not touched on a node are not mapped there.
        for place in (2, 3, "home", 2, "home"):
            job.process.move(place)
        job.finish()

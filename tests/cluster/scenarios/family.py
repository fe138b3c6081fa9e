# SPDX-License-Identifier: GPL-2.0-only
"""Processes that share memory and use it all the time: they move together, and accidents of one are none of the others'."""

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures import balance
from fixtures.families import Counters
from fixtures.mappings import PROMPTLY
from fixtures.matrix import add_routes

add_routes("family", cpus=2, slow=True, debug=True)


@scenario("family/redirected", nodes=3, cpus=2, slow=True, debug=True)
def redirected(cluster):
    """A stopped family that is ordered to one node, recalled and ordered to another moves there as a whole."""
    home = cluster[1]
    with Counters(home) as family:
        first = family.children[0]
        members = [family.process.pid, *family.children]
        # A family that has migrated is known to use its memory, also while it is stopped.
        family.go(0, 2)
        family.go(0, 0)
        home.must(["kill", "-STOP", *map(str, members)])
        home.until(f"/proc/{first}/status", r"^State:\s*T", PROMPTLY)
        home.shell(f"echo 3 >/proc/{first}/goto; echo home >/proc/{first}/goto")
        home.until(f"/proc/{first}/migration", "^reason: the process was recalled$", PROMPTLY)
        home.shell(f"echo 2 >/proc/{first}/goto; kill -CONT {' '.join(map(str, members))}")
        family.are(2, *members)
        family.count(1, 2, 3)
        family.end(0, 0, 0)


PAIR = program_text("family/pair.py")


@scenario("family/recalled", nodes=3, cpus=2, debug=True)
def recalled(cluster):
    """A stopped family returns as a whole when a recall replaces the order of the member that gathered it."""
    home = cluster[1]
    with home.start(["python3", "-c", PAIR, "leader"], tty=True) as process:
        process.expect(r"^away\r\n", PROMPTLY)
        members = [str(process.pid), home.shell(f"pgrep -P {process.pid}").strip()]
        expect("where it is", "2", process.where(), 1, process.command)
        home.must(["kill", "-STOP", *members])
        home.until(f"/proc/{process.pid}/status", r"^State:\s*T", PROMPTLY)
        home.shell(f"echo 3 >/proc/{process.pid}/goto; echo home >/proc/{process.pid}/goto")
        for pid in members:
            home.until(f"/proc/{pid}/where", "^0$", PROMPTLY)
        home.must(["kill", "-CONT", *members])
        process.type("\n")
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("family/rivals", nodes=3, cpus=2, debug=True)
def rivals(cluster):
    """Members with orders to different nodes keep sharing their memory."""
    cluster[1].must(["python3", "-c", PAIR, "rivals"], 200)


@scenario("family/together", nodes=3, cpus=2)
def together(cluster):
    """Whichever of them is told to go takes the others along, there, on and home."""
    with Counters(cluster[1]) as family:
        for child, node in enumerate((2, 3, 0)):
            family.go(child, node)
            family.count(1, 2, 3)
        family.end(0, 0, 0)


@scenario("family/born", nodes=3, cpus=2, slow=True)
def born(cluster):
    """A process that is away makes children who share its memory: they stay there, and move together from then on."""
    home = cluster[1]
    with Counters(home, born=2) as family:
        family.are(2, family.process.pid, *family.children)
        moves = {home.read("/proc/%d/nmigs" % pid).strip() for pid in (family.process.pid, *family.children)}
        expect("has it moved for that?", {"0", "1"}, moves, 1, family.process.command)
        family.count(1, 2, 3)
        for child, node in enumerate((3, 0, 2)):
            family.go(child, node)
            family.count(1, 2, 3)
        family.end(0, 0, 0)


@scenario("family/killed", cpus=2, debug=True)
def killed(cluster):
    """One of them is killed while they are away, and while they come home: the others go on."""
    home = cluster[1]
    with Counters(home, alive=2) as family:
        family.go(0, 2)
        first, second, third = family.children
        home.must(["kill", "-KILL", str(first)])
        # Its guest can count until the signal has arrived there.
        home.until(f"/proc/{first}/status", r"^State:\s*Z", LONG)
        family.count(2, 3)
        home.shell("echo home >/proc/%d/goto; kill -TERM %d" % (family.process.pid, second))
        family.are(0, family.process.pid, third)
        family.end(-15, -9, 0)


@scenario("family/resting", nodes=3, cpus=2)
def resting(cluster):
    """An order that arrives while the family rests is carried out, although its process is blocked."""
    home = cluster[1]
    with Counters(home) as family:
        parent = family.process.pid
        home.shell(f"""echo 2 >/proc/{family.children[0]}/goto
            until read -r node </proc/{parent}/where && [ "$node" = 2 ]; do :; done
            echo 3 >/proc/{parent}/goto""")
        family.are(3, parent)
        family.count(1, 2, 3)
        family.end(0, 0, 0)


NAMED = program_text("family/named.py")
BLOCK = "/dev/shm/openmosix-test"


@scenario("family/named", cpus=2, slow=True)
def named(cluster):
    """Others who open what it shares wait until it is home, and find what it has stored; so do those who come later."""
    home = cluster[1]

    def count():
        return int.from_bytes(bytes.fromhex(home.shell("head -c8 %s | od -An -tx1" % BLOCK)), "little")

    with home.start(["python3", "-c", NAMED], tty=True) as process:
        process.expect(r"^workers \d+ \d+\r\n", PROMPTLY)
        worker = home.shell("pgrep -P %d" % process.pid).split()[-1]
        for _ in range(2):
            home.write("/proc/%s/goto" % worker, "2")
            home.until("/proc/%s/where" % worker, r"^2$", LONG)
            before = count()
            home.until("/proc/%s/where" % worker, r"^0$", LONG)
            until(lambda: "the counter is still %d" % count(), lambda old=before: old < count())
        home.write("/proc/%s/goto" % worker, "2")
        home.until("/proc/%s/where" % worker, r"^2$", LONG)
        process.type("\n")
        process.expect(r"^counted True\r\n", PROMPTLY)
        expect("exit status", 0, process.finish()["status"], 1, process.command)
    expect("is there what it has stored?", True, count() >= before, 1, BLOCK)
    home.must(["rm", BLOCK])


TURNS = """perl -e 'shmread(shift, $turns, 0, 8) or die $!; print unpack("Q", $turns)' %s"""


@scenario("family/attached", cpus=2, debug=True)
def attached(cluster):
    """Memory of shmget() goes along: who attaches it waits until it is home, and so it is there when all have ended"""
    home = cluster[1]
    with home.start([probe("family"), "attached"]) as process:
        process.ready()
        # Its creator is the fifth column.
        memory = home.shell("awk '$5 == %d { print $2 }' /proc/sysvipc/shm" % process.pid).strip()
        try:
            process.move(2)
            process.alive()
            turns = int(home.shell(TURNS % memory))
            expect("the members have counted", True, turns > 0, 1, process.command)
            home.until("/proc/%d/where" % process.pid, r"^0$", PROMPTLY)
            process.move(2)
            process.alive()
            expect("exit status", 0, process.finish()["status"], 1, process.command)
            expect("is there what they have stored?", True, turns < int(home.shell(TURNS % memory)), 1, process.command)
        finally:
            home.must(["ipcrm", "-m", memory])


TWICE = program_text("family/twice.py")


@scenario("family/twice", cpus=2)
def twice(cluster):
    """Memory that a process maps twice, in parts, goes along as one, and a new window shows what is in it."""
    with cluster[1].start(["python3", "-c", TWICE], tty=True) as process:
        process.expect(r"^ready\r\n", PROMPTLY)
        for node in (2, "home", 2):
            process.move(node)
            process.type("?\n")
            process.expect(r"^same True\r\n", PROMPTLY)
        process.type("\n")
        expect("exit status", 0, process.finish()["status"], 1, process.command)


STRANGER = program_text("family/stranger.py")


@scenario("family/stranger", cpus=2)
def stranger(cluster):
    """Memory that others have open keeps a process at home that uses it, and says so."""
    home = cluster[1]
    with home.start(["python3", "-c", STRANGER], tty=True) as process:
        process.expect(r"^ready\r\n", 60)
        record = process.try_move(2)
        expect("why it stays", "monkey", record["migration"].get("reason"), 1, process.command)
        expect("where it is", "0", process.where(), 1, process.command)


@scenario("family/balanced", cpus=2, alone=True, slow=True)
def balanced(cluster):
    """The balancer sends them as one, if others have to stay where they are."""
    with balance.balanced(cluster), balance.burning(cluster[1], 4, "echo 1 >/proc/$$/lock;"), \
            Counters(cluster[1], pause=0.001) as family:
        family.are("[23]", *family.children)
        family.are(cluster[1].read("/proc/%d/where" % family.children[0]).strip(), *family.children)
        family.count(1, 2, 3)
        family.end(0, 0, 0)

# SPDX-License-Identifier: GPL-2.0-only
"""Processes that share memory and use it all the time: they move together, and accidents of one are none of the others'."""

from clustertest.failed import expect
from clustertest.kit import probe
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures import balance
from fixtures.families import Counters
from fixtures.mappings import PROMPTLY
from fixtures.matrix import add_routes

add_routes("family", cpus=2, debug=True)


@scenario("family/redirected", nodes=3, cpus=2, debug=True)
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


# Two members that give their own orders. meet() checks that they still share their memory.
PAIR = """
import mmap, os, sys, time
PAGES = range(4096, 1 << 16, 4096)
memory = mmap.mmap(-1, 1 << 16)
for page in PAGES:
    memory[page] = 7
child = os.fork()
mine, other = (0, 1) if child else (1, 0)
def meet():
    memory[mine] += 1
    end = time.monotonic() + 40
    while memory[other] < memory[mine]:
        assert time.monotonic() < end, "the other member's store is lost"
        time.sleep(0.001)
    assert all(memory[page] == 7 for page in PAGES), "a page has lost its content"
def go(node):
    with open("/proc/self/goto", "w") as goto:
        goto.write(node)
"""

LEADER = PAIR + """
meet()
if child:
    go("2")
meet()
if child:
    print("away", flush=True)
    sys.stdin.readline()
meet()
assert not child or os.waitpid(child, 0)[1] == 0
"""


@scenario("family/recalled", nodes=3, cpus=2, debug=True)
def recalled(cluster):
    """A stopped family returns as a whole when a recall replaces the order of the member that gathered it."""
    home = cluster[1]
    with home.start(["python3", "-c", LEADER], tty=True) as process:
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


# The second order comes while the first member gathers the family.
RIVALS = PAIR + """
for delay in (0.01, 0.03, 0.1, 0.2):
    meet()
    time.sleep(0 if child else delay)
    go("3" if child else "2")
    meet()
    go("home")
meet()
assert not child or os.waitpid(child, 0)[1] == 0
"""


@scenario("family/rivals", nodes=3, cpus=2, debug=True)
def rivals(cluster):
    """Members with orders to different nodes keep sharing their memory."""
    cluster[1].must(["python3", "-c", RIVALS], 200)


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


# Its objects have descriptors and names: a counter with a lock, and a block that others may open.
NAMED = """
import multiprocessing, sys, time
from multiprocessing import resource_tracker, shared_memory
def work(counter, block):
    while True:
        with counter.get_lock():
            if counter.value < 0:
                return
            counter.value += 1
            block.buf[:8] = counter.value.to_bytes(8, "little")
        time.sleep(0.001)
if __name__ == "__main__":
    context = multiprocessing.get_context("fork")
    counter = context.Value("q", 0)
    block = shared_memory.SharedMemory("openmosix-test", create=True, size=100000)
    resource_tracker.unregister(block._name, "shared_memory")
    workers = [context.Process(target=work, args=(counter, block)) for _ in range(2)]
    for worker in workers:
        worker.start()
    print("workers", *[worker.pid for worker in workers], flush=True)
    sys.stdin.readline()
    with counter.get_lock():
        last, counter.value = counter.value, -1
    for worker in workers:
        worker.join()
    print("counted", last == int.from_bytes(block.buf[:8], "little") > 0, flush=True)
"""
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
    home, turns = cluster[1], 0
    with home.start([probe("family"), "attached"]) as process:
        process.ready()
        # Its creator is the fifth column.
        memory = home.shell("awk '$5 == %d { print $2 }' /proc/sysvipc/shm" % process.pid).strip()
        try:
            for _ in range(2):
                process.move(2)
                process.alive()
                before, turns = turns, int(home.shell(TURNS % memory))
                expect("do they go on?", True, before < turns, 1, process.command)
                home.until("/proc/%d/where" % process.pid, r"^0$", PROMPTLY)
            process.move(2)
            process.alive()
            expect("exit status", 0, process.finish()["status"], 1, process.command)
            expect("is there what they have stored?", True, turns < int(home.shell(TURNS % memory)), 1, process.command)
        finally:
            home.must(["ipcrm", "-m", memory])


# As some compilers write code: one window writes, another one shows that, and there are new ones now and then.
TWICE = """
import mmap, os, select, sys, time
memory = os.memfd_create("twice")
os.truncate(memory, 1 << 20)
writes, shows, turn = mmap.mmap(memory, 1 << 16), mmap.mmap(memory, 1 << 17, prot=mmap.PROT_READ), 0
print("ready", flush=True)
while True:
    while not select.select([sys.stdin], [], [], 0)[0]:
        turn += 1
        writes[turn % 65536] = turn % 251
        assert shows[turn % 65536] == turn % 251
        time.sleep(0.001)
    if not sys.stdin.readline().strip():
        break
    with mmap.mmap(memory, 1 << 16) as window:
        print("same", window[:] == writes[:] == shows[:1 << 16], flush=True)
"""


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


# Another process has the memory open, which it does not map.
STRANGER = """
import mmap, os, sys, time
memory, parent = os.memfd_create("shared"), os.getpid()
os.truncate(memory, 4096)
if not os.fork():
    while os.getppid() == parent:
        time.sleep(0.1)
    os._exit(0)
place = mmap.mmap(memory, 4096)
print("ready", flush=True)
while not place[0]:
    place[1] = (place[1] + 1) % 256
    time.sleep(0.001)
"""


@scenario("family/stranger", cpus=2)
def stranger(cluster):
    """Memory that others have open keeps a process at home that uses it, and says so."""
    home = cluster[1]
    with home.start(["python3", "-c", STRANGER], tty=True) as process:
        process.expect(r"^ready\r\n", 60)
        record = process.try_move(2)
        expect("why it stays", "monkey", record["migration"].get("reason"), 1, process.command)
        expect("where it is", "0", process.where(), 1, process.command)


@scenario("family/balanced", cpus=2, alone=True)
def balanced(cluster):
    """The balancer sends them as one, if others have to stay where they are."""
    with balance.balanced(cluster), balance.burning(cluster[1], 4, "echo 1 >/proc/$$/lock;"), Counters(cluster[1]) as family:
        family.are("[23]", *family.children)
        family.are(cluster[1].read("/proc/%d/where" % family.children[0]).strip(), *family.children)
        family.count(1, 2, 3)
        family.end(0, 0, 0)

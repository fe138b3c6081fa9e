# SPDX-License-Identifier: GPL-2.0-only
"""The life of a migrated process: what home sees, stops, tracing, privileges, many at once."""

import contextlib
import functools
import re

from clustertest.failed import Failed, expect
from clustertest.kit import probe, program_text
from clustertest.patience import until
from clustertest.scenario import add, scenario
from fixtures.members import ADMIN
from fixtures.processes import NR_CLOCK_NANOSLEEP, PROMPTLY, TRACER


def available(node):
    """MiB of memory that programs could have."""
    return int(re.search(r"MemAvailable:\s*(\d+)", node.read("/proc/meminfo")).group(1)) // 1024


@scenario("life/freed", slow=True)
def freed(cluster):
    """The memory of a process that is away is free at home, where its size is still seen."""
    home = cluster[1]
    with home.start([probe("memory"), "128"]) as process:
        process.ready()

        def resident():
            return int(re.search(r"VmRSS:\s*(\d+)", process.proc("status")).group(1)) // 1024
        if resident() < 100:
            raise Failed("it has only %d MiB" % resident(), 1, process.command)
        before = available(home)
        process.move(2)
        process.alive()
        if resident() < 100:
            raise Failed("home shows only %d MiB" % resident(), 1, process.command)
        until(lambda: "%d MiB are available, %d before the move" % (available(home), before),
              lambda: available(home) >= before + 90, PROMPTLY)
        guests = cluster[2].guests()
        expect("guests on node 2", 1, len(guests), 2, "ls /proc/hpc/remote")
        expect("its control group", "0::/openmosix.slice\n", cluster[2].read("/proc/%s/cgroup" % guests[0]), 2)
        expect("where the guest is from", "1", cluster[2].read("/proc/hpc/remote/%s/from" % guests[0]).strip(), 2)
        identity = cluster[2].read("/proc/hpc/remote/%s/identity" % guests[0]).split()
        expect("identity of the guest", [str(process.pid), "probe-memory"], identity, 2)
        ids = re.search(r"NSpid:\s*(.*)", cluster[2].read("/proc/%s/status" % guests[0])).group(1).split()
        expect("ids of the guest", [guests[0], str(process.pid)], ids, 2)
        statm = cluster[2].read("/proc/hpc/remote/%s/statm" % guests[0])
        expect("statm of the guest", cluster[2].read("/proc/%s/statm" % guests[0]), statm, 2)
        stats = dict(fact.split("=") for fact in cluster[2].read("/proc/hpc/remote/%s/stats" % guests[0]).split())
        names = ["utime", "cutime", "nice", "state", "vsize", "rss", "nswap", "cnswap", "age"]
        expect("facts of the guest", names, list(stats), 2)
        pages = [int(number) for number in statm.split()]
        expect("memory of the guest", [pages[0] * 4096, pages[1]], [int(stats["vsize"]), int(stats["rss"])], 2)
        if pages[1] < 100 << 8:
            raise Failed("the guest has only %d pages" % pages[1], 2, process.command)
        process.move("home")
        process.alive()
        cluster[2].until_empty("/proc/hpc/remote", PROMPTLY)
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("life/seen", nodes=3)
def seen(cluster):
    """What home tells about a process: where, nmigs, goto, migration; ps still shows it."""
    home = cluster[1]
    with home.start([probe("compute")]) as process:
        process.ready()
        expect("where", "0", process.where(), 1)
        expect("nmigs", "0", process.proc("nmigs"), 1)
        for count, hop, where in ((1, "2", "2"), (2, "3", "3"), (3, "home", "0"), (4, "3", "3"), (5, "0", "0")):
            record = process.move(hop)["migration"]
            expect("where", where, process.where(), 1)
            expect("nmigs", str(count), process.proc("nmigs"), 1)
            expect("goto", "0", process.proc("goto"), 1)
            expect("the record's result", "ok", record.get("result"), 1)
            expect("the record's target", True, record.get("to") in (where, "1" if where == "0" else where), 1)
            missing = {"from", "to", "stage", "result", "reason", "pages", "bytes", "prepare_us", "freeze_us",
                       "copy_us", "commit_us", "total_us"} - set(record)
            expect("missing in the record", set(), missing, 1)
            for number in (2, 3):
                cluster[number].until("/proc/hpc/remote", r"^\d+$" if where == str(number) else r"\A\Z", PROMPTLY)
            process.alive()
        process.move(2)
        line = home.must(["ps", "-o", "pid=,comm=", "-p", str(process.pid)]).split()
        expect("ps", [str(process.pid), "probe-compute"], line, 1)
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("life/nice", nodes=3)
def nice(cluster):
    """A guest is as nice as its process at home, and never comes before what belongs to its node."""
    home = cluster[1]
    with home.start(["nice", "-n", "7", probe("compute")]) as process:
        process.ready()
        process.move(2)

        def there(wanted, node=2):
            guest = cluster[node].guests()[0]
            cluster[node].until("/proc/hpc/remote/%s/stats" % guest, r"\bnice=%d\b" % wanted, PROMPTLY)
        there(7)
        for at_home, away in ((12, 12), (-5, 0), (3, 3)):
            home.must(["renice", "-n", str(at_home), "-p", str(process.pid)])
            there(away)
        home.must(["chrt", "--idle", "-p", "0", str(process.pid)])
        there(19)
        home.must(["chrt", "--other", "-p", "0", str(process.pid)])
        process.move(3)
        there(3, 3)
        process.move("home")
        expect("nice at home", "3", home.must(["ps", "-o", "ni=", "-p", str(process.pid)]).strip(), 1)
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("life/crossing")
def crossing(cluster, rounds=1):
    """Two nodes are home and guest for each other's processes at once."""
    with cluster[1].start([probe("pipe")]) as one, cluster[2].start([probe("pipe")]) as two:
        for process in (one, two):
            process.ready()
        for _ in range(rounds):
            one.move(2)
            two.move(1)
            one.alive()
            two.alive()
            one.move("home")
            two.move("home")
            one.alive()
        for process in (one, two):
            expect("exit status", 0, process.finish()["status"], process.node.number, process.command)


add("life/crossing-often", "Processes of two nodes change places five times", functools.partial(crossing, rounds=5),
    slow=True, debug=True)


@scenario("life/many", nodes=3, alone=True, long=True)
def many(cluster):
    """Fourteen processes of all kinds, away at the same time and coming home again."""
    home = cluster[1]
    names = ("compute", "pipe", "tcp", "sleep", "siginfo", "restart", "interrupt", "altstack", "append", "mapfile", "heap", "paths", "stack",
             "fork")
    with contextlib.ExitStack() as ends_all:
        processes = [ends_all.enter_context(home.start([probe(name)])) for name in names]
        for process in processes:
            process.ready()
        for hop in (2, 3, "home"):
            for process in processes:
                process.move(hop)
            for process in processes:
                process.alive(300)
        for process in processes:
            expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("life/state", nodes=3, long=True)
def state(cluster):
    """One that computes runs in /proc/PID, on its way too, as nice as it is; one that sleeps, sleeps, and is no load."""
    home = cluster[1]

    def states(process, hops):
        seen = set()
        for hop in hops:
            home.must(["sh", "-c", "echo %s > /proc/%d/goto" % (hop, process.pid)])
            script = r"for i in $(seq 300); do sed -E 's/.*\) (.) ([^ ]+ ){15}([^ ]+) .*/\1 \3/' /proc/%d/stat; done"
            seen |= set(home.shell(script % process.pid, 180).splitlines())
            home.until("/proc/%d/where" % process.pid, "^%s$" % hop, PROMPTLY)
        return seen
    with home.start(["sh", "-c", "echo begun; while :; do :; done"]) as process:
        process.expect("^begun$")
        expect("states of a program that computes", {"R 0"}, states(process, (2, 3, 0, 2)), 1, process.command)
        expect("where a program sleeps that computes elsewhere", "0", process.proc("wchan"), 1, process.command)
    with home.start(["sleep", "1000"]) as process:
        states(process, (3,))
        home.until("/proc/%d/status" % process.pid, r"^State:\s*S", PROMPTLY)
        home.until("/proc/%d/wchan" % process.pid, "nanosleep|restart_syscall", PROMPTLY)
        cluster[3].until("/proc/%s/status" % cluster[3].guests()[0], r"^State:\s*I", PROMPTLY)


WAITER = program_text("life/waiter.py")


@scenario("life/timeout", idle=True, slow=True)
def timeout(cluster):
    """A wait for a time ends at that time, though the process leaves home in the middle of it."""
    with cluster[1].start(["python3", "-c", WAITER]) as process:
        process.expect("half")
        process.move(2)
        expect("how the wait ended", "half\nexpired\n", process.finish()["out"]["text"], 1)


@scenario("life/traced")
def traced_calls(cluster):
    """Who traces system calls at home sees those of a process that is away."""
    home, tracing = cluster[1], "/sys/kernel/tracing"
    home.shell("mountpoint -q %s || mount -t tracefs tracefs %s" % (tracing, tracing))
    event = tracing + "/events/syscalls/sys_%s_getppid/enable"
    program = "import os, time\nwhile True: os.getppid(), time.sleep(0.05)"
    with cluster[1].start(["python3", "-c", program]) as process:
        process.move(2)
        try:
            for side in ("enter", "exit"):
                home.write(event % side, "1")
            for called in (r"sys_getppid\(\)", "sys_getppid -> 0x"):
                home.until(tracing + "/trace", r"(?m)-%d +\[.*\b%s" % (process.pid, called))
        finally:
            for side in ("enter", "exit"):
                home.write(event % side, "0")
            home.write(tracing + "/trace", "")


PAID = program_text("life/paid.py")


@scenario("life/unpaid", slow=True)
def unpaid(cluster):
    """The processor time that moves cost is not the program's."""
    with cluster[1].start(["python3", "-c", PAID], tty=True) as process:
        def used():
            process.type("\n")
            return int(process.expect(r"used \d+\r\n", 60).split()[-1])
        shares = {2: [], "home": []}
        for hop in (2, "home") * 2:
            before = used()
            frozen_ns = 1000 * int(process.move(hop)["migration"]["freeze_us"])
            shares[hop].append((used() - before) / frozen_ns)
        # A stall of the node inflates one sample; wrong accounting inflates all of a direction.
        if any(min(samples) > 1 / 4 for samples in shares.values()):
            raise Failed("shares of the freeze time that it paid: %s" % shares, 1, process.command)


SLEEPER = program_text("life/sleeper.py")


@contextlib.contextmanager
def stopped_away(cluster):
    """A process that is stopped away from home, in another call than that in which it left."""
    home = cluster[1]
    with home.start(["python3", "-c", SLEEPER]) as process:
        process.expect("waits")
        process.move(2)
        home.must(["kill", "-USR1", str(process.pid)])
        process.expect("sleeps")
        home.until("/proc/%d/syscall" % process.pid, r"^%d " % NR_CLOCK_NANOSLEEP)
        home.must(["kill", "-STOP", str(process.pid)])
        home.until("/proc/%d/status" % process.pid, r"^State:\s*T", PROMPTLY)
        expect("where it is stopped", "2", process.where(), 1)
        yield process


@scenario("life/stopped/traced", debug=True)
def stopped_traced(cluster):
    """Who attaches to a process that is stopped away from home finds the registers that it has, and lets it go on."""
    home = cluster[1]
    with stopped_away(cluster) as process:
        place = process.proc("syscall").split()[-2:]
        said = home.must(["python3", "-c", TRACER, str(process.pid)], 120).split()
        expect("call, and the code that made it", [str(NR_CLOCK_NANOSLEEP), "0f05"], said[:2], 1, "tracer")
        expect("stack and instruction pointer, as /proc/PID/syscall has had them", said[2:], place, 1)
        expect("where it is traced", "0", process.where(), 1)
        home.until("/proc/%d/status" % process.pid, r"^State:\s*T", PROMPTLY)
        home.must(["kill", "-CONT", str(process.pid)])
        # Interrupted by the stop, it goes on by restart_syscall().
        home.until("/proc/%d/syscall" % process.pid, r"^(219|%d) " % NR_CLOCK_NANOSLEEP)
        home.must(["kill", str(process.pid)])
        expect("exit status", -15, process.finish(60)["status"], 1, process.command)


AUTOPSY = program_text("life/autopsy.py")


@scenario("life/stopped/dumped")
def stopped_dumped(cluster):
    """A signal that ends a process with a core dump, which came while it was stopped away, dumps what it was in."""
    home, pattern = cluster[1], "/proc/sys/kernel/core_pattern"
    before = home.read(pattern)
    home.write(pattern, "/tmp/core.%p")
    try:
        with stopped_away(cluster) as process:
            for name in ("QUIT", "CONT"):
                home.must(["kill", "-" + name, str(process.pid)])
            expect("exit status", -3, process.finish(120)["status"], 1, process.command)
            said = home.must(["python3", "-c", AUTOPSY, "/tmp/core.%d" % process.pid])
            expect("call, and the code that made it", "%d 0f05\n" % NR_CLOCK_NANOSLEEP, said, 1, "core dump")
    finally:
        home.write(pattern, before)
        home.shell("rm -f /tmp/core.*")


PARENT = program_text("life/parent.py")


@scenario("life/stopped/home")
def stopped_home(cluster):
    """A process that is stopped comes home when it is told to, and goes on being stopped: its parent notices nothing."""
    home = cluster[1]
    with home.user.start(["python3", "-c", PARENT]) as parent:
        child = parent.expect(r"^child (\d+)$").split()[1]
        ways = ((home, "/proc/%s/goto" % child, "home"), (cluster[2], ADMIN + "expel", "1"), (home, ADMIN + "bring", "1"))
        for turn, (node, name, on) in enumerate(ways):
            home.user.must(["migrate", child, "2"])
            home.must(["kill", "-STOP", child])
            parent.expect(r"^stopped 19 %d$" % (2 * turn + 1))
            try:
                # The last two wait until it is home.
                node.must(["timeout", str(PROMPTLY), "sh", "-c", "echo %s > %s" % (on, name)])
                home.until("/proc/%s/where" % child, "^0$", PROMPTLY)
            finally:
                if name.startswith(ADMIN):
                    node.write(name, "0")
            home.until("/proc/%s/status" % child, r"(?m)^State:\s*T", PROMPTLY)
            home.must(["kill", "-CONT", child])
            parent.expect(r"^goes on 18 %d$" % (2 * turn + 2))
        home.must(["kill", "-USR1", child])
        parent.expect("^ended 7 %d$" % (2 * len(ways) + 1))
        expect("exit status", 0, parent.finish(PROMPTLY)["status"], 1, parent.command)


@scenario("life/stopped/recalled", nodes=3)
def stopped_recalled(cluster):
    """A recall of a stopped process replaces an earlier order, which would wait for SIGCONT."""
    home = cluster[1]
    with stopped_away(cluster) as process:
        goto = "/proc/%d/goto" % process.pid
        home.write(goto, "3")
        home.write(goto, "home")
        home.until("/proc/%d/where" % process.pid, "^0$", PROMPTLY)
        home.until("/proc/%d/status" % process.pid, r"(?m)^State:\s*T", PROMPTLY)
        home.must(["kill", "-CONT", str(process.pid)])
        process.move(3)
        expect("migrations", "3", process.proc("nmigs"), 1, process.command)


@scenario("life/clock", nodes=3)
def clock(cluster):
    """The time of day is home's, even if the clock of the visited node is wrong."""
    now = "import time; time.clock_settime(time.CLOCK_REALTIME, time.time() %s 1000.3)"
    cluster[2].must(["python3", "-c", now % "+"])
    try:
        with cluster[1].start([probe("clocks")]) as process:
            process.ready()
            for hop in (2, 3, 2, "home"):
                process.move(hop)
                process.alive()
            result = process.finish()
            expect("exit status; stderr: %s" % result["err"]["text"], 0, result["status"], 1, process.command)
    finally:
        cluster[2].must(["python3", "-c", now % "-"])


USER = 1000
PLAIN, SETUID = "/tmp/plain-sleep", "/tmp/setuid-sleep"


@contextlib.contextmanager
def sleeper(node, program, mode):
    """A program that sleeps has this mode; afterwards it is gone."""
    node.shell("install -m %s $(command -v sleep) %s" % (mode, program))
    try:
        yield
    finally:
        node.must(["rm", program])


@scenario("life/privileged")
def privileged(cluster):
    """An order is forgotten by a program that has privileges of its own, or cannot be read."""
    home = cluster[1]
    order = "echo exec 2 > /proc/$$/goto; exec %s 600"
    programs = {PLAIN: "0755", SETUID: "4755", "/tmp/setgid-sleep": "2755", "/tmp/secret-sleep": "0711"}
    for program, mode in programs.items():
        with sleeper(home, program, mode), home.start(["sh", "-c", order % program], user=USER) as process:
            if program == PLAIN:
                home.until("/proc/%d/where" % process.pid, "^2$", PROMPTLY)
                continue
            home.until("/proc/%d/migration" % process.pid, "(?s)result: failed.*reason: .*privileges", PROMPTLY)
            expect("where", "0", process.where(), 1, program)
            expect("goto", "0", process.proc("goto"), 1, program)
            expect("nmigs", "0", process.proc("nmigs"), 1, program)


# The order is given before or after the program begins, and so is the answer of the node. Who had left before that
# comes home first.
PAUSES = "0 0 0 0.001 0.002 0.003 0.005 0.01"
RACERS = program_text("life/racers.sh")


@scenario("life/privileged/race")
def privileged_race(cluster):
    """An order that is on its way when a program with privileges begins is forgotten, too."""
    home = cluster[1]
    with sleeper(home, SETUID, "4755"), home.start(["sh", "-c", RACERS, SETUID, *PAUSES.split()], user=USER) as shell:
        racers = [shell.expect(r"^racer \d+\n").split()[1] for _ in PAUSES.split()]
        # They would have left by now: who was told after them is there.
        with home.start(["sleep", "600"]) as later:
            later.move(2)
        for pid in racers:
            for name in ("where", "goto"):
                expect(name, "0", (home.read("/proc/%s/%s" % (pid, name)) or "gone").strip(), 1, SETUID)


@scenario("life/own-request")
def own_request(cluster):
    """A process that sends itself away continues there, although another request has preceded its own."""
    script = program_text("life/own_request.py")
    expect("its nodes", "2\n" * 10, cluster[1].must(["python3", "-SIc", script, "10"], 300), 1, script)

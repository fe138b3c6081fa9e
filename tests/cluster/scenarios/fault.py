# SPDX-License-Identifier: GPL-2.0-only
"""Failures: whatever goes wrong before COMMIT, the process runs on where it was; after it, nothing is left behind."""

import contextlib
import functools
import signal

from clustertest.failed import Failed, expect
from clustertest.kit import probe, program_text
from clustertest.patience import until
from clustertest.scenario import add, same, scenario
from fixtures.faults import FAULT, SHORT, SILENCE, copying, points, reference, restore, shortened
from fixtures.members import log_says
from fixtures.processes import NR_CLOCK_NANOSLEEP, TRACER

PROMPTLY = 60    # seconds until everybody has noticed the end of a process, or of a connection

# Points whose fault is that of a link in use: the process may end, as it does when a peer is lost.
MAY_END = {"send", "receive", "fetch", "call", "depart-committed", "arrive-committed"}

# Points at which no migration fails. The scenarios in files/, start/, homefiles/, relay/ and checkpoint/faults
# reach them.
OTHER_POINTS = {"file-reply", "file-writeback", "file-commit", "file-slow-commit", "file-vanish", "checkpoint-copy", "restart-copy",
                "start-join", "start-commit", "fetch-stall", "open-lanes", "lane"}

# Where the process is before, and where it is asked to go.
WAYS = {"there": ((), "2"), "back": (("2",), "home"), "third": (("2",), "3")}

# The points that each way has reached.
REACHED = {}


def strike(point, struck, way, cluster, program=("memory", "4")):
    """One move with one fault armed on one node. Whether the fault was reached."""
    home, (hops, target), argv = cluster[1], WAYS[way], [probe(program[0]), *program[1:]]
    command = "echo %s > %s on node %d, process goes %s" % (point, FAULT, struck, way)
    # The last fault may have met a link between two nodes: they have to find each other again.
    cluster.whole()
    with home.start(argv) as process:
        process.ready()
        for hop in hops:
            process.move(hop)
        before = process.where()
        cluster[struck].write(FAULT, "%s 1" % point)
        try:
            record = process.try_move(target, 90)
            died = process.where() is None or dead(process)
            if not died:
                died = not verified(process)
        finally:
            reached = points(cluster[struck])[point] == 0
            cluster[struck].write(FAULT, "%s 0" % point)
        if not died and not has_page_stream(process):
            # The guest runs until the deputy next uses the stream.
            await_death(process, "it has lost its page stream")
            died = True
        if died:
            if not reached or point not in MAY_END:
                raise Failed("the process did not survive: %s" % record["why"], 1, command)
            status = process.finish(PROMPTLY)["status"]
            if status >= 0:
                raise Failed("it ended with status %d, as if by itself" % status, 1, command)
        elif record["why"]:
            if not reached:
                raise Failed("the fault was not reached, but the move failed: %s" % record["why"], 1, command)
            expect("where the process is after the failed move", before, process.where(), 1, command)
            if not record["migration"].get("reason") or record["migration"].get("result") != "failed":
                raise Failed("the record does not say why: %s" % record["migration"], 1, command)
            cluster.whole()
            process.move(target)   # without the fault it must go
            process.alive()
        if not died:
            same(home, command, reference(cluster, argv), process.finish())
    for node in cluster.nodes.values():
        node.until_empty("/proc/hpc/remote", PROMPTLY)
    return reached


def dead(process):
    """Whether the process has ended, reaped or not."""
    return (process.proc("status") or "State: Z").partition("State:")[2].split()[0] in "ZX"


def await_death(process, cause):
    """Wait until the process has ended. Unlike finish(), this does not tell a probe to exit."""
    until(lambda: f"the process still exists: {cause}", lambda: dead(process), PROMPTLY)


def has_page_stream(process):
    """Return whether home can read the memory of the process, which holds its command line."""
    return bool(process.proc("cmdline"))


def verified(process):
    """Whether the process gives a sign of life; if it has ended, it does not. A wrong state is a failure."""
    try:
        process.alive()
        return True
    except Failed as error:
        # An exiting process closes its pipes before it becomes a zombie.
        await_death(process, error.text)
        return False


def passing(point, way):
    """Return the nodes that may pass a fault point on a way. By default, all that take part."""
    nodes = (1, 2, 3) if way == "third" else (1, 2)
    if point in OTHER_POINTS:
        return ()
    if point.startswith(("depart-", "arrive-")) and way == "back":
        return ()
    if point.startswith("arrive-"):
        return nodes[-1:]
    if point.startswith("depart-") or point in ("call", "replay", "return-memory", "writeback"):
        return (1,)
    return {"leave-copy": (2,), "birth": ()}.get(point, nodes)


def all_points(way, cluster, program=("memory", "4")):
    """Each point, on each node that may pass it: the process goes on, and goes once the fault has passed."""
    known = points(cluster[1])
    if not known:
        raise Failed("the kernel has no fault points", 1, "cat " + FAULT)
    failures, reached = [], set()
    # If one of several processes ends by that, the others may wait for it for ever.
    for point in sorted(set(known).difference(MAY_END if program[0] == "family" else ())):
        for struck in passing(point, way):
            try:
                if strike(point, struck, way, cluster, program):
                    reached.add(point)
            except Failed as error:
                failures.append("%s on node %d: %s" % (point, struck, "\n    ".join(error.lines())))
    REACHED[way] = reached.union(REACHED.get(way, ()))
    if failures:
        raise Failed("\n".join(failures))


for way in WAYS:
    add("fault/points/%s" % way, "every fault point, process going %s" % way, functools.partial(all_points, way), nodes=3,
        slow=True)

MAPS = program_text("fault/maps.py")


@scenario("fault/fetch", debug=True)
def fetch(cluster):
    """A page of a file that home cannot send ends the process that needs it, and no other one."""
    home = cluster[1]
    path = home.shell("mktemp /var/tmp/fetch.XXXXXX").strip()
    home.shell("printf 'words%%8187s' >%s" % path)
    try:
        for struck in (True, False):
            with home.start(["python3", "-c", MAPS, path], tty=True) as process:
                process.move(2)
                if struck:
                    home.write(FAULT, "fetch 1")
                process.type("\n")
                status = process.finish(PROMPTLY)["status"]
                expect("is the fault still armed?", 0, points(home)["fetch"], 1)
                expect("did it end by itself?", not struck, status == 0, 1, process.command)
    finally:
        home.write(FAULT, "fetch 0")
        home.must(["rm", path])


@scenario("fault/page-stream", nodes=3, debug=True)
def page_stream(cluster):
    """A process that loses only its page stream cannot be relayed, and is killed at the next poll."""
    home = cluster[1]
    with home.start(["sh", "-c", "read line; echo away; read line; while :; do :; done"], tty=True) as process:
        process.move(2)
        process.type("\n")
        process.expect("^away")
        # During this read() the deputy does not poll, and the guest sends nothing on its call stream.
        home.until(f"/proc/{process.pid}/stack", "tty_read")
        expect("the page stream works before the fault", True, has_page_stream(process), 1)
        lines = len(cluster.log(1).splitlines())
        # Gossip could consume a single fault.
        cluster[2].write(FAULT, "send 1000000")
        try:
            expect("the page stream works during the fault", False, has_page_stream(process), 1)
        finally:
            cluster[2].write(FAULT, "send 0")
            cluster.whole()
        expect("the page stream works after the fault", False, has_page_stream(process), 1)
        expect("the relay", "failed: link lost", process.try_move(3)["why"], 1)
        process.type("\n")
        expect("exit status", -signal.SIGKILL, process.finish(PROMPTLY)["status"], 1, process.command)
        log_says(cluster, 1, rf"process {process.pid} \(sh\) lost its guest on node 2", lines)
        cluster[2].until_empty("/proc/hpc/remote", PROMPTLY)


REPLAYED = program_text("fault/replayed.py")


@scenario("fault/replay")
def replay(cluster):
    """Home repeats the replay of a journal entry for which it had no memory."""
    home = cluster[1]
    try:
        with home.start(["python3", "-c", REPLAYED], tty=True) as process:
            process.move(2)
            home.write(FAULT, "replay 3")
            process.type("\n")
            expect("exit status", 0, process.finish(PROMPTLY)["status"], 1, process.command)
            expect("is the fault still armed?", 0, points(home)["replay"], 1)
    finally:
        home.write(FAULT, "replay 0")


@scenario("fault/queued", nodes=3)
def queued(cluster):
    """An order that is queued behind a failing one is carried out, although the process is blocked."""
    home = cluster[1]
    with home.start(["sleep", "1000"]) as process:
        pid = process.pid
        home.until(f"/proc/{pid}/syscall", f"^{NR_CLOCK_NANOSLEEP} ")
        home.must(["kill", "-STOP", str(pid)])
        home.until(f"/proc/{pid}/status", r"^State:\s*T", PROMPTLY)
        home.shell(f"echo 3 >/proc/{pid}/goto; echo 2 >/proc/{pid}/goto")
        home.write(FAULT, "depart-copy")
        try:
            home.must(["kill", "-CONT", str(pid)])
            home.until(f"/proc/{pid}/where", "^2$", PROMPTLY)
            expect("depart-copy is armed", 0, points(home)["depart-copy"], 1, process.command)
        finally:
            home.write(FAULT, "depart-copy 0")
        expect("migrations", "1", process.proc("nmigs"), 1, process.command)


for way in WAYS:
    add("fault/family/%s" % way, "every fault point, processes that share memory going %s" % way,
        functools.partial(all_points, way, program=("family",)), nodes=3 if way == "third" else 2, cpus=2, long=True)


def broken_off(how, source, cluster):
    """The target is lost in the middle of a move: the process runs on at its source."""
    home, argv = cluster[1], [probe("memory"), "384"]
    wanted = reference(cluster, argv)
    target = {"0": 2, "2": 3}[source]
    with home.start(argv) as process:
        process.ready(300)
        if source != "0":
            process.move(source)
        home.write("/proc/%d/goto" % process.pid, str(target))
        copying(process)
        getattr(cluster, how)(target)
        try:
            record = process.do("wait_moved", 120, to=str(target), seconds=120)
            if not record["why"]:
                raise Failed("it went all the same: too quick to show anything", 1, how)
            expect("where it is", source, process.where(), 1, how)
            process.alive()
        finally:
            restore(cluster, how, target)
        process.move(target, 300)
        process.alive()
        same(home, " ".join(argv), wanted, process.finish())


def lost(how, cluster):
    """The node that processes are on is lost: they end after a silence that is said, or as soon as it is back."""
    home = cluster[1]
    limit = int(home.read("/proc/hpc/admin/silence_ms")) // 1000
    silence = r"\d+" if how == "restart" else {SHORT: r"[1-9]\d", SILENCE: r"1\d\d"}[limit]
    with contextlib.ExitStack() as ends_all:
        processes = [ends_all.enter_context(home.start([probe(name)])) for name in ("compute", "sleep", "pipe")]
        for process in processes:
            process.ready()
            process.move(2)
            process.alive()
        # The deputy of this one learns of the loss in a page fault, when it stores the remaining time.
        sleeper = ends_all.enter_context(home.start(["sleep", "1000"]))
        home.until("/proc/%d/syscall" % sleeper.pid, "^%s " % NR_CLOCK_NANOSLEEP)
        sleeper.move(2)
        processes.append(sleeper)
        lines = len(cluster.log(1).splitlines())
        if how == "cut":
            cluster.cut(2)
        else:
            cluster.kill(2)
        try:
            if how == "restart":
                cluster.start(2)
            for process in processes:
                status = process.finish(PROMPTLY if how == "restart" else limit + PROMPTLY)["status"]
                if status >= 0:
                    raise Failed("it ended with status %d, as if nothing had happened" % status, 1, how)
                log_says(cluster, 1, r"(?i)openmosix.*\b%d\b.*silent for %s s" % (process.pid, silence), lines)
            if how == "cut":
                cluster[2].until_empty("/proc/hpc/remote", PROMPTLY)
        finally:
            if how == "restart":
                cluster.whole()
            else:
                restore(cluster, how)


def home_lost(how, cluster):
    """The home of a guest is lost, or was and is back: the guest ends, and the node is free for others."""
    with cluster[1].start([probe("compute")]) as process:
        process.ready()
        process.move(2)
        process.alive()
        if how == "kill":
            cluster.kill(1)
            cluster.start(1)
        else:
            cluster.cut(1)
        try:
            cluster[2].until_empty("/proc/hpc/remote", SILENCE + PROMPTLY)
            if how == "cut" and process.finish(PROMPTLY)["status"] >= 0:
                raise Failed("it ended as if nothing had happened", 1, how)
        finally:
            if how == "cut":
                cluster.heal(1)
            cluster.whole()


for how, about in (("cut", "is cut off"), ("kill", "loses power")):
    add("fault/%s-moving" % how, "the target %s during a move: runs on" % about,
        functools.partial(broken_off, how, "0"), long=True)
    add("fault/%s-moving-on" % how, "the third node %s during a move: runs on at the second" % about,
        functools.partial(broken_off, how, "2"), nodes=3, long=True)
    add("fault/%s-there" % how, "the node %s after the move: ends, nothing left" % about,
        functools.partial(lost, how), long=True)
    add("fault/%s-home" % how, "the home %s: the guest ends" % about, functools.partial(home_lost, how),
        idle=True, slow=True, long=how == "cut")
add("fault/silent-there", "the node is silent beyond a shortened limit: both halves end",
    functools.partial(shortened, functools.partial(lost, "cut")), idle=True)
add("fault/restart-there", "the node loses power after the move and is back: ends at once",
    functools.partial(lost, "restart"), idle=True)

OBSERVER = program_text("fault/observer.py")


def asked(source, cluster):
    """While a target that was just cut off is asked, the process goes on; when it does not answer, it never noticed."""
    target = {"0": 2, "2": 3}[source]
    with cluster[1].start(["python3", "-c", OBSERVER], tty=True) as process:
        process.expect("^ready")
        if source != "0":
            process.move(source)
        process.type("\n")
        process.expect("^watching")
        cluster.cut(target)
        try:
            record = process.try_move(target)["migration"]
            expect("the migration", ["prepare", "failed", "0"],
                   [record[name] for name in ("stage", "result", "freeze_us")], 1)
            process.expect("^ran meanwhile")
            expect("where it is", source, process.where(), 1)
        finally:
            restore(cluster, "cut", target)
        process.move(target)
        process.type("\n")
        expect("exit status", 0, process.finish()["status"], 1)


add("fault/asked", "a target that is cut off is asked: the process goes on meanwhile", functools.partial(asked, "0"),
    idle=True)
add("fault/asked-on", "the third node is cut off and asked: the process goes on at the second",
    functools.partial(asked, "2"), nodes=3, idle=True, slow=True)


@scenario("fault/memory", long=True)
def memory(cluster):
    """A target without enough memory refuses, or gives up in time; the process runs on."""
    home, argv = cluster[1], [probe("memory"), "384"]
    wanted = reference(cluster, argv)
    script = (program_text("fault/memory.py"))
    with home.start(argv) as process:
        process.ready(300)
        with cluster[2].start(["python3", "-c", script]) as hog:
            hog.expect(r"^full$", 120)
            record = process.try_move(2, 120)
            if not record["why"]:
                raise Failed("384 MiB went to a node with 200", 1, process.command)
            if "memory" not in record["why"]:
                raise Failed("the reason does not speak of memory: %s" % record["why"], 1, process.command)
            expect("where it is", "0", process.where(), 1, process.command)
            process.alive()
            if cluster[2].run(["kill", "-0", str(hog.pid)])["status"]:
                raise Failed("a process of the target had to die for the move", 2, process.command)
        process.move(2, 300)
        process.alive()
        same(home, " ".join(argv), wanted, process.finish())


MASKED = program_text("fault/masked.py")


def masked(point, struck, cluster):
    """A process in sigsuspend() that cannot come home at first keeps the mask from before it."""
    home = cluster[1]
    with home.start(["python3", "-c", MASKED]) as process:
        process.expect("ready")
        home.until("/proc/%d/syscall" % process.pid, "^130 ")
        process.move(2)
        cluster[struck].write(FAULT, "%s 1" % point)
        try:
            # Who attaches waits until it is home, which it tries again by itself.
            home.must(["python3", "-c", TRACER, str(process.pid)], 120)
            expect("is the fault still armed?", 0, points(cluster[struck])[point], struck)
        finally:
            cluster[struck].write(FAULT, "%s 0" % point)
        expect("where it is", "0", process.where(), 1, process.command)
        home.until("/proc/%d/syscall" % process.pid, "^130 ")
        home.must(["kill", "-USR1", str(process.pid)])
        result = process.finish(60)
        expect("exit status; stderr: %s" % result["err"]["text"], 0, result["status"], 1, process.command)


for name, point, struck, about in (("fault/masked", "return-memory", 1, "home has no memory"),
                                   ("fault/masked-there", "leave-copy", 2, "it cannot be sent")):
    add(name, "a process in sigsuspend() cannot come home at first, as %s: keeps its mask" % about,
        functools.partial(masked, point, struck), slow=struck == 2)

BORROWED = program_text("fault/borrowed.py")


@scenario("fault/short")
def short(cluster):
    """Memory that is short for a moment, at home or there, while calls borrow pages: nothing is lost."""
    home = cluster[1]
    with home.start(["python3", "-c", BORROWED]) as process:
        process.expect("ready")
        process.move(2)
        for number in range(2):
            struck = 1 + number % 2
            cluster[struck].write(FAULT, "memory 40")
            try:
                home.must(["kill", "-USR1", str(process.pid)])
                process.expect("same %d" % number, 120)
                expect("is the fault still armed?", 0, points(cluster[struck])["memory"], struck)
            finally:
                cluster[struck].write(FAULT, "memory 0")
        result = process.finish(60)
        expect("exit status; stderr: %s" % result["err"]["text"], 0, result["status"], 1, process.command)


@scenario("fault/down", long=True)
def down(cluster):
    """A target that is off refuses by silence: the process runs on; once it is back, it goes."""
    with cluster[1].start([probe("compute")]) as process:
        process.ready()
        cluster.kill(2)
        try:
            record = process.try_move(2, 60)
            expect("result of a move to a node that is off", "failed", record["migration"].get("result"), 1,
                   process.command)
            process.alive()
        finally:
            restore(cluster, "kill")
        process.move(2)
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("fault/complete", nodes=3, slow=True)
def complete(cluster):
    """Every fault point that the kernel has was reached on some way."""
    for way in WAYS:
        if way not in REACHED:
            all_points(way, cluster)
    # children/refused, fault/fetch, fault/replay and integrity/* reach these.
    unreached = set(points(cluster[1])).difference({"birth", "fetch", "replay", "writeback"}, *REACHED.values())
    expect("points that no move reached", set(), unreached - OTHER_POINTS, 1, "cat " + FAULT)

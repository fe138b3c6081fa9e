# SPDX-License-Identifier: GPL-2.0-only
"""Memory of processes that are away: its limits, who looks at it, swap, huge pages, breakpoints."""

import contextlib
import functools
import re

from clustertest.failed import Skip, expect
from clustertest.kit import probe, program_text
from clustertest.scenario import add, scenario
from fixtures.matrix import add_routes, state
from fixtures.processes import FULL, PROMPTLY

add_routes("memory", "64", slow=True, debug=True)

GROUP = "/sys/fs/cgroup/limited"
GROWS = program_text("memory/grows.py")

add("memory/large", "half of a node's memory",
    functools.partial(state, [probe("memory"), "512"], "round"), nodes=3, long=True)


def numbers(text):
    """Return the names and numbers of a file such as memory.events or smaps_rollup."""
    return {name: int(value) for name, value in re.findall(r"(?m)^(\w+):? +(\d+)", text)}


@scenario("memory/group")
def group(cluster, kills_all=False):
    """The memory limit of its control group holds for a process that is away, and its kill is an OOM event."""
    home = cluster[1]
    home.shell(f"echo +memory > /sys/fs/cgroup/cgroup.subtree_control; mkdir {GROUP}; echo 64M > {GROUP}/memory.max; "
               f"[ ! -e {GROUP}/memory.swap.max ] || echo 0 > {GROUP}/memory.swap.max")
    try:
        with (home.start(["sh", "-c", "echo $$ > %s/cgroup.procs; exec python3 -c '%s'" % (GROUP, GROWS)],
                         tty=True) as process, home.user.start(["sleep", "600"]) as bystander):
            home.write(GROUP + "/cgroup.procs", str(bystander.pid))
            home.write(GROUP + "/memory.oom.group", str(int(kills_all)))
            process.expect(r"^ready\r\n", 60)
            process.move(2)
            process.type("16\n")
            process.expect(r"^has 16\r\n", 60)
            home.until(GROUP + "/memory.current", r"^(1[6-9]|[2-6]\d)\d{6}$", PROMPTLY)
            process.type("200\n")
            expect("exit status", -9, process.finish(PROMPTLY)["status"], 1, process.command)
            events = numbers(home.read(GROUP + "/memory.events"))
            expect(f"max and oom in {events}", True, events["max"] > 0 and events["oom"] > 0, 1)
            expect("oom_group_kill", int(kills_all), events["oom_group_kill"], 1)
            # The OOM killer may count its first victim again when it kills the group.
            expect(f"oom_kill in {events}", True, events["oom_kill"] in ((2, 3) if kills_all else (1,)), 1)
            expect("memory.peak in MiB", 64, round(int(home.read(GROUP + "/memory.peak")) / 2**20), 1)
            home.run(["kill", str(bystander.pid)])
            expect("exit status", -9 if kills_all else -15, bystander.finish()["status"], 1, bystander.command)
    finally:
        home.must(["rmdir", GROUP])


add("memory/oom-group", "With memory.oom.group, a guest that exceeds the limit takes its whole group with it",
    functools.partial(group, kills_all=True), slow=True)


@scenario("memory/proportional", slow=True)
def proportional(cluster):
    """smaps_rollup counts the memory of a process on another node, and only once after its return."""
    home = cluster[1]
    with home.user.start(["python3", "-Sc", GROWS], tty=True) as process:
        process.expect(r"^ready\r\n", 60)
        process.move(2)
        process.type("32\n")
        process.expect(r"^has 32\r\n", 60)
        for place in (2, "home"):
            if place == "home":
                process.move(place)
            sums = numbers(home.user.must(["cat", f"/proc/{process.pid}/smaps_rollup"]))
            for name in ("Rss", "Pss", "Pss_Anon", "Private_Dirty", "Anonymous"):
                expect(f"{name} on {place} is 32 to 56 MiB: {sums}", True, 32 << 10 <= sums[name] <= 56 << 10, 1)


WRITES = program_text("memory/writes.py")
READS = program_text("memory/reads.py")


@scenario("memory/calling", slow=True)
def calling(cluster):
    """Somebody reads the memory of a process while a system call at home uses it."""
    home = cluster[1]
    with home.start(["python3", "-c", WRITES]) as process:
        at = process.expect(r"^at \d+\n", 60).split()[-1]
        process.move(2)
        said = home.must(["python3", "-c", READS, str(process.pid), at], 120)
        expect("what the reader says", "right\n", said, 1, "python3")
        expect("where the process is", "2", process.where(), 1, process.command)


SWAPS = program_text("memory/swaps.py")
SWAP = "/var/tmp/swap"


@contextlib.contextmanager
def swapping(node):
    """The node has swap for a while."""
    node.shell(f"fallocate -l 500M {SWAP}; chmod 600 {SWAP}; mkswap {SWAP}; swapon {SWAP}")
    try:
        yield
    finally:
        node.shell(f"swapoff {SWAP}; rm {SWAP}", 120)


@scenario("memory/swapped", alone=True, long=True)
def swapped(cluster):
    """A process in swap stays where it is if its target has no room for all of it, and never stands still for that."""
    home = cluster[1]
    with swapping(home), home.start(["python3", "-c", SWAPS], tty=True) as process:
        process.expect(r"^ready\r\n", 120)
        home.until("/proc/%d/status" % process.pid, r"VmSwap:\s*[34]\d{5} ", 60)
        with cluster[2].start(["python3", "-c", FULL]) as hog:
            hog.expect("^full$", 120)
            record = process.try_move(2)["migration"]
        found = [record[name] for name in ("result", "reason", "freeze_us")]
        expect("the move", ["failed", "not enough memory", "0"], found, 1, process.command)


ALWAYS = {"enabled": "always", "khugepaged/scan_sleep_millisecs": "0", "khugepaged/pages_to_scan": "100000"}


@scenario("memory/arriving")
def arriving(cluster, rounds=1):
    """Pages that arrive are not taken together to huge ones before all are there."""
    home, place = cluster[1], "/sys/kernel/mm/transparent_hugepage/"
    usual = {name: re.sub(r".*\[(\w+)\].*", r"\1", cluster[2].read(place + name).strip()) for name in ALWAYS}
    try:
        for name, value in ALWAYS.items():
            cluster[2].write(place + name, value)
        with home.start([probe("memory"), "64"]) as process:
            process.ready()
            for hop in (2, "home") * rounds:
                process.move(hop)
                process.alive()
            expect("exit status", 0, process.finish()["status"], 1, process.command)
    finally:
        for name, value in usual.items():
            cluster[2].write(place + name, value)


add("memory/arriving-often", "Arriving pages are not merged to huge ones in any of four round trips",
    functools.partial(arriving, rounds=4), slow=True)


BREAKS = program_text("memory/breaks.py")


@scenario("memory/broken", debug=True)
def broken(cluster):
    """A breakpoint can be set in a library that a process away from home maps; it keeps nobody when it is gone."""
    home = cluster[1]
    if not cluster.debug and home.list("/sys/bus/event_source/devices/uprobe") is None:
        raise Skip("this kernel has no uprobes; make test-debug requires them")
    with home.start([probe("compute")]) as process:
        process.ready()
        process.move(2)
        with home.start(["python3", "-c", BREAKS], tty=True) as tracer:
            tracer.expect(r"^set\r\n", 60)
            home.until("/proc/%d/where" % process.pid, "^0$", PROMPTLY)
            expect("why it stays", "debug", process.proc("cantmove").strip(), 1, process.command)
            process.alive()
            tracer.type("\n")
            expect("exit status", 0, tracer.finish()["status"], 1, tracer.command)
        home.until_empty("/proc/%d/cantmove" % process.pid, PROMPTLY)
        process.move(2)
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)

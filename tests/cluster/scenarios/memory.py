# SPDX-License-Identifier: GPL-2.0-only
"""Memory of processes that are away: its limits, who looks at it, swap, huge pages, breakpoints."""

import contextlib
import functools
import re

from clustertest.failed import Skip, expect
from clustertest.kit import probe
from clustertest.scenario import add, scenario
from fixtures.matrix import add_routes, state
from fixtures.processes import FULL, PROMPTLY

add_routes("memory", "64", debug=True)

GROUP = "/sys/fs/cgroup/limited"
GROWS = """
import sys
print("ready", flush=True)
for line in sys.stdin:
    held = bytearray(int(line) << 20)
    held[::4096] = b"x" * len(held[::4096])
    print("has", line, flush=True)
"""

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


WRITES = """
import ctypes, os
held = ctypes.create_string_buffer(bytes(range(1, 251)) * 8192)
print("at", ctypes.addressof(held), flush=True)
with open("/var/tmp/writes", "wb", buffering=0) as file:
    os.unlink("/var/tmp/writes")
    while True:
        file.seek(0)
        file.write(held)
"""
READS = """
import sys
pid, at = map(int, sys.argv[1:])
wanted = bytes(range(1, 251)) * 8192
with open("/proc/%d/mem" % pid, "rb", 0) as memory:
    for number in range(400):
        start = number * 40503 % (len(wanted) - 64)
        memory.seek(at + start)
        assert memory.read(64) == wanted[start:start + 64], "other data, time %d" % number
print("right")
"""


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


SWAPS = """
import ctypes, mmap, sys
held, part = mmap.mmap(-1, 400 << 20, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS), bytes(range(256)) * 4096
for at in range(0, len(held), len(part)):
    held[at:at + len(part)] = part
held.madvise(21)  # MADV_PAGEOUT
print("ready", flush=True)
sys.stdin.readline()
"""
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
def arriving(cluster):
    """Pages that arrive are not taken together to huge ones before all are there."""
    home, place = cluster[1], "/sys/kernel/mm/transparent_hugepage/"
    usual = {name: re.sub(r".*\[(\w+)\].*", r"\1", cluster[2].read(place + name).strip()) for name in ALWAYS}
    try:
        for name, value in ALWAYS.items():
            cluster[2].write(place + name, value)
        with home.start([probe("memory"), "64"]) as process:
            process.ready()
            for hop in (2, "home") * 4:
                process.move(hop)
                process.alive()
            expect("exit status", 0, process.finish()["status"], 1, process.command)
    finally:
        for name, value in usual.items():
            cluster[2].write(place + name, value)


# Sets a breakpoint in malloc() for all processes, as bpftrace and perf do, and holds it for a while.
BREAKS = """
import ctypes, os, re, struct, sys
kind = int(open("/sys/bus/event_source/devices/uprobe/type").read())
# By name: the global symbol may be a stub in the interpreter, which the probe does not map.
libc = ctypes.CDLL("libc.so.6", use_errno=True)
at = ctypes.cast(libc.malloc, ctypes.c_void_p).value
for line in open("/proc/self/maps"):
    start, end, offset, name = re.match(r"(\\w+)-(\\w+) \\S+ (\\w+) \\S+ \\S+ *(.*)", line).groups()
    if int(start, 16) <= at < int(end, 16):
        break
path = ctypes.create_string_buffer(name.encode())
event = struct.pack("<IIQQQQQIIQQ", kind, 72, 0, 0, 0, 0, 0, 0, 0, ctypes.addressof(path), at - int(start, 16) + int(offset, 16))
held = libc.syscall(298, event, -1, 0, -1, 0)
print("set" if held >= 0 else os.strerror(ctypes.get_errno()), flush=True)
sys.stdin.readline()
"""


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
        home.until("/proc/%d/cantmove" % process.pid, r"^\s*$", PROMPTLY)
        process.move(2)
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)

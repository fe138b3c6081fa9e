# SPDX-License-Identifier: GPL-2.0-only
"""Counts instructions, calls of kernel functions and round trips, with lab/plugin/count.c.

Each power-on of a node creates two files in the cluster's directory: nodeN.count, which the plugin
updates, and nodeN.functions, which names its slots. Both stay valid if the kernel is rebuilt.
"""

import array
import collections
import contextlib
import dataclasses
import hashlib
import mmap
import os
import re
import struct
import subprocess
import time
from collections.abc import Iterator

from lab import place
from lab.cluster import Cluster

SOURCE = os.path.join(place.LAB, "plugin", "count.c")
# These match struct header, struct slot and the enumeration of slots in the plugin.
HEADER = struct.Struct("8Q")
WORD, SLOT = 8, 16
USER, TIMER, LATE, ROUND_TRIPS, FIRST_FUNCTION = range(5)
# The functions that signal the events of the plugin, in the order of its enumeration.
EVENTS = ("asm_sysvec_apic_timer_interrupt", "irqentry_exit", "tcp_data_ready", "tcp_sendmsg_locked")
# The name of all code that System.map does not list, such as modules.
UNKNOWN = "(unknown)"


@dataclasses.dataclass
class Count:
    """The work of one node, summed over its CPUs."""

    # Instructions in user mode.
    user: int = 0
    # Instructions in timer interrupts and their softirqs, whose number depends on the elapsed time.
    timer: int = 0
    # The number of times that the node has sent data over TCP after receiving some.
    round_trips: int = 0
    # Seconds by which the host has failed to provide the rate of a limit.
    late: float = 0
    # The other instructions of the kernel and the calls of its functions, by symbol.
    instructions: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    calls: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)

    @property
    def kernel(self) -> int:
        """Returns the instructions of the kernel, without timer interrupts."""
        return self.instructions.total()

    @property
    def work(self) -> int:
        """Returns all instructions except those of timer interrupts."""
        return self.user + self.kernel


@dataclasses.dataclass
class Interval:
    """The result of counted()."""

    seconds: float = 0
    nodes: dict[int, Count] = dataclasses.field(default_factory=dict)
    # The live counters, which are open during the with statement.
    meters: dict[int, "Meter"] = dataclasses.field(default_factory=dict)


def build_plugin() -> str:
    """Compiles the plugin in the build root unless the cache has it. Returns its path."""
    with open(SOURCE, "rb") as source:
        plugin = os.path.join(place.CACHE, "lab", "count-%s.so" % hashlib.sha256(source.read()).hexdigest()[:16])
    if not os.path.exists(plugin):
        os.makedirs(os.path.dirname(plugin), exist_ok=True)
        part = "%s.%d" % (plugin, os.getpid())
        compiler = [place.INROOT, "gcc", "-std=gnu11", "-O2", "-Wall", "-shared", "-fPIC", "-o", part, SOURCE]
        if subprocess.run(compiler, cwd=place.LAB, stdin=subprocess.DEVNULL, check=False).returncode:
            raise place.Failure("cannot build the plugin that counts, see above")
        os.rename(part, plugin)
    return plugin


def read_functions(kernel: str) -> dict[int, str]:
    """Returns a kernel's functions by ascending address, from the System.map of its image.

    That file is beside the image, or at the top of the image's build directory.
    """
    path = os.path.join(os.path.dirname(kernel).removesuffix("/arch/x86/boot"), "System.map")
    try:
        with open(path, encoding="utf-8") as file:
            symbols = re.findall(r"(?m)^([0-9a-f]{16}) [tTwW] (\S+)$", file.read())
    except OSError as error:
        raise place.Failure("cannot count without %s: %s" % (path, error.strerror)) from None
    functions = {0: UNKNOWN} | {int(address, 16): name for address, name in symbols}
    for name in EVENTS:
        if name not in functions.values():
            raise place.Failure("cannot count: %s lacks %s" % (path, name))
    # The last symbol marks the end of the kernel's text.
    functions[max(functions)] = UNKNOWN
    return dict(sorted(functions.items()))


def create_files(stem: str, kernel: str, cpus: int) -> str:
    """Creates the files of a node that is about to boot. Returns the path of the plugin's file."""
    functions = read_functions(kernel)
    addresses = {name: address for address, name in functions.items()}
    with open(stem + ".functions", "w", encoding="utf-8") as names:
        names.write("\n".join(functions.values()))
    # A reader may still map the file of the previous boot.
    with open(stem + ".new", "wb") as file:
        file.write(HEADER.pack(0, 0, cpus, len(functions), *(addresses[name] for name in EVENTS)))
        file.write(array.array("Q", functions))
        file.truncate(file.tell() + cpus * (FIRST_FUNCTION + len(functions)) * SLOT)
    os.rename(stem + ".new", stem + ".count")
    return stem + ".count"


class Meter:
    """The live counters of one boot of a node."""

    def __init__(self, stem: str) -> None:
        self.path = stem + ".count"
        with open(stem + ".functions", encoding="utf-8") as names:
            self.names = names.read().split("\n")
        self.start = HEADER.size + WORD * len(self.names)
        with open(self.path, "r+b") as file:
            self.inode = os.fstat(file.fileno()).st_ino
            self.memory = mmap.mmap(file.fileno(), 0)

    def limit(self, mips: int) -> None:
        """Limits each CPU to so many million instructions per second. 0 removes the limit."""
        self.memory[:WORD] = struct.pack("Q", mips)

    def begin(self) -> bytes:
        """Returns read(), and keeps data that has arrived earlier from counting as a round trip."""
        self.memory[WORD:2 * WORD] = bytes(WORD)
        return self.read()

    def read(self) -> bytes:
        """Returns a copy of all slots."""
        return self.memory[self.start:]

    def user(self) -> int:
        """Returns the user instructions since boot. This is much faster than read()."""
        stride = (FIRST_FUNCTION + len(self.names)) * SLOT
        offsets = range(self.start + USER * SLOT, len(self.memory), stride)
        return sum(struct.unpack_from("Q", self.memory, offset)[0] for offset in offsets)

    def is_current(self) -> bool:
        """Returns whether the node has not booted again."""
        return os.stat(self.path).st_ino == self.inode

    def between(self, before: bytes, after: bytes) -> Count:
        """Returns the work between two results of read()."""
        count = Count()
        slots = zip(struct.iter_unpack("2Q", before), struct.iter_unpack("2Q", after), strict=True)
        for index, (old, new) in enumerate(slots):
            if old == new:
                continue
            slot, instructions = index % (FIRST_FUNCTION + len(self.names)), new[0] - old[0]
            if slot == USER:
                count.user += instructions
            elif slot == TIMER:
                count.timer += instructions
            elif slot == LATE:
                count.late += instructions / 1e9
            elif slot == ROUND_TRIPS:
                count.round_trips += instructions
            else:
                count.instructions[self.names[slot - FIRST_FUNCTION]] += instructions
                count.calls[self.names[slot - FIRST_FUNCTION]] += new[1] - old[1]
        return count


@contextlib.contextmanager
def counted(cluster: Cluster, mips: int = 0) -> Iterator[Interval]:
    """Counts the work of every node during a with statement. The result is complete afterwards.

    With `mips`, each CPU executes at most so many million instructions per second meanwhile.
    """
    status = cluster.connect().request("status")
    if not status.get("count"):
        raise place.Failure("cluster %s does not count (start it with omlab up --count)" % cluster.name)
    meters = {node["node"]: Meter(cluster.path("node%d" % node["node"])) for node in status["nodes"]}
    interval = Interval(meters=meters)
    with contextlib.ExitStack() as stack:
        for meter in meters.values():
            stack.enter_context(meter.memory)
            if mips:
                stack.callback(meter.limit, 0)
                meter.limit(mips)
        before, begin = {number: meter.begin() for number, meter in meters.items()}, time.monotonic()
        yield interval
        after, interval.seconds = {number: meter.read() for number, meter in meters.items()}, time.monotonic() - begin
        for number, meter in meters.items():
            if not meter.is_current():
                raise place.Failure("cannot count node %d: it has booted again" % number)
            interval.nodes[number] = meter.between(before[number], after[number])


def demangle(symbols: list[str]) -> list[str]:
    """Returns the names of symbols as the source has them."""
    if not any(symbol.startswith("_R") for symbol in symbols):
        return symbols
    done = subprocess.run([place.INROOT, "llvm-cxxfilt"], input="\n".join(symbols) + "\n", cwd=place.LAB,
                          stdout=subprocess.PIPE, text=True, check=False)
    return symbols if done.returncode else done.stdout.splitlines()


def describe(interval: Interval, top: int = 0, pattern: re.Pattern[str] | None = None) -> Iterator[str]:
    """Yields the lines of a report.

    It lists the kernel functions whose names match `pattern`, or the `top` ones by instructions.
    """
    yield "elapsed: %.2f s" % interval.seconds
    for number, count in interval.nodes.items():
        yield "node %d: user %.3f M, kernel %.3f M, timer %.3f M, %d round trips%s" % (
            number, count.user / 1e6, count.kernel / 1e6, count.timer / 1e6, count.round_trips,
            ", %.1f s behind the limit" % count.late if count.late else "")
        if top or pattern:
            symbols = [symbol for symbol, _ in count.instructions.most_common(None if pattern else top)]
            rows = [(symbol, name) for symbol, name in zip(symbols, demangle(symbols), strict=True)
                    if not pattern or pattern.search(name)]
            yield "%14s %10s  %s" % ("instructions", "calls", "function")
            for symbol, name in rows[:top or None]:
                yield "%14d %10d  %s" % (count.instructions[symbol], count.calls[symbol], name)

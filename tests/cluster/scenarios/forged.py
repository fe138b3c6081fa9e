# SPDX-License-Identifier: GPL-2.0-only
"""Forged frames: a node that has the key and lies ends its own processes, and nothing else happens."""

import contextlib
import functools
import re

from clustertest.failed import Failed
from clustertest.kit import THERE, probe
from clustertest.patience import until
from clustertest.scenario import add, seed
from fixtures.strangers import configure, healthy

MANY = 8         # times as many rounds in the long tier
LOST = 48 << 10  # KiB of memory that a node may have less after a storm: caches that are not dropped
LIAR = 3         # where the kernel part is off, and the forger in its place
NOBODY = 65534   # who runs what the forger may make any system call of

# What it lies about as a home, towards node 2, and as the target of a process of node 1; each with
# its number of rounds, or 0 if the storm is a fixed sequence.
AS_HOME = {
    "images": (30, "well-formed images that lie"),
    "damage": (20, "images with damage"),
    "phases": (8, "a transaction in another order"),
    "replies": (10, "answers that are none"),
    "descriptors": (5, "open files and free descriptors that are impossible"),
    "notes": (12, "signals and orders that are none"),
    "survivors": (0, "a guest that cannot be killed"),
    "flood": (0, "no end of notes"),
    "lanes": (6, "page lanes, and what is asked on them"),
    "gossip": (3, "what it tells of others"),
    "files": (4, "whose files it may use, and what they are called"),
}
AS_TARGET = {
    "moves": (4, "answers to a move that are none"),
    "calls": (4, "system calls of all numbers"),
    "life": (4, "what a guest says, and its pages"),
    "journal": (0, "journals that home must not replay"),
    "seccomp": (0, "calls that a seccomp filter forbids"),
    "return": (6, "images that come home"),
}
QUICK = ("images", "descriptors", "files", "calls")
SLOW = ("replies", "lanes", "gossip", "moves", "journal", "seccomp", "return")
# Storms that check whether home ends a process, which must therefore not be killed during a lie.
UNDISTURBED = ("journal", "seccomp")


def available(node):
    """KiB of memory that programs could get."""
    node.shell("echo 3 > /proc/sys/vm/drop_caches")
    return int(re.search(r"MemAvailable:\s*(\d+)", node.read("/proc/meminfo")).group(1))


@contextlib.contextmanager
def victim(cluster, is_filtered):
    """A process is sent to the forger, looked at, and killed after the body of the `with` statement."""
    with cluster[1].start([probe("filtered")] if is_filtered else ["sleep", "1000"], user=NOBODY) as process:
        if is_filtered:
            process.ready()
        try:
            process.try_move(LIAR, 60)
        except Failed:
            pass  # it never says whether it takes it
        for name in ("stat", "status", "cmdline", "environ", "where", "migration"):
            try:
                process.proc(name)
            except Failed:
                pass  # it has ended, or its memory cannot be read
        yield


        # kill -9 must end it at the end of this block, whatever it was told.


def wants_process(forger):
    """Wait until the forger asks for another process or is done. Return whether it has asked."""
    return forger.expect(r"^(next|done)[^\n]*\n", 300).strip().startswith("next")


def storm(name, rounds, cluster):
    """One storm of lies."""
    arguments = [str(LIAR), name, str(seed()), str(rounds)]
    command = "forger.py " + " ".join(arguments)
    print("# forged/%s: OPENMOSIX_SEED=%d" % (name, seed()), flush=True)
    cluster.whole()
    # Whatever ran before, node 2 has cached state of the home node that the forger replaces.
    cluster[LIAR].must(["mosrun", "-2", "ls", "/"])
    before = {number: available(cluster[number]) for number in (1, 2)}
    others = ["%d=%s" % (number, cluster[1].read("/proc/hpc/nodes/%d/address" % number).strip()) for number in (1, 2)]
    table = cluster[LIAR].read("/proc/hpc/admin/config")
    try:
        cluster[LIAR].write("/proc/hpc/admin/mospe", "0")
        with cluster[LIAR].start(["python3", THERE + "/forger.py", *arguments, *others]) as forger:
            cluster[1].until("/proc/hpc/nodes/%d/status" % LIAR, r"^\s*3\s*$", 60)
            goes_on = wants_process(forger)
            while goes_on:
                with victim(cluster, name == "seccomp"):
                    if name in UNDISTURBED:
                        goes_on = wants_process(forger)
                if name not in UNDISTURBED:
                    goes_on = wants_process(forger)
            result = forger.finish(30)
    finally:
        configure(cluster[LIAR], lambda _: table.splitlines() + ["key " + cluster[LIAR].must(
            ["sha256sum", "/etc/openmosix/key"]).split()[0]])
    if result["status"]:
        raise Failed(result["out"]["text"][-2000:] + result["err"]["text"], LIAR, command)
    print("# forged/%s: %s" % (name, result["out"]["text"]), flush=True)
    for number in (1, 2):
        cluster[number].until_empty("/proc/hpc/remote", 60)
    if name == "files":
        cluster[2].until("/proc/hpc/admin/export_refused", r"^forged [1-9]\d\d", 1)
    healthy(cluster)
    for number, had in before.items():
        node = cluster[number]
        until(lambda: "of %d KiB of memory on node %d there are %d left: %s" % (had, number, available(node), command),
              lambda: had - available(node) <= LOST)


for role, storms in (("home", AS_HOME), ("target", AS_TARGET)):
    for name, (rounds, what) in storms.items():
        about = "a %s lies: %s" % (role, what)
        add("forged/%s/%s" % (role, name), about, functools.partial(storm, name, rounds), nodes=3,
            slow=name not in QUICK, long=name not in QUICK + SLOW, debug=name == "files")
        if rounds:
            add("forged/many/%s/%s" % (role, name), about,
                functools.partial(storm, name, MANY * rounds), nodes=3, long=True)

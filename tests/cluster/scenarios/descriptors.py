# SPDX-License-Identifier: GPL-2.0-only
"""Local descriptors: a guest opens and reads files on its own node, with the results of home.

The probes tests/probes/descriptors_*.c migrate themselves, and assert their results, their node and
the number of their round trips. They repeat a step until it is local, because a node that has not
heard from home for 100 ms forwards a call. The scenarios select the cache mode themselves: in the
verify mode no open is replayed.
"""

import time
from functools import partial

from clustertest.failed import Failed, expect
from clustertest.kit import program_text
from clustertest.patience import until
from clustertest.scenario import add, scenario
from fixtures.descriptors import run_case, start
from fixtures.integrity import TIMEOUT, finish
from fixtures.names import AWAY, FILE_SYSTEMS, HOME, at_least, cache_modes, counters, directory, uses
from fixtures.outages import retransmitted

# Name: the probe, its cases, what they show, and whether the debug kernel runs them.
SCENARIOS = {
    "offsets": ("offsets", ["offsets", "exec"],
                "Offsets survive dup(), fork(), exec, SCM_RIGHTS, pidfd_getfd() and a return", True),
    "numbers": ("guest", ["numbers", "flags", "limit"],
                "Cached opens have the numbers, the flags and the limit of home", True),
    "users": ("guest", ["users"], "A cached open serves neither another user nor dropped privileges", False),
    "listing": ("guest", ["listing"], "A cached listing carries no data from one user to another", False),
    "io": ("guest", ["accounting"], "/proc/self/io counts local reads", False),
    "inotify": ("home", ["inotify"], "A watch that is added later gets the events of a guest's reads", True),
    "locks": ("home", ["locks"], "A local close() releases the locks on the file", False),
    "umount": ("home", ["unmounted"], "Only the files that a guest has open keep a mount busy", True),
    "space": ("home", ["space"], "A deleted file loses its pin and frees its space", True),
}
# The same for those that run on each file system.
PER_FILE_SYSTEM = {
    "results": ("guest", ["results_equal"], "Local reads, listings and mappings equal those at home", True),
    "changes": ("home", ["changed"], "Local descriptors and cached opens follow changes at home", True),
    "unlinked": ("home", ["unlinked"], "A file that is deleted after a cached open stays usable", True),
    "atime": ("home", ["atime"], "A read updates the access time, and an open does not", False),
}

# Seconds. Less than the silence after which a guest is lost.
LONG_CUT = 90

# The share of a warm program's calls that must be local, in the best of so many runs.
LOCAL_SHARE, RUNS = 0.9, 8


def run_cases(name, cases, file_system, cluster):
    with cache_modes(cluster, "on", "on"):
        for case in cases:
            before = uses(cluster)
            run_case(cluster, "descriptors_" + name, case, file_system=file_system)
            at_least(f"cache hits in {case}", 2, uses(cluster) - before, AWAY)


for title, (name, cases, about, debug) in PER_FILE_SYSTEM.items():
    for file_system in FILE_SYSTEMS:
        is_main = file_system == "ext4"
        add(f"descriptors/{title}/{file_system}", about, partial(run_cases, name, cases, file_system),
            debug=debug and is_main, slow=not is_main)
for title, (name, cases, about, debug) in SCENARIOS.items():
    add(f"descriptors/{title}", about, partial(run_cases, name, cases, "tmpfs"), debug=debug)


def all_cases():
    return [("descriptors_" + name, case) for name, cases, *_ in (SCENARIOS | PER_FILE_SYSTEM).values()
            for case in cases]


def verified(cases, cluster):
    with cache_modes(cluster, "verify", "verify"):
        for name, case in cases:
            before = counters(cluster[AWAY])
            run_case(cluster, name, case, file_system="ext4", mode="verify")
            after = counters(cluster[AWAY])
            at_least(f"verified answers in {case}", 2, after["cache_verified"] - before["cache_verified"], AWAY)
            expect(f"cache_hits after {case}", before["cache_hits"], after["cache_hits"], AWAY)


first, *rest = sorted(all_cases(), key=lambda case: case[1] != "results_equal")
add("descriptors/verify/results", "The verify mode finds local answers equal to those of home",
    partial(verified, [first]), slow=True, debug=True)
add("descriptors/verify/others", "The other cases pass in the verify mode", partial(verified, rest), slow=True)


@scenario("descriptors/off")
def off(cluster):
    """With the cache off on either node, calls on files and on the layout are all forwarded."""
    for modes in (("off", "on"), ("on", "off")):
        with cache_modes(cluster, *modes):
            before = uses(cluster)
            run_case(cluster, "descriptors_guest", "forwarded", mode="off")
            expect(f"cached answers with the modes {modes}", before, uses(cluster), AWAY)


def mostly_local(cluster, command, **options):
    """Run a command as a guest until enough of its calls are local. It must print what it does at home."""
    home, shares = cluster[HOME], []
    wanted = home.user.must(command, TIMEOUT, **options)
    with cache_modes(cluster, "on", "on"):
        while len(shares) < RUNS:
            before = counters(home)
            expect("output", wanted, home.user.must(["mosrun", "-l", f"-{AWAY}", *command], TIMEOUT, **options),
                   HOME, " ".join(command))
            after = counters(home)
            local, forwarded = (after[name] - before[name] for name in ("local", "forwarded"))
            at_least("calls of the guest", 500, local + forwarded, HOME)
            if local >= LOCAL_SHARE * (local + forwarded):
                return
            shares.append(f"{local} of {local + forwarded}")
    raise Failed(f"local calls: {', '.join(shares)}; expected {LOCAL_SHARE:.0%}", HOME, " ".join(command))


IMPORTS = program_text("descriptors/imports.py")


# The share of local calls falls with the speed of the host, since the cache needs a recent reply.
@scenario("descriptors/python", alone=True, slow=True)
def python(cluster):
    """With a warm cache, nine in ten calls of Python's imports are local."""
    mostly_local(cluster, ["python3", "-c", IMPORTS], cwd="/")


REPOSITORY = program_text("descriptors/repository.sh")


@scenario("descriptors/git", alone=True, slow=True)
def git(cluster):
    """With a warm cache, nine in ten calls of git status are local."""
    with directory(cluster, owner="user") as path:
        cluster[HOME].user.must(["sh", "-ec", REPOSITORY], TIMEOUT, cwd=path)
        mostly_local(cluster, ["git", "status", "--short"], cwd=path)


@scenario("descriptors/unmigrated", slow=True)
def unmigrated(cluster):
    """The results that the cases expect are those of a process that stays at home."""
    for name, case in all_cases():
        run_case(cluster, name, case, file_system="ext4", node=0)


def outage(seconds, cluster):
    """Delete a file during a cut, which has caught cached opens of it on their way home."""
    node = cluster[AWAY]
    with (cache_modes(cluster, "on", "on"), directory(cluster, "ext4") as path,
          start(cluster, "descriptors_home", "outage", path) as process):
        process.ready()
        before = uses(cluster)
        until(lambda: "the guest does not use the cache", lambda: uses(cluster) > before)
        end = time.monotonic() + seconds
        cluster.cut(AWAY)
        try:
            segments = retransmitted(node)
            # The unreachable node must not delay this change.
            cluster[HOME].must(["rm", f"{path}/directory/file"], 30)
            until(lambda: "no segment was lost", lambda: retransmitted(node) > segments)
            time.sleep(max(0, end - time.monotonic()))
        finally:
            cluster.heal(AWAY)
            cluster.whole()
        finish(process)


add("descriptors/outage/short", "A file that is deleted during a cut stays usable for a cached open",
    partial(outage, 0), slow=True)
add("descriptors/outage/long", f"The same holds for a cut of {LONG_CUT} s", partial(outage, LONG_CUT),
    long=True, idle=True)

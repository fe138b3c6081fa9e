# SPDX-License-Identifier: GPL-2.0-only
"""The name cache: a guest's node answers path lookups, and the answers are those of home.

The probes tests/probes/names_*.c migrate themselves, and assert their results and their node. The
scenarios add checks of the counters. Lower bounds for hits are a fraction of the usual number,
because a node that has not heard from home for 100 ms forwards a lookup.
"""

import contextlib
import json
import os
import re
from functools import partial

from clustertest.failed import Failed, expect
from clustertest.kit import probe, program_text
from clustertest.patience import until
from clustertest.scenario import add, scenario
from fixtures.files import DATA, Caller, mounted
from fixtures.integrity import TIMEOUT, finish, output_of
from fixtures.names import AWAY, FILE_SYSTEMS, HOME, at_least, cache_modes, counters, directory, uses
from fixtures.outages import retransmitted

MIB = 1 << 20

# The minimum of hits for each scene of names_changes.c, which usually has about 50.
HITS_PER_SCENE = 5
# The calls in a round of the case "repeat" that the cache can answer, and those that it cannot.
CACHEABLE, UNCACHEABLE = 300, 10


def start(cluster, name, case, path, *arguments):
    return cluster[HOME].start([probe("names_" + name), str(AWAY), case, path, *map(str, arguments)])


def run_scenes(cluster, table, method, file_system):
    """Run a table of names_changes.c, which must have used the cache."""
    before = uses(cluster)
    with directory(cluster, file_system) as path, start(cluster, "changes", "run", path, table, method) as process:
        scenes = finish(process)
    at_least(f"scenes of {table}", 1, len(scenes), HOME)
    at_least(f"cached lookups in {table} on {file_system}, told by {method}",
             HITS_PER_SCENE * len(scenes), uses(cluster) - before, AWAY)


def changes(tables, file_system, cluster):
    for table in tables:
        run_scenes(cluster, table, "pipe", file_system)


for file_system in FILE_SYSTEMS:
    for tables, what in ((["entries", "renames"], "directory entries"), (["attributes"], "attributes"),
                         (["mounts"], "mounts")):
        add(f"names/{tables[0]}/{file_system}", f"A guest's lookups follow changes of {what} at home",
            partial(changes, tables, file_system), slow=file_system != "ext4",
            debug=(what, file_system) == ("mounts", "ext4"))
add("names/evicted", "A guest's lookups follow changes of inodes that home had evicted",
    partial(changes, ["evictions"], "ext4"))


def told(methods, cluster):
    for method in methods:
        run_scenes(cluster, "sample", method, "tmpfs")


add("names/own-changes", "A guest's lookups follow its own changes and those of its child",
    partial(told, ["self", "child"]))


def with_and_without_verify(run, cluster):
    """Run in the cluster's mode and with "on", where no extra reply hides a late invalidation."""
    for mode in dict.fromkeys((cluster.cache, "on")):
        with cache_modes(cluster, mode, mode):
            run(cluster)


add("names/signal-poll", "A guest sees a change of which it learns by a signal or by polling",
    partial(with_and_without_verify, partial(told, ["signal", "poll"])))


def run_case(cluster, case, *arguments, hits, seconds=TIMEOUT):
    """Run a case of names_guest.c, which must use the cache for at least HITS lookups."""
    before = uses(cluster)
    with directory(cluster) as path, start(cluster, "guest", case, path, *arguments) as process:
        process.expect(": right$", seconds)
        finish(process)
    at_least(f"cached lookups in {case}", hits, uses(cluster) - before, AWAY)


def threads(cluster):
    told(["thread"], cluster)
    run_case(cluster, "thread_cwd", hits=3)
    # The failed opens of a process with several threads are not cached.
    run_case(cluster, "thread_descriptors", hits=0)
    # Threads with different credentials need not use the cache.
    run_case(cluster, "thread_user", hits=0)


add("names/threads", "A thread sees a change or a chdir() of which it learns from another thread",
    partial(with_and_without_verify, threads), cpus=2, debug=True)
add("names/family", "A guest sees a change of which it learns through shared memory",
    partial(with_and_without_verify, partial(told, ["process"])), cpus=2)


@scenario("names/caller")
def caller(cluster):
    """Lookups follow the caller's directories, credentials, descriptor table and arguments."""
    for case in ("cwd", "root", "credentials", "users", "descriptors", "arguments", "link_atime"):
        run_case(cluster, case, hits=3)
    # A process that shares its working directory with another one need not use the cache.
    run_case(cluster, "shared_cwd", hits=0)


OBSERVER = program_text("names/observer.py")


@scenario("names/omfs", debug=True)
def through_omfs(cluster):
    """A guest's lookups follow the changes that an oMFS client makes, and caches, at its home node."""
    steps = ((("open", "fd", "file", os.O_CREAT | os.O_WRONLY, 0o600), "600/0"),
             (("write", "fd", "abc"), "600/3"), (("close", "fd"), "600/3"),
             (("chmod", "file", 0o640), "640/3"), (("open", "fd", "file", os.O_WRONLY | os.O_APPEND), "640/3"),
             (("write", "fd", "de"), "640/5"), (("close", "fd"), "640/5"),
             (("rename", "file", "other"), "missing"), (("rename", "other", "file"), "640/5"),
             (("unlink", "file"), "missing"))
    command, before = ["mosrun", "-l", f"-{AWAY}", "python3", "-c", OBSERVER], uses(cluster)
    with mounted(cluster, HOME, AWAY), cluster[HOME].user.start(command, cwd=DATA, tty=True) as guest:
        client = Caller(cluster[AWAY], f"/mfs/{HOME}{DATA}")
        with client.process:
            for number, (call, wanted) in enumerate(((None, "missing"), *steps)):
                if call:
                    client(*call)
                guest.type(f"{number}\n")
                expect(f"lookups after {call}", [wanted], guest.expect(f"^={number} .* end", 120).split()[1:-1], HOME)
        expect("node of the guest", str(AWAY), guest.where(), HOME)
    at_least("cached lookups", 100, uses(cluster) - before, AWAY)


@scenario("names/setting")
def setting(cluster):
    """Either node can disable the cache, and the guest's node can verify it."""
    for home, away, rising in (("on", "on", ["cache_hits"]), ("off", "on", []), ("on", "off", []),
                               ("on", "verify", ["cache_verified"]), ("verify", "on", ["cache_hits"])):
        with cache_modes(cluster, home, away):
            before = counters(cluster[AWAY])
            with directory(cluster) as path, start(cluster, "guest", "many", path, 20) as process:
                finish(process)
            after = counters(cluster[AWAY])
        expect(f"counters that rise with {home} at home and {away} on the guest's node", rising,
               [name for name in ("cache_hits", "cache_verified") if after[name] != before[name]], AWAY)


def calls_of(node, pid):
    """Return the call counters of a process, named like those of its home node."""
    text = node.read(f"/proc/{pid}/why")
    return {name: int(number) for name, number in re.findall(r"(?m)^calls_(\w+): (\d+)$", text)}


@contextlib.contextmanager
def repeating(cluster):
    """Provide a guest that repeats its lookups, and has completed a round of them."""
    with directory(cluster) as path, start(cluster, "guest", "repeat", path) as process:
        process.ready()
        process.alive()
        yield process
        finish(process)


@scenario("names/counters")
def counted(cluster):
    """/proc/PID/why, mosctl why and the home node's sums count local and forwarded calls."""
    home = cluster[HOME]
    with cache_modes(cluster, "on", "on"), repeating(cluster) as process:
        sums_before = counters(home)
        process.alive()
        first = calls_of(home, process.pid)
        expect("counters in why", {"local", "forwarded", "overhead_us"}, set(first), HOME)
        # Each answer follows a whole round, and is itself a forwarded call.
        process.alive()
        second = calls_of(home, process.pid)
        process.alive()
        sums = counters(home)
        for name, least in (("local", CACHEABLE // 3), ("forwarded", UNCACHEABLE), ("overhead_us", 1)):
            rise = second[name] - first[name]
            at_least(f"rise of calls_{name}", least, rise, HOME)
            at_least(f"rise of the node's {name}", rise, sums[name] - sums_before[name], HOME)
        at_least("leases", 1, sums["leases"], HOME)

        # The counters survive a return, and do not change at home.
        process.move("home")
        process.alive()
        final = calls_of(home, process.pid)
        for name, value in second.items():
            at_least(f"calls_{name} after the return", value, final[name], HOME)
        shown = json.loads(home.user.must(["mosctl", "why", str(process.pid), "--json"]))["why"]
        expect("counters", final, {name: shown.get("calls_" + name) for name in final}, HOME, "mosctl why --json")
        text = home.user.must(["mosctl", "why", str(process.pid)])
        share = f"{final['forwarded']} of {final['forwarded'] + final['local']} forwarded"
        expect(f"{share!r} is in {text!r}", True, share in text, HOME, "mosctl why")


@scenario("names/revival")
def revival(cluster):
    """A new file in /tmp does not make every lookup below a directory of /tmp miss."""
    # The probe looks up each path once in each of 10 rounds, so only a revived answer can hit.
    run_case(cluster, "revival", 40, hits=100)


HEADERS = ("errno", "fcntl", "stdint", "stdio", "stdlib", "string", "unistd")

# The last line includes a FIFO, which holds cc1 until the scenario has inspected both processes.
SOURCE = "".join(f"#include <{name}.h>\n" for name in HEADERS) + '#include "gate"\n'

GATE = program_text("names/gate.sh")


def compile_away(home, path):
    """Compile answer.c on the guests' node, and return the call counters of cc1."""
    with (home.start(["sh", "-ec", GATE], cwd=path, tty=True) as gate,
          home.user.start(["mosrun", "-l", f"-{AWAY}", "gcc", "-c", "answer.c"], cwd=path) as gcc):
        gate.expect("^opened", 120)
        limit = re.search(r"Max stack size +(\S+)", gcc.proc("limits")).group(1)
        expect("stack limit that gcc has set", str(64 * MIB), limit, HOME, gcc.command)
        expect("node and migrations of gcc", (str(AWAY), "1"), (gcc.where(), gcc.proc("nmigs")), HOME)
        cc1 = home.must(["pgrep", "-P", str(gcc.pid), "cc1"]).strip()
        expect("node of cc1", f"{AWAY}\n", home.read(f"/proc/{cc1}/where"), HOME)
        calls = calls_of(home, cc1)
        gate.type("\n")
        output_of(gcc)
    return calls


# The share of local calls falls with the speed of the host.
@scenario("names/gcc", alone=True, slow=True)
def compiler(cluster):
    """gcc raises its stack limit without a migration, and most calls of a second cc1 are local."""
    home = cluster[HOME]
    with cache_modes(cluster, "on", "on"), directory(cluster, owner="user") as path:
        home.user.must(["sh", "-ec", "cat >answer.c; mkfifo gate"], cwd=path, stdin=SOURCE)
        # With an empty cache only about half of the calls are local.
        compile_away(home, path)
        calls = compile_away(home, path)
        expect("symbols", "answer", home.must(["nm", "-j", "answer.o"], cwd=path).strip(), HOME, "nm")
    at_least("local calls of cc1, compared with its forwarded calls", calls["forwarded"], calls["local"], HOME)


def bounded(count, cluster):
    """Look up COUNT distinct paths, which must not change the size of the cache."""
    node = cluster[AWAY]
    run_case(cluster, "many", 20, hits=1)
    size = counters(node)["cache_bytes"]
    memory = int(re.search(r"MemTotal:\s*(\d+)", node.read("/proc/meminfo")).group(1)) << 10
    if not max(MIB, memory // 1024) <= size <= min(64 * MIB, memory // 64):
        raise Failed(f"cache_bytes is {size} with {memory} bytes of memory", AWAY)
    run_case(cluster, "many", count, hits=count // 4, seconds=TIMEOUT + count // 20)
    expect(f"cache_bytes after {count} paths", size, counters(node)["cache_bytes"], AWAY)
    return size


@scenario("names/shrinker")
def shrinker(cluster):
    """The cache has a fixed size, and the shrinker frees it, even while a guest uses it."""
    node = cluster[AWAY]
    size = bounded(300, cluster)
    node.write("/proc/sys/vm/drop_caches", "2")
    expect("cache_bytes after drop_caches", 0, counters(node)["cache_bytes"], AWAY)
    with repeating(cluster) as process:
        expect("cache_bytes after the next use", size, counters(node)["cache_bytes"], AWAY)
        node.write("/proc/sys/vm/drop_caches", "2")
        before = uses(cluster)
        process.alive()
        at_least("cached lookups after drop_caches", CACHEABLE // 10, uses(cluster) - before, AWAY)


@scenario("names/outage", slow=True)
def outage(cluster):
    """During a network cut lookups wait, and afterwards they show a change made meanwhile."""
    node = cluster[AWAY]
    with (cache_modes(cluster, "on", "on"), directory(cluster) as path,
          start(cluster, "guest", "outage", path) as process):
        process.ready()
        guest = int(node.guests()[0])
        before = uses(cluster)
        until(lambda: "the guest does not use the cache", lambda: uses(cluster) > before)
        cluster.cut(AWAY)
        try:
            node.ask("still", "the guest waits for home", 30, {"pid": guest, "seconds": 30})
            hits = uses(cluster)
            # The unreachable node must not delay these changes.
            cluster[HOME].shell(f"truncate -s 5 {path}/one/file; touch {path}/two/flag", 30)
            segments = retransmitted(node)
            until(lambda: "no segment was lost", lambda: retransmitted(node) > segments)
            expect("cached lookups during the cut", hits, uses(cluster), AWAY)
        finally:
            cluster.heal(AWAY)
            cluster.whole()
        finish(process)


add("names/overflow", "More paths than the cache can hold leave its size and its answers right",
    partial(bounded, 50000), long=True)

# SPDX-License-Identifier: GPL-2.0-only
"""Direct file access: a migrated process reads and writes oMFS files at their server.

The cases of guest/direct.py migrate themselves and assert their results. The scenarios add the
traffic on the home node's link, and failures.
"""

import contextlib
import time
from functools import partial

from clustertest.failed import Failed, expect
from clustertest.patience import LONG, until
from clustertest.scenario import add, scenario
from fixtures import fileops
from fixtures.balance import balanced
from fixtures.direct import FILE, HOME, PLACES, SECONDS, SERVER, THIRD, appending, command, records
from fixtures.fileops import DISK, MIB, disconnected, exported, held_write
from fixtures.files import DATA, mounted
from fixtures.members import switched
from fixtures.names import at_least
from fixtures.outages import retransmitted

# More than a case needs for its migration and its code, and much less than its data.
OVERHEAD = 3 * MIB
# Takes a shared lock with the given option, and prints the size of the file.
LOCKER = f"exec 3<{DISK}{FILE}.lock; flock -s %s 3 && stat -c %%s {DISK}{FILE}"


def traffic(cluster):
    """Return the bytes that the home node has sent and received."""
    counts = cluster[HOME].shell("cat /sys/class/net/e*/statistics/[rt]x_bytes")
    return sum(map(int, counts.split()))


def run_case(cluster, case, node):
    """Return the output of a case, and the traffic at home beyond that of an empty case."""
    used = []
    for name in ("nothing", case):
        cluster[SERVER].must(["rm", "-f", DATA + FILE])
        before = traffic(cluster)
        output = cluster[HOME].must(command(name, node, DATA), SECONDS)
        used.append(traffic(cluster) - before)
    return output, used[1] - used[0]


def bypasses(cases, node, cluster):
    with mounted(cluster, SERVER, HOME):
        for case in cases:
            output, used = run_case(cluster, case, node)
            if used > OVERHEAD:
                raise Failed(f"{case}: {used} bytes have crossed the home node's link", HOME)
            if case == "stream":
                _, forwarded, _, calls = output.split()
                at_least("ten times the calls without a round trip", 9 * int(calls),
                         10 * (int(calls) - int(forwarded)), HOME)


def behaves(cases, node, cluster):
    with mounted(cluster, SERVER, HOME):
        for case in cases:
            cluster[SERVER].must(["rm", "-f", DATA + FILE])
            cluster[HOME].must(command(case, node, DATA), SECONDS)


def killed(node, rounds, cluster):
    for _ in range(rounds):
        with appending(cluster, node) as writer:
            # The next holder of the lock must find the file as it stays.
            waiter = ["flock", DISK + FILE, "stat", "-c", "%s", DISK + FILE]
            with cluster[SERVER].start(waiter) as successor:
                cluster[HOME].must(["kill", "-9", str(writer.pid)])
                size = int(successor.expect(r"\d+\n", LONG))
            until(cluster[node].guests, lambda node=node: not cluster[node].guests())
            expect("the size after the guest has ended", size, MIB + 16 * records(cluster), SERVER)


def refused(node, cluster):
    """A new export policy and a full disk reach a direct writer as errors."""
    for error in ("EROFS", "ENOSPC"):
        with appending(cluster, node) as writer:
            if error == "EROFS":
                cluster[SERVER].write("/proc/hpc/admin/export", "ro no_root_squash")
            else:
                fileops.fill_disk(cluster[SERVER])
            _, number, result = writer.expect(r"ended .*\n", SECONDS).split()
            expect("the last write and the records", (error, int(number)), (result, records(cluster)), HOME)


for place, node in PLACES.items():
    traits = {"nodes": 3, "slow": True, "debug": True}
    add(f"direct/bypass/{place}", "No file data crosses the home node's link",
        partial(bypasses, ("stream", "whole", "children", "threads"), node), **traits)
    add(f"direct/results/{place}", "Direct reads and writes have the results of native ones",
        partial(behaves, ("compared", "errors", "mapped", "watched", "told", "copied", "large_appends"),
                node), **traits)
    add(f"direct/killed/{place}", "A killed process does not write after its lock has been released",
        partial(killed, node, 3 if node == THIRD else 1), nodes=3, slow=node == THIRD, debug=True)
    add(f"direct/refused/{place}", refused.__doc__.rstrip("."), partial(refused, node), nodes=3, slow=True)
add("direct/brief/bypass", "Large calls move no file data over the home node's link",
    partial(bypasses, ("whole",), SERVER), nodes=3)
add("direct/brief/results", "Direct calls fail, and are seen by others, as native ones",
    partial(behaves, ("errors", "told"), SERVER), nodes=3)
add("direct/unmigrated", "The cases expect the results of a process at home",
    partial(behaves, ("children", "threads", "errors", "mapped", "watched", "told"), 0), nodes=3, slow=True)


@contextlib.contextmanager
def unreachable_server(cluster):
    """Cut only the path from the third node to the server."""
    third = cluster[THIRD]
    route = ["blackhole", third.read(f"/proc/hpc/nodes/{SERVER}/address").strip()]
    third.must(["ip", "route", "add", *route])
    try:
        yield
    finally:
        third.must(["ip", "route", "del", *route])
        cluster.whole()


def fenced(case, is_killed, cluster):
    """A lock stays exclusive while a write under it may still run, whichever process gives it up."""
    home, server = cluster[HOME], cluster[SERVER]
    with (switched(cluster[THIRD], silence_ms=10000), exported(cluster, HOME),
          home.start(command(case, THIRD)) as job, contextlib.ExitStack() as stack):
        child = job.expect(r"child \d+\n", SECONDS).split()[1]
        job.expect("written 299", SECONDS)
        with held_write(server):
            if is_killed:
                home.must(["kill", "-9", child])
            else:
                stack.enter_context(unreachable_server(cluster))
            pid = job.expect(r"converting \d+\n", SECONDS).split()[1]
            # An unlock returns, and a downgrade waits in flock().
            home.until(f"/proc/{pid}/syscall", "^(34|73) " if case == "downgrade" else "^34 ", LONG)
            expect("the status of another locker", 1, server.run(["sh", "-c", LOCKER % "-n"])["status"], SERVER)
        size = int(server.shell(LOCKER % "", LONG))
        expect("the size that the next holder has seen", size, MIB + 16 * records(cluster), SERVER)
        if not is_killed:
            home.must(["kill", "-9", child])


for name, case, is_killed in (("unlock", "unlock", True), ("downgrade", "downgrade", True),
                              ("in-doubt", "unlock", False)):
    add(f"direct/fenced/{name}", fenced.__doc__.rstrip("."), partial(fenced, case, is_killed), nodes=3,
        slow=is_killed, long=not is_killed, debug=name == "unlock")


@scenario("direct/off", nodes=3, slow=True)
def switched_off(cluster):
    """With dfsa=0 the data goes through the home node."""
    with mounted(cluster, SERVER, HOME, options="dfsa=0"):
        at_least("bytes on the home node's link", 18 * MIB, run_case(cluster, "stream", SERVER)[1], HOME)


def stop(writer):
    """End a writer, and return the number of its records."""
    writer.node.must(["kill", str(writer.pid)])
    _, number, result = writer.expect(r"ended .*\n", SECONDS).split()
    expect("the last write", "16", result, HOME)
    return int(number) + 1


@scenario("direct/lost-reply", nodes=3, debug=True)
def lost_reply(cluster):
    """A direct append whose reply is lost is executed once."""
    with appending(cluster, THIRD) as writer:
        with fileops.injected(cluster[SERVER], "file-reply", 3):
            pass
        expect("records", stop(writer), records(cluster), SERVER)


def outage(seconds, cut, cluster):
    with appending(cluster, THIRD) as writer:
        # The server holds a write until the cut, so that it is the reply that gets lost.
        server = cluster[SERVER]
        with contextlib.ExitStack() as stack:
            with held_write(server):
                stack.enter_context(disconnected(cluster, cut))
                end, segments = time.monotonic() + seconds, retransmitted(server)
            until(lambda: "no segment was lost", lambda: retransmitted(server) > segments)
            time.sleep(max(0, end - time.monotonic()))
        before = records(cluster)
        until(lambda: "the writer does not continue", lambda: records(cluster) > before + 100)
        expect("records", stop(writer), records(cluster), SERVER)


add("direct/outage/short", "Direct appends wait while the guest's node is cut off",
    partial(outage, 0, THIRD), nodes=3, slow=True)
for name, cut in (("server", SERVER), ("guest", THIRD)):
    add(f"direct/outage/{name}", "Each append is executed once across a cut of 90 s",
        partial(outage, 90, cut), nodes=3, long=True, idle=True)


@scenario("direct/lost-guest", nodes=3, idle=True, long=True)
def lost_guest(cluster):
    """The writes that have returned survive the loss of the guest's node."""
    with appending(cluster, THIRD) as writer:
        written = int(writer.expect(r"written \d+\n").split()[1]) + 1
        cluster.kill(THIRD)
        try:
            at_least("records", written, records(cluster), SERVER)
        finally:
            cluster.start(THIRD)
            cluster.whole()
        at_least("the signal that has ended the writer", 1, abs(writer.finish(SECONDS)["status"]), HOME)


@scenario("direct/lost-server", nodes=3, idle=True, long=True)
def lost_server(cluster):
    """A direct writer gets an error after its server has crashed with unsynced data."""
    with appending(cluster, THIRD) as writer:
        with disconnected(cluster, HOME, THIRD):
            fileops.reboot_server(cluster)
        expect("the last write", "EIO", writer.expect(r"ended .*\n", SECONDS).split()[2], HOME)


@scenario("direct/follows-data", nodes=3, alone=True, slow=True)
def follows_data(cluster):
    """The balancer moves a process that reads much to the node of the file, although it is alone on its node."""
    with mounted(cluster, SERVER, HOME):
        cluster[SERVER].shell(f"head -c 16M /dev/zero >{DATA}{FILE}")
        # The load of an earlier scenario could otherwise send the reader to the third node first.
        # Fast nodes make the margin of the balancer small beside the delay, however slow the reader is on this host.
        with (switched(cluster[THIRD], block="1"), balanced(cluster, node1=100000, node2=100000),
              switched(cluster[HOME], balance="on", root="1"),
              cluster[HOME].start(command("reread", 0, DATA)) as reader):
            until(lambda: reader.proc("why"), lambda: reader.where() == str(SERVER))

# SPDX-License-Identifier: GPL-2.0-only
"""Deferred writes: with `cache` set to `defer`, a guest collects its appends to a file of the home node."""

import contextlib
import signal
from functools import partial

from clustertest.failed import Failed, expect
from clustertest.kit import program_text
from clustertest.scenario import add, scenario
from fixtures.fileops import injected
from fixtures.integrity import TIMEOUT
from fixtures.names import AWAY, HOME, at_least, cache_modes, directory

WRITER = program_text("writes/writer.py")
ENDS = {
    "os._exit(0)": 0,
    "ctypes.string_at(8)": -signal.SIGSEGV,
    "os.execvp('true', ['true'])": 0,
    # The signal comes before the guest would send its writes, and kills the deputy at once.
    "time.sleep(0.3); signal.setitimer(signal.ITIMER_VIRTUAL, 0.1); append(300, 310)\nwhile True: pass":
        -signal.SIGVTALRM,
}


def guest(statements, path):
    return ["mosrun", "-l", f"-{AWAY}", "python3", "-Sc", WRITER, path, statements]


def records(cluster, path):
    """Return the number of records in the file, each of which must be in its place, and remove the file."""
    return int(cluster[HOME].shell(f"cd {path}; awk '$1 != NR - 1 {{ exit 1 }} END {{ print NR }}' file; rm file"))


@contextlib.contextmanager
def deferring(cluster, mode="defer"):
    with cache_modes(cluster, mode, "on"), directory(cluster, "ext4", "user") as path:
        yield path


def counted(mode, calls, cluster):
    with deferring(cluster, mode) as path:
        trips = int(cluster[HOME].user.must(guest(f"counted({calls})", path), TIMEOUT))
        expect("records", calls, records(cluster, path), HOME)
    if mode == "on":
        at_least("round trips", calls, trips, HOME)
    elif trips > calls // 20:
        raise Failed(f"{trips} round trips for {calls} writes", HOME)


add("writes/deferred", "With cache set to defer, appends need few round trips",
    partial(counted, "defer", 20_000), debug=True)
add("writes/default", "By default each write goes home before it returns", partial(counted, "on", 300))


@scenario("writes/told", debug=True)
def told(cluster):
    """A process that hears from the guest finds its writes in the file."""
    with deferring(cluster) as path:
        cluster[HOME].user.must(guest("told()", path), TIMEOUT)
        expect("records", 300, records(cluster, path), HOME)


@scenario("writes/ended", slow=True)
def ended(cluster):
    """Deferred writes reach the file before an exit, a crash, an exec or a fatal signal."""
    with deferring(cluster) as path:
        for end, status in ENDS.items():
            done = cluster[HOME].user.run(guest("append(0, 300)\n" + end, path), TIMEOUT)
            expect(f"status and records after {end}: {done['err']}", (status, 310 if "append" in end else 300),
                   (done["status"], records(cluster, path)), HOME)


@scenario("writes/memory", slow=True, debug=True)
def short_of_memory(cluster):
    """The replay of deferred writes is repeated while memory is short."""
    with deferring(cluster) as path, cluster[HOME].user.start(guest("endless()", path)) as writer:
        writer.expect("ready")
        with injected(cluster[HOME], "replay", 3):
            pass
        cluster[HOME].user.must(["kill", str(writer.pid)])
        expect("status", -signal.SIGTERM, writer.finish()["status"], HOME)
        at_least("records", 300, records(cluster, path), HOME)


@scenario("writes/no-space", slow=True)
def no_space(cluster):
    """A file system that is nearly full gets no deferred writes, and one that fills up ends the writer."""
    home = cluster[HOME]
    with deferring(cluster) as path, contextlib.ExitStack() as stack:
        home.must(["mount", "-t", "tmpfs", "-o", "size=8k", "small", path])
        stack.callback(home.must, ["umount", path])
        expect("status and records", (28, 512), (home.user.run(guest("endless()", path), TIMEOUT)["status"],
                                                      records(cluster, path)), HOME)
        home.must(["mount", "-o", "remount,size=100M", path])
        with home.user.start(guest("endless()", path)) as writer:
            writer.expect("ready")
            home.run(["sh", "-c", f"cat /dev/zero >{path}/filler"], TIMEOUT)
            status = writer.finish()["status"]
            expect("the writer has failed", True, status in (28, -signal.SIGKILL), HOME, str(status))

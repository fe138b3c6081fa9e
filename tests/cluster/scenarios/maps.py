# SPDX-License-Identifier: GPL-2.0-only
"""Mapped files that others change while the process is away: what it sees is what is there, or it comes home."""

import functools
import re

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.scenario import add, same, scenario, unmoved
from fixtures.mappings import PROMPTLY

ROUTES = {"there": ("2",), "third": ("2", "3")}
KINDS = {
    "private": "changes of a file that is mapped privately",
    "nameless": "changes of a file without a name, in memory, that is mapped privately",
    "shared": "changes of a file that is mapped shared",
}


def run(home, kind, hops):
    """What the program printed, and how it ended."""
    with home.start([probe("mapchange"), kind, *hops]) as process:
        return process.finish()


def changes(kind, route, cluster):
    """In all ways, by others and by itself, while it is away."""
    home = cluster[1]
    reference = unmoved(cluster, ("mapchange", kind), lambda: run(home, kind, ()))
    same(home, probe("mapchange"), reference, run(home, kind, ROUTES[route]))


for kind, about in KINDS.items():
    for route, nodes in (("there", 2), ("third", 3)):
        add("maps/%s/%s" % (kind, route), about, functools.partial(changes, kind, route), nodes=nodes,
            slow=True, long=route == "third" and kind != "private")
add("maps/brief", "some " + KINDS["shared"], functools.partial(changes, "brief", "there"))

MAPS = program_text("maps/maps.py")
STORES = program_text("maps/stores.py")

SIGNALS = "import signal; signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})"


@scenario("maps/opened")
def opened(cluster):
    """Who maps a file shared comes home when somebody opens it for writing, and goes away when that is over."""
    home = cluster[1]
    path = home.shell("mktemp /var/tmp/opened.XXXXXX").strip()
    home.shell("printf 'old%%4093s' > %s" % path)
    try:
        with home.start(["python3", "-c", MAPS, path], tty=True) as process:
            process.expect(r"^first old\r\n", 60)
            process.move(2)
            with home.start(["python3", "-c", SIGNALS + STORES, path]) as writer:
                writer.expect(r"^open\n", 60)
                home.until("/proc/%d/where" % process.pid, r"^0$", PROMPTLY)
                # The mappings count as stay reasons once the deputy has ended, shortly after the return.
                home.until("/proc/%d/cantmove" % process.pid, r"\Amonkey\s*\Z", PROMPTLY)
                expect("a move", "failed: monkey", process.try_move(2)["why"], 1, process.command)
                home.must(["kill", "-USR1", str(writer.pid)])
                writer.expect(r"^stored\n", 60)
                process.expect(r"^then new\r\n", PROMPTLY)
                home.must(["kill", "-USR1", str(writer.pid)])
                expect("exit status", 0, writer.finish()["status"], 1, "writer")
            process.move(2)
            process.type("\n")
            expect("exit status", 0, process.finish()["status"], 1, process.command)
    finally:
        home.must(["rm", path])


PLAIN = program_text("maps/plain.py")


@scenario("maps/memfd", debug=True)
def memfd(cluster):
    """Memory that has never been a file tells nobody of writes: who maps it, even privately, stays at home."""
    home = cluster[1]
    with home.start(["python3", "-c", PLAIN], tty=True) as process:
        process.expect(r"^first old\r\n", 60)
        expect("stay reasons", ["monkey"], process.proc("cantmove").split(), 1, process.command)
        expect("a move", "failed: monkey", process.try_move(2)["why"], 1, process.command)
        process.type("\n")
        expect("exit status", 0, process.finish()["status"], 1, process.command)


UNMAPS = program_text("maps/unmaps.py")


@scenario("maps/watched", debug=True)
def watched(cluster):
    """What a process has mapped while away is not kept from going when it is unmapped: not even its file system."""
    home, path = cluster[1], "/run/watched"
    home.shell("mkdir -p {0} && mount -t tmpfs watched {0} && echo old > {0}/file".format(path))
    mounted = True
    try:
        with home.start(["python3", "-c", UNMAPS, path + "/file"], tty=True) as process:
            process.expect(r"^first old\r\n", 60)
            process.move(2)
            process.type("\n")
            process.expect(r"^closed\r\n", 60)
            home.must(["umount", path])
            mounted = False
            expect("where it is", "2", process.where(), 1, process.command)
            process.type("\n")
            expect("exit status", 0, process.finish()["status"], 1, process.command)
    finally:
        if mounted:
            home.run(["umount", "-l", path])


LARGE = program_text("maps/large.py")
HUGE = "/sys/kernel/mm/transparent_hugepage/shmem_enabled"


@scenario("maps/huge", slow=True)
def huge(cluster):
    """Large calls on shared memory while away, where the nodes make huge pages of that."""
    home = cluster[1]
    usual = re.search(r"\[(\w+)\]", home.read(HUGE)).group(1)
    for number in (1, 2):
        cluster[number].write(HUGE, "always")
    try:
        with home.start(["python3", "-c", LARGE], tty=True) as process:
            process.expect(r"^first\r\n", 60)
            process.move(2)
            process.type("\n")
            process.expect(r"^right\r\n", 120)
            expect("exit status", 0, process.finish()["status"], 1, process.command)
    finally:
        for number in (1, 2):
            cluster[number].write(HUGE, usual)

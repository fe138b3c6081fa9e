# SPDX-License-Identifier: GPL-2.0-only
"""What a process begins while it is away stays there: another program, and children."""

import contextlib
import errno

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import scenario
from fixtures.faults import FAULT, points
from fixtures.fileops import armed
from fixtures.mappings import PROMPTLY


@contextlib.contextmanager
def away(cluster, *argv):
    """A program that waits for a line on node 2, does its work there, and waits for another line before it ends."""
    with cluster[1].start(argv, tty=True) as process:
        process.move(2)
        yield process
        expect("where it is", "2", process.where(), 1, process.command)
        process.type("\n")
        expect("exit status", 0, process.finish()["status"], 1, process.command)


REPLACED = program_text("children/replaced.sh")


@scenario("children/replaced", cpus=2, debug=True)
def replaced(cluster):
    """Another program goes on where the one before was, with its arguments and its environment."""
    with away(cluster, "sh", "-c", REPLACED) as process:
        process.type("some words\n")
        process.expect(r"^%d 2 some words last one 2\r\n" % process.pid, PROMPTLY)


SUBSHELLS = program_text("children/subshells.sh")


@scenario("children/subshells", cpus=2)
def subshells(cluster):
    """Children of a shell are where it is, and it hears how they end."""
    with away(cluster, "bash", "-c", SUBSHELLS) as process:
        process.type("\n")
        process.expect(r"^child 2 inside\r\nstatus 7 before\r\njob 3\r\njob 4\r\njob 5\r\n", PROMPTLY)


COMMANDS = program_text("children/commands.sh")


@scenario("children/commands", cpus=2)
def commands(cluster):
    """Programs that a shell begins are where it is."""
    with away(cluster, "sh", "-c", COMMANDS) as process:
        process.type("\n")
        process.expect(r"^2\r\n2\r\n5,4,2,1\r\n.*not found\r\nstatus 127\r\n", PROMPTLY)


REFUSED = program_text("children/refused.py")


@scenario("children/refused", cpus=2)
def refused(cluster):
    """If there can be no child on the other node, fork() fails, and nobody hears of a child."""
    with away(cluster, "python3", "-c", REFUSED) as process:
        cluster[2].write(FAULT, "birth 1")
        process.type("\n")
        process.expect(r"^refused %d\r\nended 5\r\nnone is left\r\n" % errno.ENOMEM, PROMPTLY)
        expect("is the fault still armed?", 0, points(cluster[2])["birth"], 2)


BORROWED = program_text("children/borrowed.py")


@scenario("children/borrowed", cpus=2, debug=True)
def borrowed(cluster):
    """posix_spawn() tells why a program has not begun, and a descriptor tells how one has ended."""
    with away(cluster, "python3", "-c", BORROWED) as process:
        process.type("\n")
        process.expect(r"^status 2\r\n(status 2\r\n)?error %d\r\n" % errno.ENOENT, PROMPTLY)


SIGNALLED = program_text("children/signalled.py")


@scenario("children/killed", slow=True, debug=True)
def killed(cluster):
    """A child that is killed before it has connected to its guest leaves no task on the other node."""
    with away(cluster, "python3", "-c", SIGNALLED, "SIGKILL") as process:
        with armed(cluster[1], "dial", 1_000_000):
            process.type("\n")
            process.expect(r"^ended 9\r\n", PROMPTLY)
        tasks = "$(grep -ls ^Uid:.4294901760 /proc/[0-9]*/status | wc -l)"
        cluster[2].shell(f"timeout {PROMPTLY} sh -c 'until [ {tasks} = 1 ]; do sleep 0.1; done'")


@scenario("children/terminated", slow=True)
def terminated(cluster):
    """A signal for a child that cannot connect to its guest yet arrives with the connection."""
    with away(cluster, "python3", "-c", SIGNALLED, "SIGTERM") as process:
        with armed(cluster[1], "dial", 1_000_000):
            process.type("\n")
            process.expect(r"^sent\r\n", PROMPTLY)
        process.expect(r"^ended 15\r\n", PROMPTLY)


FAMILY = program_text("children/family.py")
ORDERS = program_text("children/orders.sh")


@scenario("children/ordered", nodes=3, cpus=2, slow=True)
def ordered(cluster):
    """A process makes children while it is told all the time to go somewhere else."""
    cluster[1].must(["sh", "-c", ORDERS, FAMILY, "private"], 300)


@scenario("children/sharing", nodes=3, cpus=2, long=True)
def sharing(cluster):
    """The same, and it shares memory with them."""
    cluster[1].must(["sh", "-c", ORDERS, FAMILY, "shared"], 300)

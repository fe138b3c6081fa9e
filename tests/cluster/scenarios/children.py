# SPDX-License-Identifier: GPL-2.0-only
"""What a process begins while it is away stays there: another program, and children."""

import contextlib
import errno

from clustertest.failed import expect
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


REPLACED = """
read line
exec env -i word="$line" sh -c 'read where < /proc/$$/where; echo "$$ $where $word $0 $#"; read line' "last one" "" two
"""


@scenario("children/replaced", cpus=2, debug=True)
def replaced(cluster):
    """Another program goes on where the one before was, with its arguments and its environment."""
    with away(cluster, "sh", "-c", REPLACED) as process:
        process.type("some words\n")
        process.expect(r"^%d 2 some words last one 2\r\n" % process.pid, PROMPTLY)


# Subshells have memory of their own, and begin no program. Each is told where it is by its own file.
SUBSHELLS = """
read line
value=before
(value=inside; read where < /proc/$BASHPID/where; echo "child $where $value"; exit 7)
echo "status $? $value"
for number in 1 2 3; do (read where < /proc/$BASHPID/where; exit $((number + where))) & jobs="$jobs $!"; done
for job in $jobs; do wait $job; echo "job $?"; done
read line
"""


@scenario("children/subshells", cpus=2)
def subshells(cluster):
    """Children of a shell are where it is, and it hears how they end."""
    with away(cluster, "bash", "-c", SUBSHELLS) as process:
        process.type("\n")
        process.expect(r"^child 2 inside\r\nstatus 7 before\r\njob 3\r\njob 4\r\njob 5\r\n", PROMPTLY)


# This shell borrows its memory to a child until that has begun its program.
COMMANDS = """
read line
cat /proc/self/where /proc/$$/where
seq 5 | grep -v 3 | tac | paste -sd,
/nowhere/program || echo "status $?"
read line
"""


@scenario("children/commands", cpus=2)
def commands(cluster):
    """Programs that a shell begins are where it is."""
    with away(cluster, "sh", "-c", COMMANDS) as process:
        process.type("\n")
        process.expect(r"^2\r\n2\r\n5,4,2,1\r\n.*not found\r\nstatus 127\r\n", PROMPTLY)


REFUSED = """
import os, sys
sys.stdin.readline()
for _ in range(2):
    try:
        child = os.fork()
    except OSError as error:
        print("refused", error.errno, flush=True)
        continue
    if not child:
        os._exit(5)
    print("ended", os.waitstatus_to_exitcode(os.waitpid(-1, 0)[1]), flush=True)
try:
    os.wait()
except ChildProcessError:
    print("none is left", flush=True)
sys.stdin.readline()
"""


@scenario("children/refused", cpus=2)
def refused(cluster):
    """If there can be no child on the other node, fork() fails, and nobody hears of a child."""
    with away(cluster, "python3", "-c", REFUSED) as process:
        cluster[2].write(FAULT, "birth 1")
        process.type("\n")
        process.expect(r"^refused %d\r\nended 5\r\nnone is left\r\n" % errno.ENOMEM, PROMPTLY)
        expect("is the fault still armed?", 0, points(cluster[2])["birth"], 2)


# A child that borrows the memory of its parent has a descriptor that tells of its end.
BORROWED = """
import ctypes, os, select, sys
sys.stdin.readline()
libc = ctypes.CDLL(None, use_errno=True)
for path in b"/bin/sh", b"/nowhere/program":
    child, arguments = ctypes.c_int(), (ctypes.c_char_p * 4)(b"sh", b"-c", b"read where < /proc/$$/where; exit $where", None)
    descriptor = libc.pidfd_spawn if hasattr(libc, "pidfd_spawn") else None
    error = libc.posix_spawn(ctypes.byref(child), path, None, None, arguments, None)
    if error:
        print("error", error, flush=True)
        continue
    print("status", os.waitstatus_to_exitcode(os.waitpid(child.value, 0)[1]), flush=True)
    if descriptor:
        error = descriptor(ctypes.byref(child), path, None, None, arguments, None)
        select.select([child.value], [], [])
        print("status", os.waitid(os.P_PIDFD, child.value, os.WEXITED).si_status, flush=True)
sys.stdin.readline()
"""


@scenario("children/borrowed", cpus=2, debug=True)
def borrowed(cluster):
    """posix_spawn() tells why a program has not begun, and a descriptor tells how one has ended."""
    with away(cluster, "python3", "-c", BORROWED) as process:
        process.type("\n")
        process.expect(r"^status 2\r\n(status 2\r\n)?error %d\r\n" % errno.ENOENT, PROMPTLY)


SIGNALLED = """
import os, signal, sys
sys.stdin.readline()
child = os.fork() or signal.pause()
os.kill(child, signal.Signals[sys.argv[1]])
print("sent", flush=True)
print("ended", os.wait()[1], flush=True)
sys.stdin.readline()
"""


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


# What a child stores, its parent finds.
FAMILY = """
import mmap, os, signal, subprocess
memory = mmap.mmap(-1, 4096, %s)
for number in range(20):
    ended = os.fork()
    if not ended:
        memory[number] = number + 1
        os._exit(number)
    killed = os.fork()
    if not killed:
        signal.pause()
    os.kill(killed, signal.SIGTERM)
    results = [os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) for child in (ended, killed)]
    results.append(subprocess.run(["sh", "-c", "exit $0", str(number)]).returncode)
    assert results == [number, -signal.SIGTERM, number], results
    assert memory[number] == %s, memory[:number + 1]
assert int(open("/proc/self/nmigs").read()) > 9
"""

# Orders come before those before them are carried out, and end with the process.
ORDERS = """
python3 -c "$0" &
order() { echo $1 >/proc/$!/goto; }
while sleep 0.02; order 2 && order 3 && sleep 0.02 && order 3 && sleep 0.02 && order home; do :; done 2>/dev/null
wait $!
"""


@scenario("children/ordered", nodes=3, cpus=2, slow=True)
def ordered(cluster):
    """A process makes children while it is told all the time to go somewhere else."""
    cluster[1].must(["sh", "-c", ORDERS, FAMILY % ("mmap.MAP_PRIVATE", "0")], 300)


@scenario("children/sharing", nodes=3, cpus=2, long=True)
def sharing(cluster):
    """The same, and it shares memory with them."""
    cluster[1].must(["sh", "-c", ORDERS, FAMILY % ("mmap.MAP_SHARED", "number + 1")], 300)

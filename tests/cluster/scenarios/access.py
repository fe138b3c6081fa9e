# SPDX-License-Identifier: GPL-2.0-only
"""A guest that is larger than its home uses shared memory there, and stays on its node."""

from functools import partial

from clustertest.failed import Skip, expect
from clustertest.kit import probe, program_text
from clustertest.scenario import add, scenario
from fixtures.room import HOME, SERVER, TRANSFER, more_than, oom_kills
from fixtures.workspace import DIRECTORY, workspace

SKIPPED = 4


def run_large(cluster, command, *arguments):
    """Return the output of COMMAND, which takes a node and the MiB to fill there."""
    home = cluster[HOME]
    argv = [*command, str(SERVER), str(more_than(home)), *arguments]
    with oom_kills(cluster), workspace(home):
        done = home.user.run(argv, 2 * TRANSFER, cwd=DIRECTORY)
    if done["status"] == SKIPPED:
        raise Skip(done["out"].strip())
    expect(f"exit status; {done['err'][-1000:]}", 0, done["status"], HOME)
    return done["out"]


def parts(names, cluster):
    expect("output", "probe-access: right\n", run_large(cluster, [probe("access")], *names), HOME)


add("access/failures", "Faults, refused mappings and the death of a mutex's owner have their usual outcomes",
    partial(parts, ["robust", "mixed", "faults", "refusal"]), unequal=True, debug=True)
add("access/updates", "Threads, processes on two nodes and signals lose no update of memory at home",
    partial(parts, ["counters", "signals"]), unequal=True, slow=True)
add("access/instructions", "Instructions have the same effect on memory at home as on private memory",
    partial(parts, ["instructions"]), unequal=True, slow=True, debug=True)
add("access/buffers", "Large transfers leave the memory of other threads intact, and mapped stores are seen",
    partial(parts, ["observer", "same-bytes", "buffers", "leftovers", "futexes"]),
    unequal=True, slow=True, debug=True)
add("access/untouched", "A store by a system call reaches shared memory that no thread has touched",
    partial(parts, ["untouched"]), unequal=True, slow=True)
add("access/stops", "Job control stops a process whose threads wait for each other's changes of the layout",
    partial(parts, ["stops"]), unequal=True, slow=True, debug=True)


@scenario("access/programs", unequal=True, slow=True)
def programs(cluster):
    """multiprocessing.Pool and SQLite's WAL mode work in a job that is larger than its home."""
    output = run_large(cluster, ["python3", "-c", program_text("resources/pool_and_wal.py")])
    expected = [f"workers on {SERVER} sum 45.0", "large buffers True True", "reader 10", "ok", f"parent on {SERVER}"]
    expect("output", expected, output.splitlines(), HOME)

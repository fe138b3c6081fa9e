# SPDX-License-Identifier: GPL-2.0-only
"""Data and results when writeback fails, a process is killed, or a call is restarted.

The scenarios run tests/probes/integrity_failures.c. They include each row of the failure table in
Documentation/openmosix/internals/memory.rst, "Delegated mappings".
"""

import contextlib
from functools import partial

from clustertest.scenario import add, scenario
from fixtures.faults import FAULT
from fixtures.integrity import AWAY, TIMEOUT, Case, finish, name_of, run_case, start
from fixtures.members import log_says, switched

TMPFS = ("small", "family")
CASES = (
    Case("full_exit", "A full file system at exit gives SIGBUS and spares the other files", ("small",),
         slow=("family",)),
    Case("full_allocated", "A full file system costs no store to an allocated page", ("small",)),
    Case("full_msync", "msync() fails with ENOSPC, and succeeds once there is space", ("small",),
         slow=("family",)),
    Case("full_sync", "sync() succeeds on a full file system", ("small",)),
    Case("full_return", "A guest keeps its pages, and open() waits, until there is space", TMPFS),
    Case("fault_exit", "A failed writeback at exit is reported, and leaves the old content",
         ("disk",)),
    Case("fault_exec", "A failed writeback at execve() kills the process, whose exit repeats it",
         ("disk",)),
    Case("fault_survived", "A failed writeback at msync() or at a return loses nothing",
         ("family",)),
    Case("member_exit", "A member's exit writes back pages that left its page tables", ("family",)),
    Case("size_limit", "RLIMIT_FSIZE does not apply to a guest's stores", ("disk",)),
    Case("set_times", "Writeback does not overwrite the times that the process has set", ("disk",)),
    Case("second_writer", "A second writer recalls a stopped guest, and keeps its own stores",
         ("disk",), ("family",)),
    Case("killed_returning", "SIGKILL or exit() during a return loses no store",
         (), ("disk", "family")),
    Case("large_call", "A call with large arguments uses the guest's content of a mapped file",
         ("disk", "small")),
    Case("two_polls", "Two restarted poll() calls on one page change only their results"),
    Case("family_poll", "A restarted poll() does not undo another member's store", ("family",)),
    Case("continued_futex", "A timed futex wait migrates after SIGSTOP and SIGCONT"),
    Case("vforks", "Several vfork() children return home with their parent", ("3",)),
    Case("orphans", "A vfork() child returns home after its parent was killed", ("1",)),
)
LOSE_WRITES = ("full_exit", "full_allocated", "fault_exit")


@contextlib.contextmanager
def logs_loss(cluster):
    before = len(cluster.log(1).splitlines())
    yield
    log_says(cluster, 1, "lost writes to a mapped file", before)


def run(command, loses_writes, cluster):
    try:
        with logs_loss(cluster) if loses_writes else contextlib.nullcontext():
            run_case(command, cluster)
    finally:
        cluster[1].write(FAULT, "writeback 0")


# The scenarios that run on the debug kernel.
DEBUG = ("full-exit-small", "full-return-family", "second-writer-disk", "vforks-3")

for case in CASES:
    for variant in case.quick + case.slow + case.long:
        command = f"failures {case.command} {variant}"
        add(name_of(command), case.about, partial(run, command, case.command in LOSE_WRITES),
            cpus=2, slow=variant in case.slow, long=variant in case.long, debug=name_of(command).endswith(DEBUG))


@contextlib.contextmanager
def stored(cluster, command):
    """Start a case, and wait until its guest has stores that home lacks."""
    with start(cluster, "failures " + command) as process:
        process.expect("^stored$", TIMEOUT)
        yield process


def resume(process):
    process.node.must(["kill", "-USR1", str(process.pid)])


@scenario("integrity/failures/guest-killed", cpus=2, debug=True)
def guest_killed(cluster):
    """All stores of a guest that is killed on its node are written back."""
    for kind in ("disk", "family"):
        with stored(cluster, "guest_killed " + kind) as process:
            cluster[AWAY].must(["kill", "-KILL", *cluster[AWAY].guests()])
            resume(process)
            finish(process)
        cluster[AWAY].until_empty("/proc/hpc/remote")


@contextlib.contextmanager
def disconnected(cluster):
    cluster.cut(AWAY)
    try:
        yield
    finally:
        cluster.heal(AWAY)
        cluster.whole()


@scenario("integrity/failures/outage", cpus=2)
def outage(cluster):
    """A process that is killed during an outage waits for its pages."""
    with stored(cluster, "outage disk") as process:
        with disconnected(cluster):
            resume(process)
            process.expect("^exiting$", TIMEOUT)
        finish(process)


@scenario("integrity/failures/node-lost", cpus=2, long=True)
def node_lost(cluster):
    """The loss of a node is logged, and a waiting open() finds the old content."""
    with (switched(cluster[1], silence_ms=10000), switched(cluster[AWAY], silence_ms=10000),
          logs_loss(cluster), stored(cluster, "node_lost disk") as process, disconnected(cluster)):
        resume(process)
        finish(process)

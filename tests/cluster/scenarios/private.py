# SPDX-License-Identifier: GPL-2.0-only
"""Private files: a guest reads and writes a file on its own node while no other process has it open."""

import contextlib
import errno
import random
import signal
import time
from functools import partial
from pathlib import Path

from clustertest import patience
from clustertest.failed import Failed, Skip, expect
from clustertest.kit import probe, program_text
from clustertest.patience import LONG, until
from clustertest.place import TOP
from clustertest.scenario import add, scenario, seed
from fixtures.checkpoint_space import limited
from fixtures.faults import restore
from fixtures.fileops import injected
from fixtures.gated_job import Job
from fixtures.members import switched
from fixtures.names import AWAY, HOME, at_least, counters
from fixtures.workspace import DIRECTORY, disk, succeeds, workspace

EXERCISER, WRITER = probe("private"), probe("private_writer")
RIGHT = "probe-private: right"
AS_GUEST = ["mosrun", "-l", f"-{AWAY}"]
PLACE = DIRECTORY + "/disk"
SECONDS = 900
SILENCE_MS = 4000
NR_OPENAT = 257

# Each disk has more than the 16 MiB below which every write is forwarded.
DISKS = {
    "ext4": partial(disk, megabytes=64, mkfs="mkfs.ext4 -q -m0 -b 4096"),
    "tmpfs": partial(limited, options="size=40M"),
    "quota": partial(limited, options="usrquota,usrquota_block_hardlimit=40M"),
}
# The exerciser also runs on these.
LARGE_DISKS = {
    "xfs": partial(disk, megabytes=300, mkfs="mkfs.xfs -q"),
    "btrfs": partial(disk, megabytes=128, mkfs="mkfs.btrfs -q -m single"),
}
FULL = {"ext4": errno.ENOSPC, "tmpfs": errno.ENOSPC, "quota": errno.EDQUOT}


@contextlib.contextmanager
def prepared(cluster, kind=None, home="on", others="on"):
    """Set the cache modes, and yield a workspace in which PLACE is a directory or a disk of this KIND."""
    if kind in LARGE_DISKS and not cluster.debug and kind not in cluster[HOME].read("/proc/filesystems"):
        raise Skip(f"this kernel has no {kind}; make test-debug requires it")
    with contextlib.ExitStack() as stack:
        for number, node in cluster.nodes.items():
            stack.enter_context(switched(node, cache=home if number == HOME else others))
        work = stack.enter_context(workspace(cluster[HOME]))
        if kind:
            stack.enter_context((DISKS | LARGE_DISKS)[kind](work))
        else:
            work.run("mkdir disk")
        yield work


# Counts.

ORDERS = Path(TOP, "bench/batches/orders.sql")
MAX_ORDERS_CALLS = 400
# A stall of the host adds round trips, because cached answers expire.
ATTEMPTS = 3


@scenario("private/counts/sqlite", cpus=2)
def sqlite_calls(cluster):
    """An SQLite job makes few forwarded calls."""
    home, counts = cluster[HOME], []
    with prepared(cluster) as work:
        work.write("orders.sql", ORDERS.read_text())
        while len(counts) < ATTEMPTS:
            before = counters(home)["forwarded"]
            result = work.output(f"rm -f db; exec {' '.join(AS_GUEST)} sqlite3 db <orders.sql", SECONDS)
            counts.append(counters(home)["forwarded"] - before)
            expect("the result", "24950\n", result, HOME)
            at_least("forwarded calls", 1, counts[-1], HOME)
            if counts[-1] <= MAX_ORDERS_CALLS:
                return
    raise Failed(f"forwarded calls: {counts}, expected at most {MAX_ORDERS_CALLS}", HOME)


def appender(statements):
    return [*AS_GUEST, "python3", "-Sc", program_text("private/writer.py"), PLACE, statements]


def records(work):
    """Return the number of records of appender(), each of which must be in its place, and remove the file."""
    return int(work.output("awk '$1 != NR - 1 { exit 1 } END { print NR }' disk/file; rm disk/file"))


def counted(mode, calls, cluster):
    with prepared(cluster, home=mode) as work:
        expect("the setting", mode, work.node.read("/proc/hpc/admin/cache").strip(), HOME)
        trips = int(work.node.user.must(appender(f"counted({calls})"), SECONDS))
        expect("records", calls, records(work), HOME)
    if mode == "writethrough":
        at_least("round trips", calls, trips, HOME)
    elif trips > calls // 20:
        raise Failed(f"{trips} round trips for {calls} writes", HOME)


add("private/counts/default", "By default, the writes to a private file need few round trips",
    partial(counted, "on", 20_000), cpus=2, debug=True)
add("private/counts/defer", "The cache mode defer has the same effect",
    partial(counted, "defer", 20_000), cpus=2, slow=True)
add("private/counts/writethrough", "In the cache mode writethrough, each write goes home before it returns",
    partial(counted, "writethrough", 300), cpus=2)


# The exerciser.

ALL_STEPS = 18  # the rounds in which the exerciser takes each of its steps once


def exercise(kind, rounds, offset, cluster, **modes):
    """Run the exerciser, and return the number of its measured runs that were local."""
    argv = [EXERCISER, str(seed() + offset), str(rounds), *(["fill"] if kind else [])]
    with prepared(cluster, kind, **modes) as work:
        *_, local_runs, verdict = work.node.user.must(argv, SECONDS, cwd=PLACE).splitlines()
    expect("the last line", RIGHT, verdict, HOME, " ".join(argv))
    return int(local_runs.split()[-1])


add("private/exercise/short", "Random file calls match a model, with second openers, signals and migrations",
    partial(exercise, None, ALL_STEPS, 0), cpus=2, debug=True)
for offset, kind in enumerate(("ext4", "tmpfs", *LARGE_DISKS), 1):
    add(f"private/exercise/{kind}", f"The same on {kind}, which another process sometimes fills",
        partial(exercise, kind, 3 * ALL_STEPS, offset), cpus=2, slow=True, debug=kind in LARGE_DISKS)
for offset, kind in enumerate(("ext4", "tmpfs"), 101):
    add(f"private/exercise/{kind}-long", "The same for longer, with other calls",
        partial(exercise, kind, 30 * ALL_STEPS, offset), cpus=2, long=True)
add("private/exercise/verify", "The same while the nodes compare their reads with those of home",
    partial(exercise, "tmpfs", 2 * ALL_STEPS, 3, home="verify", others="verify"), cpus=2, slow=True, debug=True)
add("private/exercise/writethrough", "The same in the cache mode writethrough",
    partial(exercise, "tmpfs", 2 * ALL_STEPS, 4, home="writethrough"), cpus=2, slow=True)


@scenario("private/counts/exerciser", cpus=2, slow=True)
def exercised_locally(cluster):
    """The files of the exerciser do become private."""
    at_least("local runs of writes", 1, exercise(None, 5 * ALL_STEPS, 5, cluster), HOME)


def await_rounds(work, count):
    """Wait until the exerciser has made COUNT more rounds."""
    def text():
        return work.node.read(DIRECTORY + "/out") or ""

    def rounds():
        lines = text().splitlines()
        expect("errors of the exerciser", [], [line for line in lines if not line.startswith("round")], HOME)
        return len(lines)
    wanted = rounds() + count
    until(text, lambda: rounds() >= wanted, SECONDS)


@scenario("private/exercise/checkpoints", cpus=2, slow=True)
def checkpoints(cluster):
    """The exerciser is saved, runs on and is killed. After the restart its files match its model."""
    # A job writes through after its first checkpoint, so each save needs a new job.
    for offset in range(10, 13):
        with prepared(cluster) as work:
            with work.start(f"exec </dev/null >out 2>&1; cd disk; exec {EXERCISER} {seed() + offset} 0") as process:
                job = Job(work, process)
                await_rounds(work, 4)
                job.save()
                await_rounds(work, 3)
                work.run("mkdir gates")
                job.crash()
            with work.start("exec mosrestore job.ckpt") as process:
                await_rounds(work, 2)
                work.run("touch disk/stop")
                succeeds(process, SECONDS)
            expect("the last line", RIGHT + "\n", work.output("tail -n 1 out"), HOME)


# What other processes see.

GROWING = ("appended", "written", "positioned")
FILES = len(GROWING) + 1
LINE = 128
PROGRESS = 0x200000000  # the address of the writer's count


@contextlib.contextmanager
def writing(cluster):
    """Yield a guest that writes to four private files in turn."""
    with cluster[HOME].user.start([*AS_GUEST, WRITER, "lines"], cwd=PLACE) as process:
        process.expect(r"^told \d+\n", SECONDS)
        yield process


def acknowledged(cluster):
    """Return how many writes of that guest have returned, without causing a message to its home."""
    (guest,) = cluster[AWAY].guests()
    return int(cluster[AWAY].must(["dd", f"if=/proc/{guest}/mem", "bs=8", f"skip={PROGRESS // 8}", "count=1"]))


def last_told(process):
    return int(process.do("last_line", stream="out").split()[-1])


def await_progress(process):
    """Wait for a further message of the guest."""
    count = last_told(process)
    until(lambda: "the guest has stopped writing", lambda: last_told(process) > count, SECONDS)


def lines(work, name):
    """Return the number of lines in a growing file, each of which must be whole and in its place."""
    check = f'$0 != sprintf("%{LINE - 1}d", NR - 1) {{ exit 1 }} END {{ print NR }}'
    return int(work.output(f"awk '{check}' disk/{name}"))


def prefix(work):
    """Return the number of writes in the files, which must be a prefix of the program's."""
    counts = [*(lines(work, name) for name in GROWING), int(work.output("cat disk/replaced")) + 1]
    total = sum(counts)
    expect("the writes in each file", [len(range(file, total, FILES)) for file in range(FILES)], counts, HOME)
    return total


@scenario("private/seen/unsent", cpus=2, slow=True, debug=True)
def unsent(cluster):
    """A process that opens a file finds the writes that the guest has told nobody of."""
    with prepared(cluster) as work, writing(cluster) as process:
        for name in GROWING * 3:
            # The previous reader has ended the private use of a file.
            await_progress(process)
            rounds = acknowledged(cluster) // FILES
            # A command would take as long to start as the guest waits before it sends its writes.
            at_least("lines in " + name, rounds, work.node.read(f"{PLACE}/{name}").count("\n"), HOME)


@scenario("private/seen/told", cpus=2, slow=True, debug=True)
def told(cluster):
    """A process that hears from the guest finds its writes in the file."""
    with prepared(cluster) as work:
        work.node.user.must(appender("told()"), SECONDS)
        expect("records", 300, records(work), HOME)


ENDS = {
    "os._exit(0)": 0,
    "ctypes.string_at(8)": -signal.SIGSEGV,
    "os.execvp('true', ['true'])": 0,
    # The signal comes before the guest would send its writes, and kills the deputy at once.
    "time.sleep(0.3); signal.setitimer(signal.ITIMER_VIRTUAL, 0.1); append(300, 310)\nwhile True: pass":
        -signal.SIGVTALRM,
}


@scenario("private/ended", cpus=2, slow=True)
def ended(cluster):
    """The writes reach the file before an exit, a crash, an exec or a fatal signal."""
    with prepared(cluster) as work:
        for end, status in ENDS.items():
            done = work.node.user.run(appender("append(0, 300)\n" + end), SECONDS)
            expect(f"status and records after {end}: {done['err']}", (status, 310 if "append" in end else 300),
                   (done["status"], records(work)), HOME)


@scenario("private/killed", cpus=2, slow=True, debug=True)
def killed(cluster):
    """The acknowledged writes of a process reach its files after SIGKILL."""
    for _ in range(3):
        with prepared(cluster) as work, writing(cluster) as process:
            count = acknowledged(cluster)
            process.do("kill")
            expect("status", -signal.SIGKILL, process.finish()["status"], HOME)
            at_least("writes", count, prefix(work), HOME)
        cluster[AWAY].until_empty("/proc/hpc/remote")


@scenario("private/frozen", cpus=2, slow=True, debug=True)
def frozen(cluster):
    """The reserve of a private file does not make its process wait for a thaw."""
    with prepared(cluster, "ext4") as work:
        work.node.must(appender("frozen()"), SECONDS)
        expect("records", 40, records(work), HOME)


@scenario("private/memory", cpus=2, slow=True, debug=True)
def short_of_memory(cluster):
    """Home repeats the guest's writes while memory is short."""
    with prepared(cluster) as work, writing(cluster) as process:
        with injected(work.node, "replay", 3):
            pass
        count = acknowledged(cluster)
        work.run(f"kill {process.pid}")
        expect("status", -signal.SIGTERM, process.finish()["status"], HOME)
        at_least("writes", count, prefix(work), HOME)


# Full disks.

def fill(work, prefix_argv):
    """Write a file until that fails, check that nothing more fits, and return the error and the size."""
    _, error, size = work.node.user.must([*prefix_argv, WRITER, "fill"], SECONDS, cwd=PLACE).split()
    expect("the size and the number of wrong bytes", [size, "0"],
           work.output("stat -c %s disk/filled; tr -d x <disk/filled | wc -c").split(), HOME)
    work.refuses("head -c 64K /dev/zero >>disk/filled", 1, "No space left|quota exceeded")
    work.run("rm disk/filled")
    return int(error), int(size)


def exact(kind, cluster):
    with prepared(cluster, kind) as work:
        error, size = fill(work, AS_GUEST)
        expect("the error", FULL[kind], error, HOME)
        # On ext4 the size depends on the blocks that the extent tree has taken, also at home.
        if kind != "ext4":
            expect("the error and the size of a guest", fill(work, []), (error, size), HOME)


def filled_by_other(kind, cluster):
    with prepared(cluster, kind) as work, writing(cluster) as process:
        def has_failed():
            # Home may release its reserve after the disk has filled.
            work.refuses("cat /dev/zero >>disk/filler", 1, "No space left|quota exceeded")
            return process.do("last_line", stream="out").startswith("failed")
        until(lambda: "the guest still writes", has_failed, SECONDS)
        _, error, count = succeeds(process).splitlines()[-1].split()
        expect("the error and the writes", (FULL[kind], int(count)), (int(error), prefix(work)), HOME)


for kind in DISKS:
    add(f"private/full/{kind}", "A guest's write fails when the space is used up, and no sooner or later",
        partial(exact, kind), cpus=2, slow=True, debug=kind == "tmpfs")
    add(f"private/filled/{kind}", "No acknowledged write is lost if another process uses up the space",
        partial(filled_by_other, kind), cpus=2, slow=True, debug=kind == "ext4")


# Outages and lost nodes.

@contextlib.contextmanager
def outage(cluster):
    cluster.cut(AWAY)
    try:
        yield
    finally:
        restore(cluster, "cut", AWAY)


@scenario("private/outage/readers", cpus=2, slow=True, debug=True)
def outage_readers(cluster):
    """During an outage, stat and reads find a prefix, and rm, mv and chmod complete. The guest survives."""
    with prepared(cluster) as work, writing(cluster) as process:
        with outage(cluster):
            rounds = last_told(process) // FILES
            at_least("the size", LINE * rounds, int(work.output("stat -c %s disk/written")), HOME)
            at_least("lines", rounds, lines(work, "appended"), HOME)
            work.run("cd disk; chmod 644 positioned; mv positioned moved; ln replaced linked; rm replaced")
        await_progress(process)
        process.do("kill")
        expect("status", -signal.SIGKILL, process.finish()["status"], HOME)
        work.run("cd disk; mv moved positioned; mv linked replaced")
        at_least("writes", last_told(process), prefix(work), HOME)


@contextlib.contextmanager
def waiting_writer(work, word):
    """Yield a process that waits to append a line to a private file."""
    with work.node.user.start(["sh", "-c", f"echo opening; echo {word} >>appended"], cwd=PLACE) as process:
        process.expect("^opening", LONG)
        work.node.until(f"/proc/{process.pid}/syscall", f"^{NR_OPENAT} ", LONG)
        yield process


@scenario("private/outage/writers", cpus=2, slow=True, debug=True)
def outage_writers(cluster):
    """During an outage, a second writer waits and can be killed. Its line follows the guest's earlier writes."""
    with prepared(cluster) as work, writing(cluster) as process, contextlib.ExitStack() as stack:
        with outage(cluster):
            rounds = acknowledged(cluster) // FILES
            with waiting_writer(work, "killed") as impatient:
                impatient.do("kill")
                expect("status", -signal.SIGKILL, impatient.finish()["status"], HOME)
            patient = stack.enter_context(waiting_writer(work, "patient"))
            # A reader gives up, and must not release the writer.
            lines(work, "appended")
            expect("the writer's call", str(NR_OPENAT), patient.proc("syscall").split()[0], HOME)
        succeeds(patient)
        await_progress(process)
        process.do("kill")
        at_least("the place of the second writer's line", rounds + 1,
                 int(work.output("grep -n -x patient disk/appended | cut -d: -f1")), HOME)
        work.run("sed -i /^patient$/d disk/appended")
        at_least("writes", last_told(process), prefix(work), HOME)


@contextlib.contextmanager
def short_silence(cluster):
    limit_ms = SILENCE_MS * patience.scale
    with switched(cluster[HOME], silence_ms=limit_ms), switched(cluster[AWAY], silence_ms=limit_ms):
        yield


def lose(cluster, process, choices):
    """Cut the node of a process off at a random moment, until both halves of the process have ended."""
    time.sleep(choices.random())
    with outage(cluster):
        done = process.finish(SECONDS)
        expect(f"killed; stderr: {done['err']['text']}", True,
               done["status"] in (-signal.SIGKILL, 128 + signal.SIGKILL), HOME, process.command)
        cluster[AWAY].until_empty("/proc/hpc/remote", LONG)


@scenario("private/lost/prefix", cpus=2, slow=True, debug=True)
def lost_prefix(cluster):
    """After a lost node, four files hold a prefix of the writes that includes all before the last message."""
    choices = random.Random(seed())
    for _ in range(2):
        with short_silence(cluster), prepared(cluster) as work, writing(cluster) as process:
            lose(cluster, process, choices)
            at_least("writes", last_told(process), prefix(work), HOME)


SCHEMA = """
CREATE TABLE accounts (id INTEGER PRIMARY KEY, amount, note);
CREATE INDEX by_amount ON accounts (amount);
INSERT INTO accounts SELECT value, 0, randomblob(200) FROM generate_series(1, 2000);
CREATE TABLE log AS SELECT 0 AS commits;
"""
CHECK = "PRAGMA integrity_check; SELECT sum(amount) FROM accounts; SELECT commits FROM log"
# Without fsync(), only the order of the writes protects the database. The small cache spills within a transaction.
PRAGMAS = "PRAGMA synchronous = off; PRAGMA cache_size = 10;"
JOURNALS = ("PRAGMA journal_mode = delete", "PRAGMA locking_mode = exclusive; PRAGMA journal_mode = persist",
            "PRAGMA locking_mode = exclusive; PRAGMA journal_mode = wal", "PRAGMA journal_mode = truncate")


def lost_sqlite(losses, cluster):
    choices = random.Random(seed())
    feed = ["sh", "-c", 'yes "$0" | "$@"', program_text("private/transfer.sql"), *AS_GUEST]
    with short_silence(cluster), prepared(cluster) as work:
        user = work.node.user
        user.must(["sqlite3", "db", SCHEMA], cwd=PLACE)
        for loss in range(losses):
            pragmas = PRAGMAS + JOURNALS[loss % len(JOURNALS)]
            with user.start([*feed, "sqlite3", "-bail", "-cmd", pragmas, "db"], cwd=PLACE) as process:
                process.expect(r"^told \d+\n", SECONDS)
                lose(cluster, process, choices)
                *verdict, commits = user.must(["sqlite3", "db", CHECK], cwd=PLACE).splitlines()
                expect(f"the check and the sum after loss {loss}", ["ok", "0"], verdict, HOME, pragmas)
                at_least(f"commits after loss {loss}", last_told(process), int(commits), HOME)


add("private/lost/sqlite", "An SQLite database is intact and has every reported commit after a lost node",
    partial(lost_sqlite, len(JOURNALS)), cpus=2, slow=True)
add("private/lost/sqlite-100", "The same after each of 100 lost nodes", partial(lost_sqlite, 100), cpus=2, long=True)

# SPDX-License-Identifier: GPL-2.0-only
"""Local pipes: a pipe between two guests of one node works on that node, with the results of home.

Only pipes/count/* and pipes/neighbour require that a pipe is lent. pipes/count/lent shows it for
the preparation that all cases of tests/probes/pipes.c share.
"""

from functools import partial

from clustertest.failed import Failed, expect
from clustertest.kit import probe
from clustertest.patience import LONG, until
from clustertest.scenario import add, scenario, seed
from fixtures.balance import balanced
from fixtures.integrity import TIMEOUT, finish
from fixtures.members import switched
from fixtures.names import AWAY, HOME, at_least, cache_modes, counters, directory
from fixtures.programs import MAKE_TEXT
from fixtures.workspace import succeeds, workspace

CASES = {
    "uses": "poll(), FIONREAD, fcntl(), dup(), /dev/stdin, fork(), readv() and splice() find the content of a pipe",
    "events": "Content and blocked calls survive /proc/PID/fd, pidfd_getfd(), migrations, signals and stops",
    "third_user": "A third process reads and writes a pipe in order with its two users",
    "interrupted": "A handler interrupts or restarts a call on a pipe, and ends a partial write",
    "end_of_file": "The reader gets all data after close(), exit, SIGKILL and its own exec",
    "broken": "A writer without a reader gets SIGPIPE and EPIPE",
    "accounting": "/proc/self/io counts the calls on a pipe",
    "signal_order": "A signal that is sent before a write is handled before the reader gets the data",
    "file_order": "File writes before a pipe write are visible to the reader and to a process that it tells",
}

PIPELINE = "tr -cs A-Za-z_ '\\n' < text | sort | uniq -c | sort -rn | cksum"
# The most calls that the pipeline may forward, in the best of so many runs.
MOST_CALLS, RUNS = 250, 8


def run_case(case, cluster, node=AWAY, mode="on"):
    with (cache_modes(cluster, mode, mode), switched(cluster[3], cache=mode), directory(cluster, "ext4") as path,
          cluster[HOME].start([probe("pipes"), str(node), case, path]) as process):
        finish(process)


def exercise(chains, mebibytes, offset, cluster, node=AWAY):
    command = [probe("pipes_exerciser"), str(node), "exercise", *map(str, (chains, mebibytes, seed() + offset))]
    with (cache_modes(cluster, "on", "on"), switched(cluster[3], cache="on"),
          cluster[HOME].user.start(command) as process):
        expect("output", "probe-pipes_exerciser: right\n", succeeds(process, chains * TIMEOUT), HOME, process.command)


add("pipes/count/lent", "Two guests of one node read and write a pipe without round trips", partial(run_case, "lent"))


def pipeline(size, cluster):
    home, counts = cluster[HOME], []
    with cache_modes(cluster, "on", "on"), directory(cluster, owner="user") as path:
        home.user.must(["python3", "-c", MAKE_TEXT, str(size), path, "text", "long"], TIMEOUT, cwd=path)
        wanted = home.user.must(["sh", "-c", PIPELINE], TIMEOUT, cwd=path)
        while len(counts) < RUNS:
            before = counters(home)["forwarded"]
            found = home.user.must(["mosrun", "-l", f"-{AWAY}", "sh", "-c", PIPELINE], TIMEOUT, cwd=path)
            expect("output", wanted, found, HOME, PIPELINE)
            counts.append(counters(home)["forwarded"] - before)
            at_least("forwarded calls", 1, counts[-1], HOME)
            if counts[-1] <= MOST_CALLS:
                return
    raise Failed(f"forwarded calls: {counts}; expected at most {MOST_CALLS}", HOME, PIPELINE)


# With two processors sort would start a thread, and its pipes would stay at home.
add("pipes/count/pipeline-small", f"A pipeline of five stages on one node forwards at most {MOST_CALLS} calls",
    partial(pipeline, 300_000))
add("pipes/count/pipeline", "The same holds for 1.5 MB of text", partial(pipeline, 1_500_000), alone=True, slow=True)


@scenario("pipes/count/exerciser", cpus=2, slow=True)
def exerciser_lends(cluster):
    """The exerciser's runs of plain calls are long enough for its pipes to be lent."""
    before = counters(cluster[HOME])
    exercise(2, 3, 2, cluster)
    local, forwarded = (counters(cluster[HOME])[name] - before[name] for name in ("local", "forwarded"))
    at_least(f"local calls, beside {forwarded} forwarded ones", forwarded // 4, local, HOME)


add("pipes/exercise-short", "Chains of processes pass every byte during other uses, signals and migrations",
    partial(exercise, 2, 1, 0))
add("pipes/exercise", "The same for longer, on two processors", partial(exercise, 4, 3, 1), cpus=2, slow=True,
    debug=True)
add("pipes/exercise-long", "The same for many chains", partial(exercise, 40, 3, 3), cpus=2, long=True)

for name, about in CASES.items():
    add(f"pipes/{name.replace('_', '-')}", about, partial(run_case, name), cpus=2, slow=True,
        debug=name in ("interrupted", "end_of_file", "broken"))
add("pipes/file-order-defer", "The same holds with the cache mode defer", partial(run_case, "file_order", mode="defer"),
    cpus=2, slow=True)


@scenario("pipes/unmigrated", cpus=2, slow=True)
def unmigrated(cluster):
    """The results that the probes expect are those of processes that stay at home."""
    for case in CASES:
        run_case(case, cluster, node=0)
    exercise(4, 3, 0, cluster, node=0)


@scenario("pipes/checkpoint", cpus=2, slow=True)
def checkpoint(cluster):
    """A write that is partly done at a checkpoint completes, both in the job and after a restart."""
    with (cache_modes(cluster, "on", "on"), workspace(cluster[HOME]) as work,
          work.start(f"exec {probe('pipes')} {AWAY} saved . >out") as job):
        work.until("out", "ready")
        work.save(job.pid, "checkpoint")
        work.run("touch go")
        succeeds(job)
        expect("output", "ready\nprobe-pipes: right\n", work.output("cat out"))
        work.run("mosrestore job.ckpt")
        expect("output after the restart", "ready\nprobe-pipes: right\n", work.output("cat out"))


@scenario("pipes/neighbour", alone=True, slow=True)
def neighbour(cluster):
    """The balancer sends a light stage to the node of the stage that feeds it bulk data."""
    home = cluster[HOME]
    with workspace(home) as work, work.start(f"mosrun -l -{AWAY} seq inf | cksum"):
        where = f"/proc/{work.find('cksum')}/where"
        expect("node of the light stage", "0", home.read(where).strip(), HOME)
        with balanced(cluster):
            until(lambda: f"the light stage is on node {home.read(where)}",
                  lambda: int(home.read(where)) == AWAY, LONG)

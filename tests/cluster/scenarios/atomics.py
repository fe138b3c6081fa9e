# SPDX-License-Identifier: GPL-2.0-only
"""Home performs the rare accesses of guests to shared objects of one page."""

from functools import partial

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.patience import LONG, until
from clustertest.scenario import add, scenario
from fixtures.programs import packaged
from fixtures.workspace import DIRECTORY, workspace

PROBE = probe("atomics")
RIGHT = "probe-atomics: right\n"
SECONDS = 900


def passes(arguments, cluster):
    expect("output", RIGHT, cluster[1].user.must([PROBE, *arguments], SECONDS), 1)


add("atomics/returns", "Rare accesses keep a guest away; an unknown instruction, a high rate or a large mapping do not",
    partial(passes, ["returns"]), cpus=2, debug=True)
add("atomics/hidden", "A killed guest releases a robust mutex at home, and one in a file that it has taken along",
    partial(passes, ["hidden"]), cpus=2, slow=True, debug=True)
add("atomics/exercise", "Counters, a queue, a robust mutex and x86 ordering hold on three nodes during migrations",
    partial(passes, ["exercise", "20", "1"]), nodes=3, cpus=2, slow=True, debug=True)
for seed in range(2, 6):
    add(f"atomics/exercise-{seed}", "The same for longer, with other migrations",
        partial(passes, ["exercise", "200", str(seed)]), nodes=3, cpus=2, long=True)


@scenario("atomics/lost-owner", cpus=2, slow=True, debug=True)
def lost_owner(cluster):
    """A robust mutex is released when the node of its owner loses power."""
    with cluster[1].user.start([PROBE, "owner"], tty=True) as process:
        process.expect(r"^locked on 2\r\n", LONG)
        cluster.kill(2)
        cluster.start(2)
        expect("exit status", 0, process.finish(SECONDS)["status"], 1, process.command)
    cluster.whole()


def pool(kind, cluster):
    home = cluster[1]
    with workspace(home):
        # A spawned worker imports the program's file.
        home.user.must(["sh", "-c", 'printf %s "$1" >pool.py', "sh", program_text("shared/pool.py")], cwd=DIRECTORY)
        with home.user.start(["python3", f"{DIRECTORY}/pool.py", kind], tty=True) as process:
            worker = process.expect(r"^worker \d+\r\n", SECONDS).split()[1]
            until(lambda: f"the worker has the stay reasons {home.read(f'/proc/{worker}/cantmove')}",
                  lambda: home.run(["migrate", worker, "2"], LONG)["status"] == 0, SECONDS)
            expect("output", "migrations 0 1", process.expect(r"^migrations.*\n", SECONDS).strip(), 1)
            expect("exit status", 0, process.finish()["status"], 1, process.command)


add("atomics/pool", "A forked worker of multiprocessing.Pool migrates alone and stays away",
    partial(pool, "pool"), cpus=2, slow=True)
add("atomics/executor", "A spawned worker of ProcessPoolExecutor migrates alone and stays away",
    partial(pool, "executor"), cpus=2, slow=True)
add("atomics/joblib", "A worker of joblib migrates alone and stays away",
    partial(packaged, partial(pool, "joblib")), cpus=2, long=True)

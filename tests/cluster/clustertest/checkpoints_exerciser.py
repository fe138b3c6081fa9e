# SPDX-License-Identifier: GPL-2.0-only
"""Real jobs lose their node at random moments, and leave the same files as in an undisturbed run."""

import contextlib
import functools
import random
import re
import time

from . import patience
from .failed import expect
from .faults import restore
from .members import switched
from .scenario import add, seed
from .workspace import succeeds, workspace

SILENCE_MS = 2000
SECONDS = 600
# mosrun gives up after more restarts from one checkpoint.
MAX_RESTARTS = 3
# Each job prints the numbers from 1 to STEPS.
STEPS = 6

TRANSACTION = """
begin;
insert into t select value, value * 7 % 101, zeroblob(150) from generate_series({step}00, {step}99);
update t set v = v + 1 where id % 3 = 0;
.shell echo {step}
delete from t where id % 17 = {step};
commit;
"""
SQL = """
pragma journal_mode={mode};
pragma cache_size=5;
create table t(id integer primary key, v, pad);
create index by_v on t(v);
""" + "".join(TRANSACTION.format(step=step) for step in range(1, STEPS + 1)) + """
select 'sum', count(*), sum(v) from t;
pragma integrity_check;
"""

MAKEFILE = f"""
.DELETE_ON_ERROR:
all: $(addsuffix .part,$(shell seq {STEPS})) ; @cat $^ >all; rm 1.part
%.part: source ; @{{ echo begin $*; cat source; echo $* >&3; cat source; echo end $*; }} 3>&1 >$@
"""

GIT = f"""
export GIT_AUTHOR_DATE=2020-01-01T00:00Z GIT_COMMITTER_DATE=2020-01-01T00:00Z
git init -q --template= .
for step in $(seq {STEPS}); do
    mkdir -p d$((step % 2)); echo $step >>d$((step % 2))/file; echo $step >new$step; rm -f new$((step - 2))
    git add -A; git -c user.name=User -c user.email=user@example.org -c maintenance.auto=false commit -qm $step
    echo $step
done
git fsck; git status --short; rm .git/index
"""

TAR = f"""
for step in $(seq {STEPS}); do
    mkdir batch; cp source batch/$step; ln -s $step batch/link
    XZ_OPT='-0 -T1' tar -cJf part.tmp --mtime=@0 --sort=name batch
    mv part.tmp $step.tar.xz; mv batch done$step; rm -rf done$((step - 1))
    echo $step
done
"""

POOL = f"""
import multiprocessing, os
def work(task):
    with open(f"{{task}}.tmp", "x") as file:
        for part in range(3):
            print(task, part, pow(task + 2, 10 ** 30, 10 ** 20 + 39), file=file, flush=True)
    os.rename(f"{{task}}.tmp", f"{{task}}.result")
    return task
with multiprocessing.get_context("fork").Pool(2) as pool:
    for task in pool.imap(work, range(1, 3 * {STEPS} + 1)):
        if task % 3 == 0:
            print(task // 3, flush=True)
"""

# One job keeps the log open, and the other opens it for each line. A line begins with the job and its round.
LINES = f"for step in $(seq {STEPS}); do /bin/echo ${{PWD#*/tree/}} $step %s; echo $step; done"

# The name of each job, its input file, and its command.
JOBS = {
    "journal": (SQL.format(mode="delete"), "sqlite3 db '.read ../input'"),
    "wal": (SQL.format(mode="wal"), "sqlite3 db '.read ../input'"),
    "make": (MAKEFILE, "make -f ../input"),
    "git": (GIT, "bash -e ../input"),
    "tar": (TAR, "bash -e ../input"),
    "pool": (POOL, "python3 ../input"),
    "holder": ("exec 3>>../../log; " + LINES % ">&3", "bash -e ../input"),
    "opener": (LINES % ">>../../log", "bash -e ../input"),
}
LOGGERS = ("holder", "opener")
# Repeats a job in new directories, so that every loss hits it, however fast the host is.
ROUNDS = """
for ((round = $1; ; round++)); do
    mkdir $round; cd $round; seq 3000 >source
    {command} >../$round.out
    cd ..; echo $round
    [ ! -e ../last ] || [ $round -lt $(<../last) ] || exit 0
done
"""


class Job:
    """A job under mosrun -A. Its round 0 is undisturbed."""

    def __init__(self, work, name):
        self.work, self.name, self.process = work, name, None
        self.unsaved_losses = 0
        work.run(f"mkdir tree/{name}")
        work.write(f"tree/{name}/input", JOBS[name][0])
        work.write(f"tree/{name}/rounds", ROUNDS.format(command=JOBS[name][1]))
        with work.start(f"cd tree/{name}; exec nomig bash -e rounds 0 </dev/null") as reference:
            succeeds(reference, SECONDS)

    def start(self):
        """Start the other rounds on node 2."""
        self.process = self.work.start(f"cd tree/{self.name}; exec mosrun -2 -A 600 -C ../../{self.name}.ckpt"
                                       f" bash -e rounds 1 </dev/null >out 2>../../{self.name}.err")
        return self.process

    def step(self, *words):
        """Run a step of the guest's script, which fails if the job has ended."""
        self.work.run(" ".join(map(str, ("bash steps", self.name, self.process.pid, *words))), seconds=SECONDS)

    def check(self):
        """Wait for the last round, and compare each with round 0. Return their number."""
        status = self.process.finish(SECONDS)["status"]
        expect(f"exit status of {self.name}; {self.work.output(f'cat {self.name}.err')}", 0, status)
        rounds = self.work.output(f"cat tree/{self.name}/out").split()
        expect(f"rounds of {self.name}", [str(it + 1) for it in range(len(rounds) or 1)], rounds)
        names = ["input", "rounds", "out"] + [it + suffix for it in ["0", *rounds] for suffix in ("", ".out")]
        expect(f"files of {self.name}", sorted(names), sorted(self.work.output(f"ls -A tree/{self.name}").split()))
        compare = "for it in $(<out); do diff -r --no-dereference 0 $it; diff 0.out $it.out; done 2>&1 | head -n 20"
        expect(f"differences of {self.name}", "", self.work.output(f"set +e; cd tree/{self.name}; {compare}", SECONDS))
        return len(rounds)


# The steps poll without starting programs, which would slow the job.
STEP_SCRIPT = """
name=$1 mosrun=$2
exec 9<> <(:)
await() {
    until "$@"; do
        [ -e /proc/$mosrun/exe ] || { cat $name.err >&2; exit 1; }
        read -rt 0.2 -u 9
    done
}
walk() {
    local pid children
    read -r children </proc/$1/task/$1/children
    for pid in $children; do
        read -r program </proc/$pid/comm && case $program in
        mosrecord | exe) continue ;; # init is called exe while it loads the job
        mos*) ;;
        *) members+=($pid) ;;
        esac && walk $pid
    done
} 2>/dev/null
is_away() {
    members=(); walk $mosrun
    [ -e tree/$name/1.out ] && [ -n "$members" ] || return
    for pid in "${members[@]}"; do read -r node </proc/$pid/where; [ "$node" = 2 ] || echo 2 >/proc/$pid/goto; done
    read -r node </proc/$members/where && [ "$node" = 2 ]
} 2>/dev/null
case $3 in
away) await is_away; echo $members >$name.first ;;
save) exec 8<$name.ckpt; kill -XFSZ $mosrun; await [ ! $name.ckpt -ef /dev/fd/8 ] ;;
killed) await [ ! -e /proc/$(<$name.first) ] ;;
esac
exit 0
"""


def lose(cluster, jobs, choices):
    """Bring the jobs to node 2, save some of them, and lose that node. The delays are the random moments."""
    for job in jobs:
        job.step("away")
        if choices.random() < 0.4 or job.unsaved_losses == MAX_RESTARTS - 1:
            time.sleep(choices.random())
            job.step("save")
            job.unsaved_losses = 0
    how = "kill" if choices.random() < 0.05 else "cut"
    time.sleep(choices.uniform(0, 2))
    getattr(cluster, how)(2)
    try:
        for job in jobs:
            job.step("killed")
            job.unsaved_losses += 1
    finally:
        restore(cluster, how)
    cluster[2].write("/proc/hpc/admin/silence_ms", str(SILENCE_MS * patience.scale))


def exercise(losses, names, cluster):
    """Lose the node of some jobs repeatedly."""
    choices = random.Random(f"{seed()} {names}")
    with workspace(cluster[1]) as work, contextlib.ExitStack() as stack:
        work.write("steps", STEP_SCRIPT)
        work.run("mkdir tree; touch tree/log; echo 0 >tree/last")
        jobs = [Job(work, name) for name in names]
        work.run("rm tree/last")
        for node in (1, 2):
            stack.enter_context(switched(cluster[node], silence_ms=SILENCE_MS * patience.scale))
        for job in jobs:
            stack.enter_context(job.start())
        for _ in range(losses):
            lose(cluster, jobs, choices)
        # A shared log keeps the lines of abandoned rounds, so the jobs must reach those rounds again.
        logged = re.findall(r"/(\d+) ", work.output("cat tree/log"))
        work.run(f"echo {max(map(int, logged), default=0)} >tree/new; mv tree/new tree/last")
        for job in jobs:
            rounds = job.check()
            lines = [f"{job.name}/{it} {step + 1}" for it in range(rounds + 1) for step in range(STEPS)]
            logged = work.output(f"grep ^{job.name}/ tree/log || true").splitlines()
            expect(f"log of {job.name}", lines if job.name in LOGGERS else [], logged)
            print(f"# {job.name}: {losses} losses in {rounds} rounds", flush=True)


def register():
    """Register the scenarios."""
    about = "Jobs that manage files lose their node, and leave the files of an undisturbed run"
    add("checkpoint/exerciser/short", about, functools.partial(exercise, 1, ("journal", "make", *LOGGERS)), idle=True)
    add("checkpoint/exerciser/each", f"{about} (the other jobs)",
        functools.partial(exercise, 1, ("wal", "git", "tar", "pool")), idle=True, slow=True)
    groups = {name: (name,) for name in JOBS if name not in LOGGERS} | {"log": LOGGERS}
    for group, names in groups.items():
        add(f"checkpoint/exerciser/long/{group}", f"{about} (29 times)", functools.partial(exercise, 29, names),
            long=True)

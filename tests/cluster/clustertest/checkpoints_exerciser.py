# SPDX-License-Identifier: GPL-2.0-only
"""Real jobs lose their node at random moments, and leave the same files as in an undisturbed run."""

import contextlib
import functools
import random

from .failed import expect
from .faults import restore, shortened
from .scenario import add, seed
from .workspace import succeeds, workspace

# Each job prints the numbers from 1 to STEPS, and the node is lost when one of them has reached a random number.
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

# One job keeps the log open, and the other opens it for each line.
HOLDER = f"exec 3>>../log; for step in $(seq {STEPS}); do for line in a b c; do /bin/echo one $step$line >&3; done;" \
         " echo $step; done"
OPENER = f"for step in $(seq {STEPS}); do for line in a b c; do /bin/echo two $step$line >>../log; done;" \
         " echo $step; done"

# The name of each job, its input file, and its command.
JOBS = {
    "journal": (SQL.format(mode="delete"), "sqlite3 db '.read ../journal.in'"),
    "wal": (SQL.format(mode="wal"), "sqlite3 db '.read ../wal.in'"),
    "make": (MAKEFILE, "make -f ../make.in"),
    "git": (GIT, "bash -e ../git.in"),
    "tar": (TAR, "bash -e ../tar.in"),
    "pool": (POOL, "python3 ../pool.in"),
    "holder": (HOLDER, "bash -e ../holder.in"),
    "opener": (OPENER, "bash -e ../opener.in"),
}
# The jobs that run at the same time.
GROUPS = (("journal", "make", "holder", "opener"), ("wal", "git"), ("tar", "pool"))


def prepare(work, tree, names):
    """Create the directories and the inputs of some jobs."""
    work.run(f"rm -rf {tree}; mkdir {tree}; cd {tree}; touch log;"
             f"for name in {' '.join(names)}; do mkdir $name; seq 3000 >$name/source; done")
    for name in names:
        work.write(f"{tree}/{name}.in", JOBS[name][0])


def lose_once(cluster, work, names, choices):
    """Run some jobs on node 2, and lose that node. Return the number of jobs that it has hit."""
    prepare(work, "tree", names)
    work.run("rm -rf saves; mkdir saves")
    how = choices.choice(("cut", "cut", "cut", "kill"))
    with contextlib.ExitStack() as stack:
        def start(name):
            options = f"-2 -A 60 -C ../../saves/{name}"
            return stack.enter_context(work.start(
                f"cd tree/{name}; exec mosrun {options} {JOBS[name][1]} </dev/null >../{name}.out 2>../../saves/{name}.err"))
        jobs = [start(name) for name in names]
        progress, last = f"tree/{choices.choice(names)}.out", choices.randrange(1, STEPS - 1)
        # Request the saves as a recorder does. With short intervals, they would starve the jobs on a slow host.
        for step, index in sorted((choices.randint(1, last), index) for index in range(len(names))):
            work.until(progress, f"^{step}$", 600)
            work.run(f"[ -e saves/{names[index]} ] && kill -XFSZ {jobs[index].pid} || true")
        work.until(progress, f"^{last}$", 600)
        getattr(cluster, how)(2)
        try:
            for name, job in zip(names, jobs, strict=True):
                status = job.finish(900)["status"]
                expect(f"exit status of {name}; {work.output(f'cat saves/{name}.err')}", 0, status)
        finally:
            restore(cluster, how)
    return int(work.output("cat saves/*.err* | grep -c 'the job restarts from' || true"))


def exercise(losses, groups, cluster):
    """Repeat groups of jobs until the loss of a node has hit LOSSES of them."""
    choices, hit = random.Random(seed()), 0
    with workspace(cluster[1]) as work:
        for names in groups:
            prepare(work, names[0], names)
            for name in names:
                with work.start(f"cd {names[0]}/{name}; exec nomig {JOBS[name][1]} </dev/null >../{name}.out") as job:
                    succeeds(job, 600)
            work.run(f"sort -o {names[0]}/log {names[0]}/log")
        while hit < losses:
            for names in groups:
                # A node that is powered on again has the default limit.
                def once(cluster, names=names):
                    nonlocal hit
                    hit += lose_once(cluster, work, names, choices)
                shortened(once, cluster)
                differences = f"sort -o tree/log tree/log; diff -r --no-dereference {names[0]} tree 2>&1 | head -n 20"
                expect(f"differences after {hit} losses", "", work.output(differences))
                print(f"# {hit} losses", flush=True)


def register():
    """Register the scenarios."""
    about = "Jobs that manage files lose their node, and leave the files of an undisturbed run"
    add("checkpoint/exerciser/short", about, functools.partial(exercise, 1, GROUPS[:1]), idle=True)
    add("checkpoint/exerciser/each", f"{about} (every job)", functools.partial(exercise, 1, GROUPS[1:]),
        idle=True, slow=True)
    add("checkpoint/exerciser/long", f"{about} (200 times)", functools.partial(exercise, 200, GROUPS), long=True)

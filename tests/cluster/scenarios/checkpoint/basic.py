# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: a restarted job behaves like an undisturbed one."""

import functools
import os

from clustertest.failed import expect
from clustertest.kit import THERE, program_text
from clustertest.place import TOP
from clustertest.scenario import add, scenario
from fixtures import matrix
from fixtures.checkpoints import READER, reboot, state
from fixtures.workspace import DIRECTORY, GATE, REFUSED, succeeds, workspace

# The probes of the matrix whose state can be saved.
PROBES = ("avx", "pipe", "sleep", "siginfo", "restart", "altstack", "sigmask", "timers", "cputime",
          "mapfile", "shared", "family", "model", "heap", "merge", "stack", "fork")

for name in PROBES:
    add(f"checkpoint/state/{name}", f"A checkpoint keeps {matrix.PROBES[name]}", functools.partial(state, name),
        slow=name != "family", debug=name in ("timers", "family", "merge"))


def resources(node, cluster):
    """Threads, children, shared memory, descriptors of every kind, locks and pending signals survive."""
    with workspace(cluster[1]) as work:
        with work.start(f"exec python3 {THERE}/resources.py >out") as job:
            work.until("out", "ready")
            if node:
                job.move(node)
            work.save(job.pid)
        work.run("touch go; ./job.ckpt")
        expect("output", "ready\nverified\n", work.output("cat out"))


for name, node in (("home", 0), ("away", 2)):
    add(f"checkpoint/resources-{name}", f"Resources of every kind survive a checkpoint ({name})",
        functools.partial(resources, node), cpus=2, slow=True, debug=True)


@scenario("checkpoint/in-place", debug=True)
def in_place(cluster):
    """A guest is saved where it runs and continues there; chkstop leaves it stopped."""
    with workspace(cluster[1]) as work, work.start(f"exec python3 {THERE}/resources.py >out") as job:
        work.until("out", "ready")
        job.move(2)
        migrations = job.proc("nmigs")
        name = work.output(f"migrate {job.pid} checkpoint").strip()
        expect("directory of the checkpoint", "/home/user/.local/state/openmosix", os.path.dirname(name))
        expect("node and migrations", ("2", migrations), (job.where(), job.proc("nmigs")))
        work.save(job.pid, "chkstop")
        cluster[1].until(f"/proc/{job.pid}/status", r"^State:\s*T")
        work.run(f"touch go; kill -CONT -- -{job.pid}")
        succeeds(job)
        for file in (name, "job.ckpt"):
            work.run(f"mosrestore {file}")
            expect("output", "ready\nverified\n", work.output("cat out"))


STOPPED = program_text("checkpoint/stopped.py")


@scenario("checkpoint/stopped", debug=True)
def stopped(cluster):
    """A stopped job makes no call while it is saved, even with a second SIGSTOP and a migration pending."""
    home = cluster[1]
    with workspace(home) as work:
        work.write("job.py", STOPPED)
        with work.start("mkfifo fifo; exec python3 job.py >out") as job:
            work.until("out", "ready")
            home.until(f"/proc/{job.pid}/syscall", "^0 0x3 ")
            work.run(f"kill -STOP {job.pid}")
            home.until(f"/proc/{job.pid}/status", r"^State:\s*T")
            work.run(f"printf data >fifo; kill -STOP {job.pid}; migrate -n {job.pid} 2")
            work.save(job.pid, "checkpoint")
            for thread in home.list(f"/proc/{job.pid}/task"):
                home.until(f"/proc/{thread}/status", r"^State:\s*T")
            expect("data in the FIFO", "data", work.output("timeout 60 head -c 4 fifo"))
        work.run("mosrestore job.ckpt")
        expect("output", "ready\nb'data'\n", work.output("cat out"))


ARENA = program_text("checkpoint/arena.py")


def read_only(program, cluster):
    """Save and restart a program with write-protected memory, under a data limit of 256 MiB."""
    with workspace(cluster[1]) as work:
        work.write("job.py", program)
        with work.start("ulimit -d 262144; exec python3 job.py >out") as job:
            work.until("out", "ready")
            work.save(job.pid)
        work.run("ulimit -d 262144; touch go; mosrestore job.ckpt")
        expect("output", "ready\nverified\n", work.output("cat out"))


add("checkpoint/read-only/arena", "Read-only memory that exceeds the data limit restarts",
    functools.partial(read_only, ARENA))

SPLIT_FILE = program_text("checkpoint/split_file.py")

add("checkpoint/read-only/file", "The read-only part of a private file mapping merges again after a restart",
    functools.partial(read_only, SPLIT_FILE))


@scenario("checkpoint/rollback")
def rollback(cluster):
    """Overwritten and write-protected outputs roll back, an inherited lock stays, and no note gets in between."""
    job = f"exec 3>status 4>sealed; chmod 444 sealed; echo one | tee /dev/fd/3; {GATE}; echo two >&4; " \
          "echo over >status; echo two"
    with workspace(cluster[1]) as work:
        work.run(f"""exec 9>lock; flock 9; {{ bash -c '{job}' </dev/null &
            until [ -s status ]; do sleep 0.2; done
            migrate $! checkpoint -C job.ckpt >/dev/null; touch go; wait; mosrestore job.ckpt; }} >out 2>&1""")
        expect("files", "one\ntwo\nover\ntwo\n444\n", work.output("cat out status sealed; stat -c %a sealed"))


@scenario("checkpoint/file-in-use", slow=True)
def file_in_use(cluster):
    """A writer of the job's file prevents a restart. A reader does so only if the file must be rolled back."""
    with workspace(cluster[1]) as work:
        with work.start(f"exec 3<>data; echo one >&3; {GATE}; echo two >&3") as job:
            work.until("data", "one")
            work.save(job.pid)
        work.run("touch go")

        def holder(name, redirection):
            return work.start(f"exec 3{redirection}data; echo open >{name}; exec sleep 1000")

        def is_refused_for(process):
            work.refuses("mosrestore job.ckpt", REFUSED, rf"process {process.pid} .* has .*/data open")

        with holder("writer", ">>") as writer:
            work.until("writer")
            is_refused_for(writer)
        with holder("reader", "<") as reader:
            work.until("reader")
            work.run("mosrestore job.ckpt")
            is_refused_for(reader)
        expect("contents", "one\ntwo\n", work.output("cat data"))


add("checkpoint/reboot", "xz -T4, a process pool, a pipeline and make -j restart after a reboot",
    functools.partial(reboot, ("xz", "pool", "pipeline", "make")), slow=True)


@scenario("checkpoint/other-node")
def other_node(cluster):
    """A pipeline is saved by one of its commands, and root restarts it on another node as its owner."""
    with workspace(cluster[1]) as work, workspace(cluster[2]) as other:
        with work.start(f"seq 40000 | bash -c '{READER}; id -un; exit 7' >out"):
            work.until("begun", "yes")
            work.save(work.find("seq"))
        with work.backup() as unpack:
            unpack(cluster[2])
        other.run("touch go")
        expect("exit status", 7, cluster[2].run(["mosrestore", f"{DIRECTORY}/job.ckpt"], 180)["status"])
        other.run("{ seq 40000; echo user; } | cmp - out")


PART = program_text("checkpoint/part.py")


@scenario("checkpoint/larger-than-home", nodes=3, long=True)
def larger_than_home(cluster):
    """A job that has more memory than its home node is saved and restarted."""
    home = cluster[1]
    megabytes = int(home.read("/proc/meminfo").split()[1]) * 55 // 100 >> 10
    with workspace(home) as work:
        work.write("part.py", PART)
        with work.start(f"for node in 2 3; do mosrun -$node python3 part.py {megabytes} & done >out; wait") as job:
            work.until("out", "ready\nready", 600)
            work.run(f"migrate {job.pid} chkexit -C job.ckpt", seconds=900)
        work.run("touch go; mosrestore job.ckpt", seconds=900)
        expect("output", "ready\nready\nTrue\nTrue\n", work.output("cat out"))


@scenario("checkpoint/terminal")
def terminal(cluster):
    """A restarted job uses the caller's terminal, and obeys Ctrl-Z, fg and Ctrl-C."""
    with workspace(cluster[1]) as work, work.start("PS1='$ ' exec bash --norc -i", tty=True) as shell:
        shell.type("gawk '{ print \"sum\", sum += $1 }'\n5\n")
        shell.expect("^sum 5")
        work.save(work.find("gawk"))
        shell.expect("Killed")
        shell.type("./job.ckpt\n")
        shell.expect(r"the job continues as process \d+")
        for keys, reply in (("6\n", "^sum 11"), ("\x1a", "Stopped"), ("fg\n", r"^\S*\./job.ckpt"),
                            ("7\n", "^sum 18"), ("\x03", r"\$ $"), ("echo status $?\n", "status 130")):
            shell.type(keys)
            shell.expect(reply)


CLOCKS = program_text("checkpoint/clocks.py")


@scenario("checkpoint/upgrade", slow=True)
def upgrade(cluster):
    """A job restarts after its program and a library have been replaced, and on a kernel with another vDSO."""
    with workspace(cluster[1]) as work:
        work.write("clocks.py", CLOCKS)
        work.run("cp /usr/bin/python3 /usr/lib/x86_64-linux-gnu/libc.so.6 .")
        with work.start(f"LD_LIBRARY_PATH=. exec ./python3 - '{GATE}' <clocks.py >out") as job:
            work.until("out", "ready")
            work.save(job.pid)
        work.run(f"echo new >python3; rm libc.so.6; python3 {THERE}/checkpoint_file.py job.ckpt vdso")
        with work.start("exec mosrestore job.ckpt") as restarted:
            work.output(f"migrate {restarted.pid} checkpoint -C again.ckpt")
            work.run(f"migrate {work.find('python3')} 2; touch go")
            succeeds(restarted)
        work.run("mosrestore again.ckpt")
        expect("output", "ready\n1 True\n", work.output("cat out"))


RANDOM = program_text("checkpoint/random.py")


@scenario("checkpoint/upgrade-in-getrandom", slow=True)
def upgrade_in_getrandom(cluster):
    """A getrandom() that a checkpoint has interrupted returns random bytes on a kernel with another vDSO."""
    outputs = []
    for _ in range(3):
        with workspace(cluster[1]) as work:
            work.write("job.py", RANDOM)
            with work.start("exec python3 job.py >out") as job:
                work.until("out", "ready")
                work.save(job.pid)
            work.run(f"python3 {THERE}/checkpoint_file.py job.ckpt vdso; touch go; mosrestore job.ckpt")
            outputs.append(work.output("tail -n 1 out"))
    expect(f"distinct values among {outputs}", len(outputs), len(set(outputs)))


@scenario("checkpoint/upgrade-in-clock", slow=True)
def upgrade_in_clock(cluster):
    """A job that was stopped within time() restarts with the same vDSO, and needs --force with another one."""
    home = cluster[1]
    loop = '$| = 1; print "ready\\n"; do { $now = time } until -e "go"; print $now >= $^T ? "right" : $now'
    # The first instruction is replaced by a jump, the second is within that jump, and the sixth is intact.
    for steps in (0, 1, 5):
        with workspace(home) as work:
            with work.start(f"exec perl -e '{loop}' >out") as job:
                work.until("out", "ready")
                home.must(["python3", f"{THERE}/stop_in_vdso.py", str(job.pid), str(steps)], 180)
                home.until(f"/proc/{job.pid}/status", r"^State:\s*T")
                work.save(job.pid)
            work.run(f"touch go; cp job.ckpt other; python3 {THERE}/checkpoint_file.py other vdso")
            if steps:
                work.refuses("mosrestore other", REFUSED, f"thread {job.pid} .* was stopped within the vDSO")
                work.run("mosrestore --info other", REFUSED)
                work.run("mosrestore --info --force other")
            work.run("mosrestore job.ckpt" if steps else "mosrestore other")
            expect(f"output after {steps} instructions", "ready\nright", work.output("cat out"))


# The lines that the sample of each format prints.
SAMPLES = {
    1: "input private shared deleted pipe signal child",
    2: "input connection pidfd terminal inherited inotify semaphore landlock seccomp",
}


def sample(version, cluster):
    """Restart the stored sample of a format."""
    with workspace(cluster[1]) as work:
        cluster.omlab("push", 1, os.path.join(TOP, f"tests/samples/checkpoint-{version}.xz"), "/tmp/sample.xz")
        output = work.output("xz -dc /tmp/sample.xz >job.ckpt; echo input | mosrestore job.ckpt | cat")
        expect("output", SAMPLES[version].split(), output.splitlines())


for version in SAMPLES:
    add(f"checkpoint/format-{version}", f"The stored sample of format {version} restarts",
        functools.partial(sample, version), debug=True)


@scenario("checkpoint/time-namespace", debug=True)
def time_namespace(cluster):
    """A process in a time namespace migrates, and keeps its clocks."""
    script = "import sys, time\nfor line in sys.stdin: print('days', int(time.monotonic() / 86400), flush=True)"
    argv = ["unshare", "--time", "--monotonic", str(100 * 86400), "python3", "-c", script]
    with cluster[1].start(argv, tty=True) as process:
        for node in ("home", 2, "home"):
            process.move(node)
            process.type("\n")
            process.expect("^days 100")


@scenario("checkpoint/chpox", debug=True)
def chpox(cluster):
    """A registered signal saves the job and does not reach it; ld-chpox restarts it."""
    with workspace(cluster[1]) as work:
        with work.start(f"exec >out; echo before; {GATE}; echo after") as job:
            work.until("out", "before")
            work.run(f"chpoxctl addlib /lib/ld-linux.so.2; chpoxctl add {job.pid} 31 9 job.dump")
            listed = work.output("chpoxctl list --no-legend").split()
            expect("registrations", [str(job.pid), "31", f"{DIRECTORY}/job.dump"], listed)
            work.run(f"kill -31 {job.pid}")
            cluster[1].until(DIRECTORY, r"job\.dump\b", 180)
            work.run(f"chpoxctl del {job.pid}; kill -31 {job.pid}")
            expect("exit status after the registration has ended", -31, job.finish()["status"])
        work.refuses(f"chpoxctl del {job.pid}", 1, "not registered")
        work.run("touch go; ld-chpox job.dump")
        expect("output", "before\nafter\n", work.output("cat out"))

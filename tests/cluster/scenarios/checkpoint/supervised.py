# SPDX-License-Identifier: GPL-2.0-only
"""mosrun -A: the loss of a node costs a job only the work since its last checkpoint."""

import contextlib
import functools
import signal

from clustertest import patience
from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import add, scenario
from fixtures.faults import restore, shortened
from fixtures.workspace import DIRECTORY, GATE, await_checkpoint, disk, workspace

COUNTER = program_text("checkpoint/supervised/counter.py")


def lost(how, cluster):
    """Lose the node of a supervised job."""
    with workspace(cluster[1]) as work:
        work.write("counter.py", COUNTER)
        with work.start("exec mosrun -A 0.05 -C job.ckpt python3 counter.py >out 2>err") as job:
            work.until("out", "^5$")
            work.run(f"migrate {work.find('python3')} 2")
            await_checkpoint(work, 2)
            getattr(cluster, how)(2)
            try:
                # The restart rolls the job's stderr back, and keeps its newer contents here.
                work.until("job.ckpt.err.1", "the job restarts from job.ckpt")
                await_checkpoint(work, 0)
            finally:
                restore(cluster, how)
            # A guest that was only cut off would write now.
            cluster[2].until_empty("/proc/hpc/remote", 120)
            work.run("touch go")
            expect("exit status", 7, job.finish()["status"])
        work.run("seq $(wc -l <out) | cmp - out")
        expect("starts of the program", "start\n", work.output("cat starts"))


for how, about in (("kill", "loses power"), ("cut", "is cut off")):
    add(f"checkpoint/lost-{how}", f"A supervised job restarts when its node {about}",
        functools.partial(shortened, functools.partial(lost, how)), idle=True, slow=True,
        debug=how == "cut")


def never(cluster):
    """With --lost never the job dies with its node, and the user can restart it."""
    with workspace(cluster[1]) as work:
        work.write("counter.py", COUNTER)
        with work.start("exec mosrun -A 0.05 -C job.ckpt --lost never -2 python3 counter.py >out 2>err") as job:
            work.until("out", "^5$")
            await_checkpoint(work, 2)
            cluster.cut(2)
            try:
                expect("exit status", -9, job.finish()["status"])
            finally:
                restore(cluster, "cut")
        work.run("touch go; mosrun -A 10 -C job.ckpt mosrestore job.ckpt", 7)
        work.run("seq $(wc -l <out) | cmp - out")


add("checkpoint/lost-never", "A job with --lost never dies with its node, and can be restarted",
    functools.partial(shortened, never), idle=True, slow=True)


@scenario("checkpoint/supervisor")
def transparent(cluster):
    """The supervisor passes on signals and the exit status, and keeps an earlier checkpoint."""
    with workspace(cluster[1]) as work:
        report = "grep -E '^Sig(Blk|Ign)' /proc/self/status"
        expect("signal state", work.output(report), work.output(f"mosrun -A 10 -C job.ckpt {report}"))
        work.run("mosrun -A 10 -C other.ckpt no-such-program", 127)
        work.run("env --ignore-signal=CHLD mosrun -A 10 -C other.ckpt false", 1)
        work.run("env --ignore-signal=CHLD mosrestore other.ckpt", 1)
        with work.start("exec mosrun -A 10 -C job.ckpt sh -c 'echo ready; exec sleep 1000'") as job:
            job.expect("ready", 120)
            work.run(f"kill {job.pid}")
            expect("exit status", -15, job.finish()["status"])
        expect("checkpoints", "job.ckpt\njob.ckpt.old1\nother.ckpt\n", work.output("ls"))


@scenario("checkpoint/supervisor-forwards", slow=True)
def forwarded(cluster):
    """The supervisor forwards SIGSTKFLT, with which the kernel reports a lost guest, if a process has sent it."""
    script = "trap \"exit 7\" STKFLT; echo ready; while :; do sleep 0.2; done"
    with workspace(cluster[1]) as work, work.start(f"exec mosrun -A 10 -C job.ckpt bash -c '{script}'") as job:
        job.expect("ready", 120)
        work.run(f"kill -STKFLT {job.pid}")
        expect("exit status", 7, job.finish()["status"])


@scenario("checkpoint/supervisor-recorder", slow=True)
def stopped_recorder(cluster):
    """A signal ends the supervisor's wait for a recorder that does not seal its record."""
    script = f"exec mosrun -A 10 -C job.ckpt sh -c 'echo $$; {GATE}; exit 7'"
    with workspace(cluster[1]) as work, work.start(script) as job:
        main = int(job.expect(r"^\d+\n", 120))
        work.run(f"kill -STOP {work.find('mosrecord')}; touch go; while [ -e /proc/{main} ]; do sleep 0.1; done")
        work.run(f"kill -TERM {job.pid}; timeout 30 sh -c 'while ps -o s= {job.pid} | grep -v Z; do sleep 0.1; done'")
        work.run("pkill -CONT -u user -x mosrecord")
        expect("exit status", 7, job.finish()["status"])


@scenario("checkpoint/supervisor-pending-move", idle=True, slow=True)
def pending_move(cluster):
    """A supervisor stays at home although its migration was under way when it started."""
    home = cluster[1]
    script = f"echo ready; {GATE}; exec mosrun -A 10 -C job.ckpt sh -c 'echo running; exec sleep 1000'"
    with workspace(home) as work, work.start(script) as job:
        job.expect("ready", 120)
        cluster.cut(2)
        try:
            work.run(f"echo 0 >/proc/{job.pid}/lock; echo 2 >/proc/{job.pid}/goto; touch go")
            home.until(f"/proc/{job.pid}/lock", "1", 120)
        finally:
            restore(cluster, "cut")
        job.expect("running", 120)
        home.until(f"/proc/{job.pid}/goto", "^0$", 120)
        expect("nodes", "0\n0\n", work.output(f"cat /proc/{{{job.pid},{work.find('mosrecord')}}}/where"))


def ended_at_loss(cluster):
    """A supervisor that is asked to end when it learns of a loss announces no restart, and makes none."""
    home = cluster[1]

    def has_notice():
        pending = home.shell(f"awk '/^ShdPnd/ {{ print $2 }}' /proc/{job.pid}/status")
        return int(pending, 16) >> (signal.SIGSTKFLT - 1) & 1

    script = f"exec mosrun -A 10 -C job.ckpt -2 sh -c 'echo ready; {GATE}' >out 2>err"
    with workspace(home) as work, work.start(script) as job:
        work.until("out", "ready")
        work.run(f"kill -STOP {job.pid}")
        cluster.cut(2)
        try:
            patience.until(lambda: "the supervisor has no notice", has_notice, 120)
            work.run(f"kill -TERM {job.pid}; kill -CONT {job.pid}")
            expect("exit status", 125, job.finish()["status"])
        finally:
            restore(cluster, "cut")
        expect("messages", "mosrun: a process has lost its node; continue the job with mosrestore job.ckpt\n",
               work.output("cat err"))
        cluster[2].until_empty("/proc/hpc/remote", 120)


@contextlib.contextmanager
def stalled_disk(work):
    """Provide a file system with dirty data that cannot be written, because its image is on a frozen one."""
    with disk(work, 64), contextlib.ExitStack() as stack:
        for step, undo in ((("truncate -s 16M disk/image; mkfs.ext4 -q disk/image; mkdir stalled;"
                             "mount -o loop disk/image stalled; exec 3>stalled/file"), "umount stalled"),
                           ("fsfreeze -f disk; echo data >>stalled/file", "fsfreeze -u disk")):
            work.node.shell(step, 120, cwd=DIRECTORY)
            stack.callback(work.node.shell, undo, 120, cwd=DIRECTORY)
        yield


def stalled_sync(cluster):
    """While a periodic save waits for a disk, the supervisor forwards signals and restarts a lost job."""
    home = cluster[1]

    def is_syncing():
        return not home.run(["sh", "-c", f"grep -q '^306 ' /proc/{job.pid}/task/*/syscall"])["status"]

    with workspace(home) as work:
        work.write("counter.py", "import signal\nsignal.signal(10, lambda *_: open('got', 'w').write('1'))" + COUNTER)
        with work.start("exec mosrun -A 0.05 -C job.ckpt -2 python3 counter.py >out 2>err") as job:
            work.until("out", "^5$")
            await_checkpoint(work, 2)
            with stalled_disk(work):
                patience.until(lambda: "no save waits in syncfs()", is_syncing, 120)
                work.run(f"kill -USR1 {job.pid}")
                work.until("got")
                cluster.cut(2)
                try:
                    work.until("job.ckpt.err.1", "the job restarts from job.ckpt")
                finally:
                    restore(cluster, "cut")
            work.run("touch go")
            expect("exit status", 7, job.finish()["status"])
        work.run("seq $(wc -l <out) | cmp - out")
        cluster[2].until_empty("/proc/hpc/remote", 120)


for name, run in (("ended", ended_at_loss), ("stalled", stalled_sync)):
    add(f"checkpoint/supervisor-{name}", run.__doc__.rstrip("."), functools.partial(shortened, run), idle=True,
        slow=True)

# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: another program truncates a file while a save copies it, or a restart writes it back."""

import contextlib
import re

from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import scenario
from fixtures.gated_job import gated, run_on
from fixtures.workspace import DIRECTORY, REFUSED, succeeds, workspace

MAPPER = program_text("checkpoint/truncation/mapper.py")
STOPPED = r"(\d+) +--- stopped by SIGSTOP"


def stop_after(call, path):
    """Return a command of strace that stops a task after its first CALL on PATH."""
    return f"strace -P {path} -e trace={call} -e inject={call}:signal=STOP:when=1"


@contextlib.contextmanager
def stopped(work, command, call, path):
    """Start a command, and yield it with the id of its first task that has made CALL on PATH. That task is stopped."""
    with work.start(f"exec {stop_after(call, path)} -D -f -o trace {command}") as process:
        task = re.search(STOPPED, work.until("trace", STOPPED))[1]
        # A job cannot be restarted below a tracer.
        work.run("pkill -KILL -x strace; while pgrep -x strace -r D,R,S; do sleep 0.1; done")
        yield process, task


@scenario("checkpoint/truncation/save", slow=True)
def save(cluster):
    """A save starts again if an open or a mapped file is truncated, and stores no hole for the missing end."""
    reader = "exec 3<in/data; gate 1; wc -c <&3 >size"
    for script, size in ((reader, 0), (reader, 5000), ("exec python3 mapper.py", 5000)):
        with workspace(cluster[1]) as work:
            work.write("mapper.py", MAPPER)
            with gated(work, script, "mkdir in; seq 300000 >in/data") as job:
                # The save knows all sizes when it examines the file system of a directory.
                command = f"migrate {job.pid} chkexit -C job.ckpt"
                with stopped(work, command, "statfs", DIRECTORY + "/in") as (saver, task):
                    work.run(f"truncate -s {size} in/data; kill -CONT {task}")
                    succeeds(saver)
            work.run("touch gates/go1; mosrestore job.ckpt")
            expect("size", f"{size}\n", work.output("cat size"))


@scenario("checkpoint/truncation/rollback", slow=True)
def rollback(cluster):
    """A restart fails if a file is truncated during its rollback. The job never reads the hole."""
    script = "exec 3<>data; gate 1; tr 0-9 a-j <first >&3; gate 2; tr a-j 0-9 <data | cmp - first"
    for interference, check in (("echo other >data", "echo other | cmp - data"),
                                ("truncate -s 0 data; truncate -r first data", "true")):
        with workspace(cluster[1]) as work:
            run_on(work, script, "seq 400000 >first; cp first data")
            # Init chooses the next process id before it creates the job.
            with stopped(work, "mosrestore job.ckpt", "openat", "/proc/sys/kernel/ns_last_pid") as (restart, init):
                tracer = f"exec {stop_after('pwrite64', DIRECTORY + '/data')} -o {DIRECTORY}/writes -p {init}"
                with work.node.start(["sh", "-c", tracer]):
                    work.until("writes", "stopped by SIGSTOP")
                    work.run(f"kill -CONT {init}")
                    work.until("writes", "(?s)pwrite64.*stopped by SIGSTOP")
                    work.run(f"{interference}; kill -CONT {init}")
                    done = restart.finish(300)
            errors = done["err"]["text"]
            expect(f"exit status; stderr: {errors}", REFUSED, done["status"])
            expect(f"cause in {errors!r}", True, "/data: another program has changed the file during" in errors)
            work.refuses("mosrestore job.ckpt", REFUSED, "another program .*/data")
            work.run(f"{check}; mosrestore --discard-changes job.ckpt")

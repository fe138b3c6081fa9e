# SPDX-License-Identifier: GPL-2.0-only
"""driver.py GROUP CGROUP: run cases on the home node and migrate their processes.

The driver prints the list of cases, then answers each request with a result, all as lines of JSON.
Each case runs in CGROUP, which also tracks orphans and processes that start a new session.
"""

import collections
import contextlib
import json
import os
import random
import select
import shutil
import sys
import tempfile
import time
import traceback
from pathlib import Path

import adapters

SAMPLE_SECONDS = 0.03
MAX_OUTPUT = 16384
# An endless case is stopped after so many migrations and samples away from home, or requests.
ENOUGH_MIGRATIONS, ENOUGH_SAMPLES, MAX_REQUESTS = 2, 30, 5


def proc(pid, name):
    """Return the text of /proc/PID/NAME, or "" if the process has exited."""
    try:
        with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
            return file.read(4096).decode().strip()
    except (FileNotFoundError, ProcessLookupError):
        return ""


class Migrator:
    """Requests one migration at a time, and samples where the processes of a case run."""

    def __init__(self, seed, nodes, interval):
        self.random, self.nodes, self.interval = random.Random(seed), nodes, interval
        self.first_node = self.random.choice(nodes) if nodes else 0
        self.due = None
        self.pending = None
        self.counts, self.refusals = collections.Counter(), collections.Counter()

    def sample(self, pids):
        where = proc(pids[self.counts["polls"] % len(pids)], "where")
        self.counts.update(polls=1, samples=int(where != ""), away=int(where not in ("", "0")))

    def step(self, pids):
        """Advance the schedule. A pause starts when a request ends, so the case makes progress."""
        if self.pending:
            self.complete()
        elif self.due is None:
            self.due = time.monotonic() + self.random.uniform(0, 2 * self.interval)
            # A migration can take seconds under emulation: growing pauses limit their number.
            self.interval *= 1.5
        elif time.monotonic() >= self.due:
            self.due = None
            self.request(pids[int(self.random.random() * len(pids))])

    def has_enough(self):
        return not self.pending and (
            self.counts["requests"] >= MAX_REQUESTS
            or (self.counts["migrations"] >= ENOUGH_MIGRATIONS
                and self.counts["away"] >= ENOUGH_SAMPLES))

    def request(self, pid):
        self.counts["requests"] += 1
        where, before = proc(pid, "where"), proc(pid, "nmigs")
        target = self.random.choice([node for node in (0, *self.nodes) if str(node) != where])
        # The files of an exiting or non-dumpable process belong to root.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
            Path(f"/proc/{pid}/goto").write_text(str(target))
            self.pending = pid, before

    def complete(self):
        pid, before = self.pending
        exited = proc(pid, "statm").startswith("0 ")
        if not exited and proc(pid, "goto") not in ("", "0"):
            return
        self.pending = None
        record = dict(line.partition(": ")[::2] for line in proc(pid, "migration").splitlines())
        if record.get("result") == "failed":
            self.refusals[record["reason"]] += 1
        elif record.get("result") == "ok" and proc(pid, "nmigs") not in ("", before):
            self.counts["migrations"] += 1


def spawn(adapter, cgroup, case, node, directory):
    """Fork the first process of a case; return its pid and the pipe with its output."""
    reader, writer = os.pipe()
    pid = os.fork()
    if pid:
        os.close(writer)
        return pid, reader
    try:
        null = os.open(os.devnull, os.O_RDONLY)
        for target, source in enumerate((null, writer, writer)):
            os.dup2(source, target)
        for descriptor in (null, reader, writer):
            os.close(descriptor)
        (cgroup / "cgroup.procs").write_text("0")
        os.setsid()
        os.chdir(directory)
        adapter.start(case, node)
    finally:
        traceback.print_exc()
        os._exit(127)


def members(cgroup):
    return sorted(map(int, (cgroup / "cgroup.procs").read_bytes().split()))


def run(adapter, cgroup, case, timeout, seed=0, nodes=(), interval=0):
    """Run a case, at home if NODES is empty. A case that hangs is left for the host to inspect."""
    migrator, directory = Migrator(seed, nodes, interval), tempfile.mkdtemp()
    start, output, status = time.monotonic(), bytearray(), None
    first, pipe = spawn(adapter, cgroup, case, migrator.first_node, directory)
    pidfd = os.pidfd_open(first)
    watched, next_sample, stopped = [pipe, pidfd], start, False
    while (watched or members(cgroup)) and time.monotonic() < start + timeout:
        ready = select.select(watched, [], [], SAMPLE_SECONDS)[0]
        if pipe in ready:
            output += (data := os.read(pipe, 65536))
            if not data:
                watched.remove(pipe)
        if pidfd in ready:
            watched.remove(pidfd)
            status = os.waitstatus_to_exitcode(os.waitpid(first, 0)[1])
            (cgroup / "cgroup.kill").write_text("1")
        running = status is None and not stopped and adapter.STARTED in output
        if nodes and running and time.monotonic() >= next_sample:
            next_sample = time.monotonic() + SAMPLE_SECONDS
            if pids := adapter.workers(members(cgroup), first):
                migrator.sample(pids)
                migrator.step(pids)
            if stopped := bool(adapter.STOP and migrator.has_enough()):
                os.kill(first, adapter.STOP)
    os.close(pidfd)
    pids, text = members(cgroup), output.decode(errors="replace")
    hung = bool(watched or pids)
    if not hung:
        os.close(pipe)
        shutil.rmtree(directory, ignore_errors=True)
    return {"status": status, "hung": hung, "verdicts": adapter.verdicts(case, text),
            "output": text[-MAX_OUTPUT:], "seconds": time.monotonic() - start,
            "counts": migrator.counts, "refusals": migrator.refusals}


def main():
    adapter, cgroup = adapters.load(sys.argv[1]), Path(sys.argv[2])
    print(json.dumps(adapter.cases()), flush=True)
    for line in sys.stdin:
        print(json.dumps(run(adapter, cgroup, **json.loads(line))), flush=True)


if __name__ == "__main__":
    main()

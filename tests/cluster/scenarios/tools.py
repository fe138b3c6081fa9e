# SPDX-License-Identifier: GPL-2.0-only
"""Our programs on real nodes: what they tell is what the kernel says, and what they start is where they say.

An ordinary user runs every command that is not for administrators.
"""

import contextlib
import json
import os
import re

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.patience import until
from clustertest.place import TOP
from clustertest.scenario import scenario
from fixtures.members import ADMIN, about, switched
from fixtures.strangers import refused

# How a program is started: where it is then, and its lock.
BEGINNINGS = {
    "mosrun -2": ("2", "1"),
    "mosrun --node 2 -l --": ("2", "0"),
    "mosrun -j2": ("2", "1"),
    "runon 2": ("2", "1"),
    "runhome": ("0", "1"),
    "nomig": ("0", "1"),
    "mosrun -l": ("0", "0"),
}


def told(node, name, *argv):
    """What a program tells, as it tells it to programs."""
    return json.loads(node.user.must([*argv, "--json"]))[name]


def of_nodes(cluster):
    """What is told of nodes."""
    home, numbers = cluster[1], sorted(cluster.nodes)
    for argv in (["mosctl", "getnodes"], ["mosctl", "node", "list"], ["mosmon"]):
        nodes = told(home, "nodes", *argv)
        expect("nodes that are up", numbers, [it["id"] for it in nodes if it["up"]], 1, " ".join(argv))
        expect("nodes of which something is not known", [], [it for it in nodes if None in it.values()], 1)
    # Only administrators can read the map.
    table = json.loads(home.must(["showmap", "--json"]))["map"]
    expect("this node, and how many there are", (1, len(numbers)),
           (table["me"], sum(it["count"] for it in table["nodes"])), 1, "showmap")
    words = {"0": ("unlimited", "0", "no", "total", "battery"), "1": ("1", "yes", "local"), "2": ("2", "guests")}
    for argv, place in ((["mosctl", "settings"], ADMIN), (["mosctl", "settings", "2"], "/proc/hpc/nodes/2/")):
        for name, value in ((it["name"], it["value"]) for it in told(home, "settings", *argv)):
            # The kernel has no file for this setting.
            kernel = "always" if name == "guests" else home.read(place + name).strip()
            expect(name, True, value in words.get(kernel, (kernel,)), 1,
                   "%s: %s, file: %s" % (" ".join(argv), value, kernel))
    expect("strangers", refused(home), told(home, "refused", "mosctl", "refused"), 1, "mosctl refused")
    expect("version", home.read(ADMIN + "version"), home.user.must(["mosctl", "version"]), 1, "mosctl version")


def moves(home, pid, to, words):
    """The program migrate moves a process, and says so."""
    said = home.user.must(["migrate", pid, to])
    expect("that it moved", True, said.startswith("process %s moved to %s: " % (pid, words)), 1, said)


def logged(home, process):
    """The lines of the kernel's log about the moves of a process: one for each that has ended."""
    said = "process %d (probe-compute) moved from " % process.pid
    lines = [line.split(said)[1] for line in home.must(["dmesg"]).splitlines() if said in line]
    return [re.sub(r"\d+ KiB in \d+ ms$", "SIZE, TIME", line) for line in lines]


@scenario("tools/tell")
def tells(cluster):
    """What the programs tell of nodes, processes and guests is what the kernel says."""
    of_nodes(cluster)
    home = cluster[1]
    with home.user.start([probe("compute")]) as process:
        process.ready()
        pid = str(process.pid)
        expect("a move", None, told(home, "move", "mosctl", "last", pid), 1, "mosctl last")
        moves(home, pid, "2", "node 2")
        expect("where", "2\n", home.user.must(["mosctl", "where", pid]), 1, "mosctl where")
        for argv in (["mps", "-p", pid], ["mps", "-e", "--away"], ["mtop"]):
            rows = [it for it in told(home, "processes", *argv) if it["pid"] == process.pid]
            facts = [(it["node"], it["nmigs"], it["why"], it["cantmove"], it["comm"]) for it in rows]
            expect("node, moves, why", [(2, 1, "ordered", [], "probe-compute")], facts, 1, " ".join(argv))
        why = told(home, "why", "mosctl", "why", pid)
        expect("node, and why", (2, "ordered", []), (why["node"], why["why"], why["cantmove"]), 1, "mosctl why")
        last = told(home, "move", "mosctl", "last", pid)
        expect("the last move", (0, 2, "ok", None), tuple(last[key] for key in ("from", "to", "result", "reason")), 1,
               "mosctl last")
        guests = told(cluster[2], "guests", "mosctl", "guest", "list")
        expect("guests", [(1, process.pid, "probe-compute")],
               [(it["home"], it["home_pid"], it["comm"]) for it in guests], 2, "mosctl guest list")
        moves(home, pid, "home", "home")
        expect("moves in the kernel's log", ["home to node 2: SIZE, TIME", "node 2 to home: SIZE, TIME"],
               logged(home, process), 1, "dmesg")
        process.alive()
        expect("exit status", 0, process.finish()["status"], 1, process.command)


@scenario("tools/begin", debug=True)
def begins(cluster):
    """What mosrun and its other names start begins where they say, locked or not."""
    home = cluster[1]
    for words, (where, lock) in BEGINNINGS.items():
        with home.user.start([*words.split(), "sleep", "600"]) as process:
            home.until("/proc/%d/comm" % process.pid, "^sleep$")
            home.until("/proc/%d/where" % process.pid, "^%s$" % where)
            expect("lock", lock, process.proc("lock"), 1, process.command)
            expect("whether why tells so", lock == "1", "why: locked" in process.proc("why"), 1, process.command)


POOL_SIZE = program_text("tools/pool_size.py")
PARALLEL_MAKE = program_text("tools/parallel_make.sh")


@scenario("tools/wide")
def wide(cluster):
    """openmosix nproc counts the cluster's processors, and mosrun --wide passes the count on."""
    home = cluster[1]
    cpus = cluster.each(lambda node: int(node.must(["nproc"])))
    total = sum(cpus.values())

    def count():
        return int(home.user.must(["openmosix", "nproc"]))

    expect("processors while balancing is off", cpus[1], count(), 1, "openmosix nproc")
    with switched(home, balance="on"):
        until(lambda: f"{count()} processors instead of {total}", lambda: count() == total)
        for argv, output in ((["mosrun", "--wide", "nproc"], f"{total}\n"),
                             (["mosrun", "--wide", "python3", "-c", POOL_SIZE], f"{total} {total}\n"),
                             (["sh", "-ec", PARALLEL_MAKE, "sh", str(total)], f"-j{total}\n")):
            with home.user.start(argv) as process:
                done = process.finish(120)
            expect("exit status, stdout and stderr", (0, output, ""),
                   (done["status"], done["out"]["text"], done["err"]["text"]), 1, process.command)


SAMPLES = os.path.join(TOP, "samples", "openmosix")


@scenario("tools/samples", slow=True)
def samples(cluster):
    """The samples do what they say: farm out, keep a program at home, drain a node."""
    home = cluster[1]
    for name in sorted(os.listdir(SAMPLES)):
        cluster.omlab("push", 1, os.path.join(SAMPLES, name), "/tmp/" + name)
    home.user.shell("cd /tmp; for n in 1 2 3; do head -c 300000 /dev/urandom > farm$n; done; "
                    "bash farm-out.sh farm1 farm2 farm3 | grep xz; "
                    "for n in 1 2 3; do xz -dc farm$n.xz | cmp - farm$n; done; rm farm[123]*", 120)
    with home.user.start(["sh", "/tmp/keep-home.sh", "sleep", "600"]) as process:
        home.until("/proc/%d/comm" % process.pid, "^sleep$")
        expect("lock", "1", process.proc("lock"), 1, process.command)
    with home.start([probe("compute")]) as process:
        process.ready()
        process.move(2)
        said = home.must(["sh", "/tmp/drain.sh", "cat", "/proc/hpc/admin/bring", "/proc/hpc/admin/expel"], 120)
        expect("processes away, and guests, while it is drained", ["0", "0"], said.split()[-2:], 1, "drain.sh")
        expect("where the process is", "0", process.where(), 1, process.command)
    for name in ("block", "lstay"):
        expect(name, "0", home.read(ADMIN + name).strip(), 1, "drain.sh")


# Commands that execute their arguments, directly or in a child.
WRAPPERS = (["nice"], ["timeout", "60"], ["sh", "-c", '"$@"; exit', "sh"],
            ["python3", "-Sc", "import subprocess, sys; subprocess.run(sys.argv[1:])"])


@scenario("tools/wrapped", slow=True)
def wrapped(cluster):
    """A short program that mosrun -N starts through a wrapper runs on that node."""
    home = cluster[1]
    report = ["head", "-q", "/proc/self/where", "/proc/self/lock"]
    with switched(home, balance="on"):
        for wrapper in WRAPPERS:
            command = ["mosrun", "-2", *wrapper, *report]
            expect("node and lock", "2\n1\n", home.user.must(command), 1, " ".join(command))


CONFIGURATION = "/etc/openmosix"


@scenario("tools/private-configuration")
def private_configuration(cluster):
    """Users can query the cluster without access to /etc/openmosix, and root's umask does not take that access."""
    home = cluster[1]
    home.must(["chmod", "700", CONFIGURATION])
    try:
        for command in ("mosmon --once", "mosctl nodes", "mosctl getload", "openmosix status", "openmosix nproc"):
            home.user.shell(command)
    finally:
        home.must(["chmod", "755", CONFIGURATION])
    home.must(["mv", CONFIGURATION, CONFIGURATION + ".saved"])
    try:
        home.shell("umask 077; mosctl setyard 5000")
        expect("the yardstick", "5000\n", home.user.must(["mosctl", "getyard"]), 1, "mosctl getyard")
    finally:
        home.shell(f"rm -rf {CONFIGURATION}; mv {CONFIGURATION}.saved {CONFIGURATION}")


@scenario("tools/reload")
def reload(cluster):
    """A setting that is removed from the configuration returns to its default, and other settings stay."""
    node, file = cluster[2], "/run/reload.conf"

    def apply(text):
        node.must(["tee", file], stdin=text)
        done = node.run(["mosctl", "apply", "--file", file])
        expect(f"exit status; stderr: {done['err']}", 0, done["status"], 2, "mosctl apply")
        return done["err"], [node.read(ADMIN + name).strip() for name in ("export", "cpulimit", "loadlimit")]

    with switched(node, loadlimit=900):
        expect("output and settings", ("", ["rw,no_root_squash", "90", "900"]),
               apply("export = rw, no_root_squash\ncpulimit = 90\n"), 2)
        expect("output and settings",
               ("mosctl: export is no longer in the file; reset to rw,root_squash\n", ["rw,root_squash", "90", "900"]),
               apply("cpulimit = 90\n"), 2)
        expect("settings", ["rw,root_squash", "0", "900"], apply("")[1], 2)
    cluster.whole()


@scenario("tools/unreachable", idle=True, slow=True)
def unreachable(cluster):
    """Process lists show the jobs on an unreachable node without waiting for each command line."""
    home = cluster[1]
    with contextlib.ExitStack() as ends_all:
        # If each of them cost the ten seconds of a remote read, a command would exceed its deadline.
        jobs = [ends_all.enter_context(home.user.start(["sleep", "600"])) for _ in range(8)]
        for job in jobs:
            job.move(2)
        pids = ",".join(str(job.pid) for job in jobs)
        cluster.cut(2)
        try:
            expect("sleepers", len(jobs), home.user.must(["mps", "-p", pids]).count(" sleep\n"), 1, "mps")
            home.until(about(2, "status"), r"^(?!3$)\d", 60)
            for argv in (["mps", "-f", "-p", pids], ["mtop", "--once"], ["ps", "-o", "args", "-p", pids]):
                expect("sleepers", len(jobs), home.user.must(argv).count("[sleep]"), 1, " ".join(argv))
        finally:
            cluster.heal(2)
            cluster.whole()
        until(lambda: "the command lines have not returned",
              lambda: home.user.must(["mps", "-f", "-p", pids]).count("sleep 600") == len(jobs))

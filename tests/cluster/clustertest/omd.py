# SPDX-License-Identifier: GPL-2.0-only
"""The kernel's event file, and the API of omd with real users and nodes."""

import contextlib
import functools
import json

from . import kit, patience
from .failed import Failed, expect
from .scenario import add, single
from .workspace import AS_USER, workspace

CLIENT = ["python3", kit.THERE + "/omd_client.py"]
EVENT_FILE = ["python3", kit.THERE + "/event_file.py"]
SLEEP = ["sleep", "infinity"]


def start_daemons(cluster):
    """Start omd on the nodes where an earlier scenario has ended it."""
    cluster.each(lambda node: node.shell("pgrep -x -r S,R,D omd || omd --detach"))


def stop_daemon(node):
    """End omd, and wait until it has exited."""
    node.run(["pkill", "-x", "omd"])
    node.must(["flock", "/run/openmosix/omd.lock", "true"])
    patience.until(lambda: "omd is still running", lambda: node.run(["pgrep", "-x", "-r", "S,R,D", "omd"])["status"])


def ask(node, line, body=None, user=False, status=200):
    """Send a request that must get STATUS, and return its document."""
    argv = [*(AS_USER if user else []), *CLIENT, *line.split(), *([json.dumps(body)] if body else [])]
    got, document = json.loads(node.must(argv, 300))
    expect(f"status; document: {document}", status, got, node.number, line)
    return document


def listed(node, user=False):
    """Return the complete list of processes by (home, pid)."""
    found = {}

    def is_complete():
        found.update(ask(node, "GET /v1/processes?wait_ms=10000", user=user))
        return not found["missing"]
    patience.until(lambda: f"missing: {found['missing']}", is_complete)
    return {(process["home"], process["pid"]): process for process in found["processes"]}


@contextlib.contextmanager
def stream(node, user=False):
    """Follow /v1/events, and yield a function that returns the events up to a pattern."""
    path = f"/tmp/events-{user}"
    command = " ".join([*(AS_USER if user else []), *CLIENT, "follow", "''"])
    node.shell(f"rm -f {path}")
    with node.start(["sh", "-c", f"exec {command} >{path}"]):
        node.until(path, "ready", 120)

        def until(pattern):
            node.until(path, pattern, 120)
            return [json.loads(line) for line in node.read(path).split("\n")[1:-1]]
        yield until


def count(times, cluster):
    """Compare the kernel's events with the streams of the home node and of another one."""
    start_daemons(cluster)
    with stream(cluster[1]) as at_home, stream(cluster[3]) as elsewhere:
        pid = int(cluster[1].must([*EVENT_FILE, "count", str(times)], 1200))
        with cluster[1].start(SLEEP) as marker:
            marker.move(2)
        for until in (at_home, elsewhere):
            events = [it for it in until(f'"pid": {marker.pid},') if it.get("pid") == pid]
            expect("events", [(1, to) for to in (2, 0, 2, 3, 0)] * (times // 5),
                   [(it["source"], it["to"]) for it in events])


def membership(cluster):
    """The event file reports a node that leaves and returns."""
    def states(node, subject):
        lines = node.run(["dd", "if=/proc/hpc/events", "iflag=nonblock", "bs=64k"])["out"].splitlines()
        found = [line.split(" ", 4)[4] for line in lines if f" node={subject} " in line]
        return [state for state in found if state.split()[0][6:] in ("on", "off", "up", "down")]
    try:
        cluster[2].must(["setpe", "-off"])
        cluster[1].until("/proc/hpc/nodes/2/status", r"^1$")
    finally:
        cluster[2].must(["setpe", "-w"])
    cluster.whole()
    expect("events on node 2", ["state=off reason=", "state=on reason="], states(cluster[2], 2)[-2:])
    expect("events on node 1", ["state=down reason=it left", "state=up reason="], states(cluster[1], 2)[-2:])


def rights(cluster):
    """Actions have the rights of the caller, and only root reaches other nodes."""
    start_daemons(cluster)
    home = cluster[1]
    with (workspace(home) as work, work.start("exec sleep infinity </dev/null &>/dev/null") as own,
          home.start(SLEEP) as roots, cluster[2].start(SLEEP, user="user") as remote):
        work.find("sleep")
        expect("the user's view", [True, True, False],
               [key in listed(home, user=True) for key in ((1, own.pid), (1, roots.pid), (2, remote.pid))])
        for line in (f"processes/{roots.pid}/goto", f"processes/{roots.pid}/lock", "node/drain", "node/resume",
                     f"processes/{roots.pid}/checkpoint", f"processes/{remote.pid}/goto?home=2", "node/drain?id=2"):
            ask(home, "POST /v1/" + line, {"target": 3}, user=True, status=403)
        sandboxed = home.run(["unshare", "--mount-proc", *AS_USER, "openmosix", "web"])
        expect("a link for a caller with its own /proc", ("", True), (sandboxed["out"], "own /proc" in sandboxed["err"]))
        expect("places", ["0", "0"], [roots.where(), remote.where()])

        ask(home, f"POST /v1/processes/{own.pid}/goto", {"target": "NODE2"}, user=True)
        expect("root's view from node 3", 2, listed(cluster[3])[1, own.pid]["node"])
        ask(cluster[3], f"POST /v1/processes/{own.pid}/lock?home=1")
        expect("the lock", "1", own.proc("lock").strip())
        # Root of another node acts as the owner.
        for node, user in ((home, True), (cluster[3], False)):
            file = ask(node, f"POST /v1/processes/{own.pid}/checkpoint?home=1", user=user)["checkpoint"]["file"]
            expect("the checkpoint's owner", "user\n", work.output(f"stat -c %U {file}; rm {file}"))
        try:
            ask(cluster[3], "POST /v1/node/drain?id=2")
            expect("guests of the drained node", [], cluster[2].guests())
        finally:
            ask(cluster[3], "POST /v1/node/resume?id=2")
        cluster.whole()


def hidden(cluster):
    """With hidepid, a user sees neither the processes nor the migrations of other users."""
    start_daemons(cluster)
    home = cluster[1]
    home.shell("mount -o remount,hidepid=invisible /proc")
    try:
        with stream(home, user=True) as until, home.start(SLEEP) as roots, home.start(SLEEP, user="user") as own:
            expect("users", {"user"}, {it["user"] for it in listed(home, user=True).values()})
            ask(home, f"GET /v1/processes/{roots.pid}/why", user=True, status=404)
            roots.move(2)
            own.move(2)
            events = until(f'"pid": {own.pid},')
            expect("migrations", [own.pid], [it["pid"] for it in events if it["type"] == "migration"])
    finally:
        home.shell("mount -o remount,hidepid=off /proc")


def silent(cluster):
    """The process list is served while a node that runs one of its processes is cut off."""
    start_daemons(cluster)
    home = cluster[1]
    with home.start(SLEEP) as away:
        away.move(2)
        cluster.cut(2)
        try:
            # Its command line is on node 2, and was not read before.
            with home.start(SLEEP) as new:
                def places():
                    processes = ask(home, "GET /v1/processes")["processes"]
                    return {it["pid"]: it["node"] for it in processes if it["home"] == 1}
                patience.until(lambda: f"listed: {places()}",
                               lambda: {away.pid: 2, new.pid: 0}.items() <= places().items(), 30)
        finally:
            cluster.heal(2)
        cluster.whole()
        patience.until(lambda: "no command line", lambda: listed(home)[1, away.pid]["args"] == SLEEP)


def optional(cluster):
    """Processes migrate without omd, and a new omd reports the migrations that it has not seen."""
    home = cluster[1]
    cluster.each(stop_daemon)
    try:
        with home.start(SLEEP) as process:
            process.move(2)
        refused = home.user.run(["openmosix", "web"])
        if refused["status"] != 3 or "systemctl start omd" not in refused["err"]:
            raise Failed(f"without omd: {refused}", 1, "openmosix web")
    finally:
        start_daemons(cluster)
    with home.start([*CLIENT, "follow", "?backlog=5"]) as follower:
        follower.expect(f'"pid": {process.pid},')


def stays_home(cluster):
    """omd returns home if it has migrated while it was starting."""
    home = cluster[1]
    stop_daemon(home)
    home.shell("mosrun -l -2 omd --detach")
    pid = home.must(["pgrep", "-x", "-r", "S,R,D", "omd"]).strip()
    expect("place and lock", ["0", "1"], [home.read(f"/proc/{pid}/{name}").strip() for name in ("where", "lock")])


def event_file(check, cluster):
    """Run a check of event_file.py."""
    cluster[1].must([*EVENT_FILE, check], 1200)


def register():
    """Register the scenarios."""
    add("events/reads", "the event file blocks, polls and reads like a pipe", functools.partial(event_file, "reads"),
        debug=True)
    add("events/unfinished", "execve(), a withdrawn request and an exit each give one event",
        functools.partial(event_file, "unfinished"), debug=True)
    add("events/overflow", "a slow reader is told how many events it missed",
        functools.partial(event_file, "overflow"), slow=True)
    single("events/membership", membership, debug=True)
    add("events/ten", "10 migrations give 10 events, on every node", functools.partial(count, 10), 3, debug=True)
    add("events/thousand", "1,000 migrations give 1,000 events", functools.partial(count, 1000), 3, slow=True)
    single("omd/rights", rights, 3, debug=True)
    single("omd/hidepid", hidden)
    single("omd/silent", silent)
    single("omd/optional", optional)
    single("omd/stays-home", stays_home)

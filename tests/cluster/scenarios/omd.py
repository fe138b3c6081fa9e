# SPDX-License-Identifier: GPL-2.0-only
"""The API of omd with real users and nodes."""

import http.client
import io
import json

from clustertest import patience
from clustertest.failed import Failed, expect
from clustertest.scenario import scenario
from fixtures.omd import FOLLOW, SLEEP, start_daemons, stop_daemon, stream
from fixtures.workspace import AS_USER, workspace

SOCAT = ["socat", "-t", "300", "-", "UNIX-CONNECT:/run/openmosix/omd.sock,shut-none"]


class Recording(io.BytesIO):
    """A socket that has received these bytes, for http.client."""

    def makefile(self, _):
        return self


def ask(node, line, body=None, user=False, status=200):
    """Send a request that must get STATUS, and return its document."""
    text = json.dumps(body) if body else ""
    request = f"{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {len(text)}\r\n\r\n{text}"
    # On an emulated node, loading Python's HTTP client takes much longer than the request.
    received = node.must([*(AS_USER if user else []), *SOCAT], 300, stdin=request)
    response = http.client.HTTPResponse(Recording(received.encode("latin-1")))
    response.begin()
    got, document = response.status, json.load(response)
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


@scenario("omd/rights", nodes=3, debug=True)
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


@scenario("omd/hidepid")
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


@scenario("omd/silent")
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


@scenario("omd/optional")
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
    with home.start([*FOLLOW, "?backlog=5"]) as follower:
        follower.expect(f'"pid": {process.pid},')


@scenario("omd/stays-home")
def stays_home(cluster):
    """omd returns home if it has migrated while it was starting."""
    home = cluster[1]
    stop_daemon(home)
    home.shell("mosrun -l -2 omd --detach")
    pid = home.must(["pgrep", "-x", "-r", "S,R,D", "omd"]).strip()
    expect("place and lock", ["0", "1"], [home.read(f"/proc/{pid}/{name}").strip() for name in ("where", "lock")])

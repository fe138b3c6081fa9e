# SPDX-License-Identifier: GPL-2.0-only
"""A home node suspends to RAM, and its processes on other nodes outlast that."""

import contextlib
import signal
import time
from functools import partial

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.patience import LONG, until
from clustertest.scenario import add, scenario
from fixtures.faults import SHORT, SILENCE, restore, shortened
from fixtures.integrity import finish
from fixtures.members import ADMIN, SOON, about, log_says, switched
from fixtures.room import guest_pid, started

HOME, AWAY = 1, 2
UNTIL_ALARM = program_text("suspend/until_alarm.py")
STOP = "/tmp/stop"
STARTS = f"echo started; until [ -e {STOP} ]; do /bin/true; done"
WAITS = "echo started; read line; /bin/true"


@contextlib.contextmanager
def guests(cluster, status=0):
    """Provide two guests of an ordinary user: one reads its clocks, and one uses a pipe.

    Two shells must survive as well: one keeps starting programs, and one waits in a call.
    """
    user = cluster[HOME].user
    cluster[HOME].shell(f"rm -f {STOP}")
    with (user.start([probe("suspend")]) as clocks, user.start([probe("pipe")]) as pipe,
          user.start(["mosrun", f"-{AWAY}", "sh", "-ec", STARTS], tty=True) as starts,
          user.start(["mosrun", f"-{AWAY}", "sh", "-ec", WAITS], tty=True) as waits):
        for job in (clocks, pipe):
            job.ready()
            job.move(AWAY)
        for shell in (starts, waits):
            shell.expect("started")
        yield clocks, pipe
        if status == 0:
            cluster[HOME].shell(f"touch {STOP}")
            waits.type("\n")
        for shell in (starts, waits):
            expect("exit status", status, shell.finish()["status"], HOME, shell.command)


def expect_unmoved(*jobs):
    for job in jobs:
        job.alive()
        expect("node and migrations", (str(AWAY), "1"), (job.where(), job.proc("nmigs")), HOME, job.command)


def cpu_ticks(node, guest):
    return int(node.read(f"/proc/{guest}/stat").rpartition(")")[2].split()[11])


def suspended(seconds, cluster):
    home, away = cluster[HOME], cluster[AWAY]
    with guests(cluster) as (clocks, pipe):
        guest, lines = guest_pid(away, clocks.pid), len(cluster.log(HOME).splitlines())
        with home.start(["python3", "-c", UNTIL_ALARM, str(seconds)]) as sleep:
            away.until(about(HOME, "asleep"), "^1$", SOON)
            ticks = cpu_ticks(away, guest)
            until(lambda: "the guest does not compute", lambda: cpu_ticks(away, guest) > ticks + 50)
            away.until(about(HOME, "asleep"), "^0$", seconds + LONG)
            log_says(cluster, HOME, "agent: reconnected", lines)
            expect("exit status of the suspend", 0, sleep.finish()["status"], HOME)
        expect_unmoved(clocks, pipe)
        clocks.move("home")
        finish(pipe)
        (slept,) = finish(clocks)
        expect(f"{slept} s of sleep exceed the silence limit", True, int(slept) > SHORT, HOME)
    cluster.whole()


add("suspend/short", "Guests outlast a suspend of their home, and their clocks follow it",
    partial(shortened, partial(suspended, 2 * SHORT)), idle=True, slow=True, debug=True)
add("suspend/five-minutes", "Guests outlast a suspend of five minutes", partial(suspended, 300), idle=True, long=True)


@contextlib.contextmanager
def announced(cluster):
    """Let the home node announce a sleep and lose its network, as before NetworkManager suspends it."""
    cluster[HOME].write(ADMIN + "sleep", "1")
    cluster.cut(HOME)
    try:
        yield
    finally:
        cluster[HOME].write(ADMIN + "sleep", "0")
        restore(cluster, "cut", HOME)


def outlast_silence(node):
    """Wait until a node has not heard from the home node for longer than the silence limit."""
    until(lambda: "the home node is not silent", lambda: int(node.read(about(HOME, "age"))) > 2000 * SHORT)


def elsewhere(cluster):
    home = cluster[HOME]
    try:
        with guests(cluster) as jobs:
            with announced(cluster):
                home.shell("ip -4 address flush dev eth0")
                outlast_silence(cluster[AWAY])
                home.shell("ip address add 10.1.0.101/24 brd + dev eth0")
            expect_unmoved(*jobs)
            for job in jobs:
                finish(job)
    finally:
        home.shell("ip -4 address flush dev eth0; ip address add 10.1.0.1/24 brd + dev eth0")
    for node in cluster.nodes.values():
        node.until(about(HOME, "address"), r"^10\.1\.0\.1$", SOON)
    cluster.whole(SOON)


add("suspend/elsewhere", "Guests continue when their home wakes at another address",
    partial(shortened, elsewhere), idle=True, slow=True, debug=True)


def limited(cluster):
    with switched(cluster[AWAY], maxsleep=SHORT), guests(cluster, -signal.SIGKILL) as jobs:
        start = time.monotonic()
        with announced(cluster):
            until(lambda: f"guests {cluster[AWAY].guests()}", lambda: not cluster[AWAY].guests())
            expect("the guests have waited", True, time.monotonic() - start >= SHORT, AWAY)
        for job in jobs:
            expect("exit status", -signal.SIGKILL, job.finish(LONG)["status"], HOME, job.command)


add("suspend/limited", "maxsleep ends the guests of a home that sleeps for longer",
    partial(shortened, limited), idle=True, slow=True)


@scenario("suspend/cancelled", slow=True)
def cancelled(cluster):
    """A sleep that is announced and then withdrawn does not disturb the guests."""
    with guests(cluster) as jobs:
        for _ in range(5):
            for state in ("1", "0"):
                cluster[HOME].write(ADMIN + "sleep", state)
                cluster[AWAY].until(about(HOME, "asleep"), f"^{state}$", SOON)
            expect_unmoved(*jobs)
        for job in jobs:
            finish(job)


@scenario("suspend/mid-frame", idle=True, long=True)
def mid_frame(cluster):
    """A guest outlasts a sleep that begins in the middle of a frame, and a second one without a network."""
    home, away = cluster[HOME], cluster[AWAY]

    def received():
        return int(away.read("/sys/class/net/eth0/statistics/rx_bytes"))

    with started(cluster, on=AWAY) as job:
        cluster.omlab("limit", AWAY, "--rate", "1mbit")
        try:
            before = received()
            job.send("read 1")
            # After four seconds the deadline of the frame precedes the timeout of its socket.
            until(lambda: "no data arrives", lambda: received() > before + 550_000)
            with announced(cluster):
                until(lambda: "the home node is not silent",
                      lambda: int(away.read(about(HOME, "age"))) > 1300 * SILENCE, 2 * SILENCE)
                home.write(ADMIN + "sleep", "0")
                home.write(ADMIN + "sleep", "1")
        finally:
            cluster.omlab("limit", AWAY)
        job.check("the result of the read", "ok", job.reply())
        job.expect_on(AWAY)
        job.finish()

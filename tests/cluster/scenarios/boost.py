# SPDX-License-Identifier: GPL-2.0-only
"""A deputy runs ahead of the other tasks at home, but gets no more than its share."""

import contextlib
import functools
import re

from clustertest.failed import Failed, expect
from clustertest.patience import until
from clustertest.scenario import add, scenario

# The weights of nice 0, 10 and -20.
NORMAL, NICE, BOOSTED = 1024, 110, 88761

# Each call is short, and does all its work at home.
GREEDY = """import os
source, sink = os.open("/dev/urandom", os.O_RDONLY), os.open("/dev/null", os.O_WRONLY)
input("ready\\n")
while True:
    os.sendfile(sink, source, None, 1 << 18)
"""

# The call is endless, and follows a sleep in which the deputy earns its credit.
ENDLESS = """import os, time
source, sink = os.open("/dev/urandom", os.O_RDONLY), os.open("/dev/null", os.O_WRONLY)
input("ready\\n")
time.sleep(1)
os.sendfile(sink, source, None, 1 << 30)
"""

# A line of input causes a call that needs the home node. Either thread may send the memory.
LARGE = """import ctypes, sys, threading
threading.Thread(target=threading.Event().wait, daemon=True).start()
memory, libc = b"x" * (32 << 20), ctypes.CDLL(None)
print("ready", flush=True)
for line in sys.stdin:
    libc.mlock(memory, 1)
    libc.munlockall()
"""
SPIN = ["sh", "-c", "while :; do :; done"]


def weight(node, pid):
    return int(re.search(r"se\.load\.weight\s*:\s*(\d+)", node.read(f"/proc/{pid}/sched")).group(1)) >> 10


def await_weight(node, pid, wanted):
    until(lambda: f"process {pid} has the weight {weight(node, pid)}, not {wanted}", lambda: weight(node, pid) == wanted)


def runtime_ms(process):
    return int(process.proc("schedstat").split()[0]) // 1_000_000


@scenario("boost/ends", debug=True)
def ends(cluster):
    """A deputy is boosted while it waits for its guest, but not in a blocked call or after a return."""
    home = cluster[1]
    with home.start(["sh", "-c", "read -r line; while :; do :; done"], tty=True) as process:
        process.move(2)
        home.until(f"/proc/{process.pid}/stack", "tty_read")
        await_weight(home, process.pid, NORMAL)
        process.type("\n")
        await_weight(home, process.pid, BOOSTED)
        expect("nice value", "0", home.must(["ps", "-o", "ni=", str(process.pid)]).strip(), 1)
        process.move("home")
        await_weight(home, process.pid, NORMAL)


@scenario("boost/requested", slow=True, debug=True)
def requested(cluster):
    """A process keeps its weight during a migration that it has requested itself."""
    home = cluster[1]
    script = "echo ready; read -r line; echo 2 >/proc/self/goto; read -r line"
    with home.start(["nice", "-n", "10", "sh", "-c", script], tty=True) as process:
        process.expect("^ready")
        cluster.cut(2)
        try:
            process.type("\n")
            home.until(f"/proc/{process.pid}/stack", "depart")
            expect("its weight", NICE, weight(home, process.pid), 1)
        finally:
            cluster.heal(2)
    cluster.whole()


def drained_return(number, switch, cluster):
    home = cluster[1]
    setting = f"/proc/hpc/admin/{switch}"
    with (contextlib.ExitStack() as stack,
          home.start(["nice", "-n", "10", "python3", "-SIc", LARGE], tty=True) as process):
        def weights():
            return {weight(home, tid) for tid in home.must(["ls", f"/proc/{process.pid}/task"]).split()}
        process.expect("^ready", 300)
        process.move(2)
        stack.callback(cluster[number].write, setting, "0")
        # This keeps the return going for half a minute.
        cluster.omlab("limit", 1, "--rate", "8mbit")
        try:
            process.type("\n")
            home.until(f"/proc/{process.pid}/migration", "to: 0\nstage: copy", 300)
            expect("its weights", {NICE}, weights(), 1)
            # The write ends only with the return.
            stack.enter_context(cluster[number].start(["sh", "-c", f"echo 1 >{setting}"]))
            until(lambda: f"its threads have the weights {weights()}", lambda: BOOSTED in weights())
        finally:
            cluster.omlab("limit", 1)
        home.until(f"/proc/{process.pid}/where", "^0$", 300)


for number, switch in ((1, "bring"), (2, "expel")):
    add(f"boost/{switch}", f"A return for a call that needs home is not boosted until {switch} is on",
        functools.partial(drained_return, number, switch), slow=True, debug=True)


@scenario("boost/share", alone=True)
def share(cluster):
    """A guest that keeps its deputy busy gets the share of home that its nice value gives it."""
    home = cluster[1]
    with (home.start(["nice", "-n", "10", "python3", "-SIc", GREEDY], tty=True) as greedy,
          home.start(SPIN) as other):
        greedy.expect("^ready")
        greedy.move(2)
        greedy.type("\n")
        before = runtime_ms(greedy), runtime_ms(other)
        until(lambda: "the other process does not run", lambda: runtime_ms(other) - before[1] >= 3000, 120)
        used, others = runtime_ms(greedy) - before[0], runtime_ms(other) - before[1]
    # The margin is the deputy's credit, and its guest's own time.
    if not 0 < used <= others * NICE // NORMAL * 2 + 200:
        raise Failed(f"the deputy has used {used} ms while the other process has used {others} ms", 1)


@scenario("boost/displacing", cpus=2, alone=True, slow=True)
def displacing(cluster):
    """A deputy loses its boost although the load balancer has cleared its processor."""
    home = cluster[1]
    with contextlib.ExitStack() as stack:
        others = [stack.enter_context(home.start(SPIN)) for _ in range(4)]
        greedy = stack.enter_context(home.start(["python3", "-SIc", ENDLESS], tty=True))
        greedy.expect("^ready")
        greedy.move(2)
        greedy.type("\n")

        def times():
            return runtime_ms(greedy), sum(map(runtime_ms, others))
        before = times()
        until(lambda: "the other processes do not run", lambda: times()[1] - before[1] >= 12000, 120)
        used, all_others = (now - then for now, then in zip(times(), before, strict=True))
    # Five tasks do not divide evenly: one processor has two of them, and the other has three.
    if not 0 < used <= all_others // 3 + 200:
        raise Failed(f"the deputy has used {used} ms while four other processes have used {all_others} ms", 1)

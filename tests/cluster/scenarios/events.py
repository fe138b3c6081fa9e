# SPDX-License-Identifier: GPL-2.0-only
"""The kernel's event file."""

import functools

from clustertest import kit
from clustertest.failed import expect
from clustertest.scenario import add, scenario
from fixtures.omd import SLEEP, start_daemons, stream

EVENT_FILE = ["python3", kit.THERE + "/event_file.py"]


def event_file(check, cluster):
    """Run a check of event_file.py."""
    cluster[1].must([*EVENT_FILE, check], 1200)


add("events/reads", "the event file blocks, polls and reads like a pipe", functools.partial(event_file, "reads"),
    debug=True)
add("events/unfinished", "execve(), a withdrawn request and an exit each give one event",
    functools.partial(event_file, "unfinished"), debug=True)
add("events/overflow", "a slow reader is told how many events it missed",
    functools.partial(event_file, "overflow"), slow=True)


@scenario("events/membership", debug=True)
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


add("events/five", "5 migrations give 5 events, on every node", functools.partial(count, 5), nodes=3, debug=True)
add("events/thousand", "1,000 migrations give 1,000 events", functools.partial(count, 1000), nodes=3, slow=True)

# SPDX-License-Identifier: GPL-2.0-only
"""Assembly: bringing nodes up until they see each other."""

import asyncio
import math
import os
import time

from lab import monitor, network, place

LIMIT = 180        # seconds in which a booting node must show progress, unless --boot-timeout is given
LIMIT_DEBUG = 600  # the same with a debug kernel
PERIODS = 10       # limits after which even a node that keeps printing has failed
# The number of nodes that boot at once. More would only slow each other down.
AT_ONCE = max(4, len(os.sched_getaffinity(0)))

# Runs on a node.  Prints what the others are waited for by.
SWITCH_ON = r"""
if [ ! -e /proc/hpc ]; then
	echo "answers to ping (no openMosix in this kernel)"
elif ! command -v setpe >/dev/null; then
	echo "answers to ping (no setpe: openMosix stays off; try make tools)"
elif grep -qwF omlab.off /proc/cmdline; then
	echo "status UP in /proc/hpc/nodes, except with omlab.off"
else
	setpe -w -f /etc/openmosix.map >/run/setpe.log 2>&1 || { echo "setpe failed:"; cat /run/setpe.log; exit 1; }
	# Most that is tried here is done by root.
	[ ! -e /proc/hpc/admin/root ] || echo 1 >/proc/hpc/admin/root
	! command -v omd >/dev/null || omd --detach >/run/omd.log 2>&1 || { cat /run/omd.log; exit 1; }
	echo "status UP in /proc/hpc/nodes"
fi
"""

# Runs on a node: until it sees all the others ("number:address" each).
SEE_OTHERS = r"""
for other; do
	node=${other%:*} address=${other#*:}
	if [ -e /proc/hpc ] && command -v setpe >/dev/null; then
		until read -r status 2>/dev/null </proc/hpc/nodes/$node/status && [ $((status & 3)) = 3 ]; do
			sleep 0.1
		done
	else
		until ping -nqc1 -W1 $address >/dev/null; do :; done
	fi
	echo "$node"
done
"""


class Late(place.Failure):
    """A step has exceeded its time limit."""


async def wake(node, say):
    """Power NODE on; return once its agent is there, its clock right and openMosix on."""
    start = time.monotonic()
    await node.start()
    await node.hello
    await node.set_clock()
    status, text = await node.run(SWITCH_ON)
    if status:
        raise place.Failure("node %d: %s" % (node.number, text.strip()))
    say("node %d is up (%.1f s)" % (node.number, time.monotonic() - start))
    return text.strip()


def progress(node):
    """Return a value that changes while NODE boots."""
    return node.state, os.path.getsize("node%d.console" % node.number)


async def wake_in_turn(node, turns, limit, say):
    """Run wake() once the semaphore TURNS allows it. Fail after LIMIT seconds without progress."""
    async with turns:
        waking, seen = asyncio.create_task(wake(node, say)), None
        try:
            for period in range(1, PERIODS + 1):
                await asyncio.wait([waking], timeout=limit)
                if waking.done():
                    return waking.result()
                earlier, seen = seen, progress(node)
                if seen == earlier:
                    break
        finally:
            waking.cancel()
        raise Late("not within %d s: the agent of node %d" % (period * limit, node.number))


async def see(node, others):
    """Wait until NODE sees OTHERS."""
    status, text = await node.run(SEE_OTHERS, *("%d:%s" % (other.number, network.address(other.number))
                                                for other in others))
    if status:
        raise place.Failure("node %d: cannot look for the others: %s" % (node.number, text.strip()))


async def all_of(tasks, what, limit):
    """Run TASKS together, none of them longer than LIMIT seconds unless that is None; the first failure ends all."""
    tasks = [asyncio.create_task(task) for task in tasks]
    try:
        return await asyncio.wait_for(asyncio.gather(*tasks), limit)
    except asyncio.TimeoutError:
        raise Late("not within %d s: %s" % (limit, what)) from None
    finally:
        for task in tasks:
            task.cancel()


async def up(nodes, fresh, debug, say, timeout=None):
    """Power the nodes FRESH on, and wait until they and the others that can be seen see each other."""
    limit = timeout or (LIMIT_DEBUG if debug else LIMIT)
    start = time.monotonic()
    say("powering on %s" % ", ".join("node %d" % node.number for node in fresh))
    turns = asyncio.Semaphore(AT_ONCE)
    try:
        waited_for = await all_of([wake_in_turn(node, turns, limit, say) for node in fresh], "agents of all nodes", None)
    except Late as late:
        hung = [f"processors of node {node.number}:\n{await monitor.processors(node.monitor)}"
                for node in fresh if node.state == "booting"]
        raise place.Failure("\n".join([str(late), *hung])) from None
    visible = [node for node in nodes if node.state == "up" and not node.cut and "omlab.off" not in node.append.split()]
    pairs = [(node, [other for other in visible if other is not node and (node in fresh or other in fresh)])
             for node in visible]
    if len(visible) > 1:
        say("waiting until every node sees every other: %s" % waited_for[0])
        await all_of([see(node, others) for node, others in pairs if others],
                     "every node sees every other: %s" % waited_for[0], limit * math.ceil(len(visible) / AT_ONCE))
    say("ready after %.1f s" % (time.monotonic() - start))

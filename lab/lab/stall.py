# SPDX-License-Identifier: GPL-2.0-only
"""A node that stands still: its kernel answers on the network, and nothing else of it gets on."""

from lab import place

LONGEST = 60  # seconds

# Runs on a node. On each processor a program of the highest priority has all the time that interrupts leave, for so
# many seconds; what keeps some for others, and complains, is off meanwhile.
STALL = r"""
seconds=$1
# A CPU that came online after the boot has no fair server.
servers=$(grep -Lx 0 /sys/kernel/debug/sched/fair_server/cpu*/runtime || true)
complaint=/sys/module/rcupdate/parameters/rcu_cpu_stall_suppress
set_all() { # set_all COMPLAINT SHARE
	echo $1 >$complaint
	for server in $servers; do echo $2 >$server; done
}
read -r share </sys/kernel/debug/sched/fair_server/cpu0/runtime
set_all 1 0
for processor in $(seq 0 $(($(nproc --all) - 1))); do
	taskset -c $processor chrt -f 90 sh -c '
		read -r now _ </proc/uptime
		end=$((${now%.*} + $1))
		while [ ${now%.*} -lt $end ]; do read -r now _ </proc/uptime; done' sh $seconds &
done
wait
set_all 0 $share
"""


async def stall(node, seconds):
    """Have NODE stand still; returns when it goes on."""
    status, text = await node.run(STALL, seconds)
    if status or text:
        raise place.Failure("node %d does not stand still: %s" % (node.number, text.strip()))

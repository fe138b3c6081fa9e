#!/bin/bash
# SPDX-License-Identifier: GPL-2.0-only
#
# farm-out.sh FILE… - compress files in parallel across the cluster, one process per file
#
# The processes start on this node. When its CPUs are busy, the load balancer migrates them to other
# nodes. They continue to read and write their files on the home node.
set -e

if [ $# = 0 ]; then
	sed -n '4s/^# //p' "$0" >&2
	exit 2
fi

jobs=()
for file; do
	# Mark the job as CPU-bound, so that the balancer ignores its I/O to the home node.
	cpujob xz -T1 -9 -k "$file" &
	jobs+=($!)
done

# Show where the jobs run until all have exited.
while mps "${jobs[@]}"; do
	sleep 5
done 2>/dev/null
wait

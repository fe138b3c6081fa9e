#!/bin/sh
# SPDX-License-Identifier: GPL-2.0-only
#
# drain.sh COMMAND… - drain this node, run a maintenance command, then resume
#
# Guests migrate to other nodes and local processes return home, so COMMAND can shut the node down
# without losing a process. Requires root.
set -e

if [ $# = 0 ]; then
	sed -n '4s/^# //p' "$0" >&2
	exit 2
fi

trap 'mosctl noblock; mosctl nolstay' EXIT
mosctl expel
mosctl bring
"$@"

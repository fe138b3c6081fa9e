#!/bin/sh
# SPDX-License-Identifier: GPL-2.0-only
#
# keep-home.sh COMMAND… - run a service with automatic migration disabled
#
# Children inherit the lock. Explicit migration (migrate PID NODE) still works.
set -e

if [ $# = 0 ]; then
	sed -n '4s/^# //p' "$0" >&2
	exit 2
fi

echo 1 >/proc/self/lock
exec "$@"

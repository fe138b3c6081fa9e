#!/bin/sh
# SPDX-License-Identifier: GPL-2.0-only
#
# verdicts.sh DIR [MS] - inside a node: run the kernel's selftests in DIR; a line for each: directory, name, exit status
#
# With MS all processes stand still every so many milliseconds (/proc/hpc/admin/halt).
cd "$1" || exit 2
[ -z "${2:-}" ] || echo "$(cut -d' ' -f6 /proc/self/stat) $2" >/proc/hpc/admin/halt
while IFS=: read -r place name; do
	case $name in
	# These set the clock, go on for minutes, or measure how long something takes.
	adjtick | change_skew | clocksource-switch | freq-step | inconsistency-check | leap* | mqueue-lat | nanosleep | \
		nsleep-lat | posix_timers | raw_skew | rtcpie | set-* | skew_consistency | syscall_numbering_64 | threadtest | valid-adjtimex)
		continue
		;;
	esac
	(cd "$place" && timeout -k 2 30 "./$name" >/dev/null 2>&1 </dev/null)
	echo "$place $name $?"
done <kselftest-list.txt
[ -z "${2:-}" ] || echo 0 0 >/proc/hpc/admin/halt

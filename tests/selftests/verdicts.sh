#!/bin/sh
# SPDX-License-Identifier: GPL-2.0-only
#
# verdicts.sh DIR [halt MS | move NODE] - inside a node: run the kernel's selftests in DIR; a line for each: directory, name, exit status
#
# With halt, the kernel quiesces all processes every MS milliseconds (/proc/hpc/admin/halt). With move, only
# seccomp_bpf runs. Its processes migrate to NODE after they have installed a filter (mover.c).
cd "$1" || exit 2
mode=${2:-}

# cases [PREFIX...]: print a line for each case of seccomp_bpf. A skipped case has the status 4.
# The excluded case makes 100,000 round trips, which exceed its time limit in an emulator.
cases() {
	# Not a pipe, which the orphan of a failed case would keep open.
	log=$(mktemp)
	(cd seccomp && timeout -k 2 900 "$@" ./seccomp_bpf -T user_notification_wait_killable_after_reply >"$log" 2>&1 </dev/null)
	sed -nE 's/^ok [0-9]+ ([^ ]+) # SKIP.*/seccomp \1 4/p; s/^ok [0-9]+ ([^ ]+).*/seccomp \1 0/p
		s/^not ok [0-9]+ ([^ ]+).*/seccomp \1 1/p' "$log"
}

if [ "$mode" = move ]; then
	[ -d seccomp ] || exit 0
	cases env "MOVE_TO=$3" "LD_PRELOAD=$PWD/mover.so"
	echo "- migrations $(dmesg | grep -c '(seccomp_bpf) moved from home')"
	exit
fi

[ "$mode" != halt ] || echo "$(cut -d' ' -f6 /proc/self/stat) $3" >/proc/hpc/admin/halt
while IFS=: read -r place name; do
	case $name in
	seccomp_bpf)
		cases
		continue
		;;
	# These set the clock, go on for minutes, or measure how long something takes.
	adjtick | change_skew | clocksource-switch | freq-step | inconsistency-check | leap* | mqueue-lat | nanosleep | \
		nsleep-lat | posix_timers | raw_skew | rtcpie | seccomp_benchmark | set-* | skew_consistency | syscall_numbering_64 | threadtest | valid-adjtimex)
		continue
		;;
	esac
	(cd "$place" && timeout -k 2 30 "./$name" >/dev/null 2>&1 </dev/null)
	echo "$place $name $?"
done <kselftest-list.txt
[ "$mode" != halt ] || echo 0 0 >/proc/hpc/admin/halt

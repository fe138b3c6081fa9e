# SPDX-License-Identifier: GPL-2.0-only
# Runs a script, then prints how often the script's processes have sent on a socket.
# shellcheck shell=sh

mountpoint -q /sys/kernel/tracing || mount -t tracefs tracefs /sys/kernel/tracing
trace=/sys/kernel/tracing/instances/sends
mkdir $trace; trap 'rmdir $trace' EXIT
echo 1 >$trace/options/event-fork; echo $$ >$trace/set_event_pid
echo 1 >$trace/events/sock/sock_send_length/enable
sh -ec "$0"
awk '/sock_send_length/ { sends++ } END { print sends + 0 }' $trace/trace

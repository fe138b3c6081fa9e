# SPDX-License-Identifier: GPL-2.0-only
# Orders come before those before them are carried out, and end with the process.
# shellcheck shell=sh disable=SC2086

python3 -c "$0" "$1" &
order() { echo $1 >/proc/$!/goto; }
while sleep 0.02; order 2 && order 3 && sleep 0.02 && order 3 && sleep 0.02 && order home; do :; done 2>/dev/null
wait $!

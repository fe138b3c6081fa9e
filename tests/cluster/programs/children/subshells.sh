# SPDX-License-Identifier: GPL-2.0-only
# Subshells have memory of their own, and begin no program. Each is told where it is by its own file.
# shellcheck shell=bash disable=SC2030,SC2031,SC2034,SC2086,SC2162

read line
value=before
(value=inside; read where < /proc/$BASHPID/where; echo "child $where $value"; exit 7)
echo "status $? $value"
for number in 1 2 3; do (read where < /proc/$BASHPID/where; exit $((number + where))) & jobs="$jobs $!"; done
for job in $jobs; do wait $job; echo "job $?"; done
read line

# SPDX-License-Identifier: GPL-2.0-only
# This shell borrows its memory to a child until that has begun its program.
# shellcheck shell=sh disable=SC2034,SC2162

read line
cat /proc/self/where /proc/$$/where
seq 5 | grep -v 3 | tac | paste -sd,
/nowhere/program || echo "status $?"
read line

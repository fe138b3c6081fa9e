# SPDX-License-Identifier: GPL-2.0-only
# Prints where the shell runs, its declaration, and the processor counts that its children see.
# shellcheck shell=sh

read -r node </proc/$$/where
echo "where $node"
echo "resources $(cat /proc/$$/resources)"
echo "inherited $(cat /proc/self/resources)"
echo "nproc $(nproc)"
echo "getconf $(getconf _NPROCESSORS_ONLN)"
python3 -Sc 'import os; print("python", os.cpu_count(), len(os.sched_getaffinity(0)))'

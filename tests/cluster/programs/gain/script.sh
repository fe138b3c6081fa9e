#!/bin/sh
# SPDX-License-Identifier: GPL-2.0-only
# The script of every program in `history`, `twin` and `brief`. "wait" uses too little CPU time to migrate after its start, and blocks, so
# that the run does not enter the history yet.
# shellcheck disable=SC2034,SC2162,SC3045

case $1 in
compute) ulimit -t "$2"; while :; do :; done ;;
until) while read -r used rest < /proc/$$/schedstat && [ "$used" -lt "$2" ]; do :; done ;;
spin) while :; do :; done ;;
wait) echo started; read line < "${0%/*}/fifo" ;;
esac

# SPDX-License-Identifier: GPL-2.0-only
# Runs a probe on its standard streams, which a restart reconnects, and restarts it whenever it is killed.
# shellcheck shell=bash

eval "exec 0<&$PROBE_ASK 2>&$PROBE_ANSWER $PROBE_ASK<&- $PROBE_ANSWER>&-"
PROBE_ASK=0 PROBE_ANSWER=2 "$1"
while status=$?; [ $status = 137 ]; do mosrestore job.ckpt; done
exit $status

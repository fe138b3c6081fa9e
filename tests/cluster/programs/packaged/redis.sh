# SPDX-License-Identifier: GPL-2.0-only
# A server, its clients, and what they have counted in the end.
# shellcheck shell=bash disable=SC2034,SC2046,SC2164

cd $(mktemp -d)
redis-server --port 0 --unixsocket socket --save "" >/dev/null &
until redis-cli -s socket ping >/dev/null 2>&1; do sleep 0.1; done
for i in 1 2 3; do redis-benchmark -s socket -c 5 -n 1000 -q incr counter >/dev/null; done
redis-cli -s socket get counter
redis-cli -s socket shutdown nosave
wait

# SPDX-License-Identifier: GPL-2.0-only
# A database server of many processes, which share memory all the time, and its clients.
# shellcheck shell=bash disable=SC2046

set -e
cd $(mktemp -d)
cp -r /var/lib/postgresql/*/main data
touch data/postgresql.conf
echo "local all all trust" >data/pg_hba.conf
chown -R postgres .
as="setpriv --reuid postgres --regid postgres --clear-groups env HOME=$PWD PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)"
$as postgres -D data -k "$PWD" -c listen_addresses= -c fsync=off >log 2>&1 &
until $as psql -h "$PWD" -c "" postgres >/dev/null 2>&1; do sleep 0.1; done
$as pgbench -h "$PWD" -i -q postgres >/dev/null 2>&1
# On a fast host the benchmark ends before the runner's first request.
until [ "$1" = 0 ] || [ "$(cat /proc/$!/where)" != 0 ]; do
	[ "$(cat /proc/$!/goto)" != 0 ] || echo 2 >/proc/$!/goto
	$as psql -h "$PWD" -c "" postgres
done
$as pgbench -h "$PWD" -n -c 3 -t 150 postgres | grep processed
$as psql -h "$PWD" -At -c "select count(*), count(distinct tid) > 1 from pgbench_history" -c 	"select sum(abalance) = (select sum(delta) from pgbench_history), sum(abalance) = (select sum(bbalance) from pgbench_branches) from pgbench_accounts" postgres
kill -INT $!
wait $!
echo "ended $?"

# SPDX-License-Identifier: GPL-2.0-only
# Commits $3 rows of node $1 to the database $2, after a line on the terminal.
# shellcheck shell=sh

node=$1 path=$2 rows=$3
{
    echo '.timeout 600000'
    echo "select 'ready' from total;"
    read -r _
    for row in $(seq "$rows"); do
        echo "begin immediate; insert into entry values ($node, $row, randomblob(700));"
        echo "update total set n = n + 1; commit; select 'confirmed $node $row';"
    done
} | sqlite3 -bail "$path"

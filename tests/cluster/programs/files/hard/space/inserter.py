# SPDX-License-Identifier: GPL-2.0-only
# Executes each line of input, of which "insert" adds a row, and prints the outcome.

import sqlite3
import sys

database = sqlite3.connect(sys.argv[1], isolation_level=None)
database.executescript("pragma journal_mode = wal; pragma synchronous = normal; create table t(x)")
print("=0", flush=True)
for line in sys.stdin:
    try:
        database.execute("insert into t values(randomblob(9000))" if line == "insert\n" else line)
        print("=0", flush=True)
    except sqlite3.Error as error:
        print("=" + error.sqlite_errorname, flush=True)

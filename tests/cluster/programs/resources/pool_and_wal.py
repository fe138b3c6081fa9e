# SPDX-License-Identifier: GPL-2.0-only
"""Fills MIB of memory on NODE, and then uses a pool of workers and a database in WAL mode there."""

import multiprocessing
import sqlite3
import subprocess
import sys
from contextlib import closing
from multiprocessing.shared_memory import SharedMemory
from pathlib import Path

DATA = bytes(range(256)) * (2 << 12)
READER = "import sqlite3; print(*sqlite3.connect('db').execute('select sum(n) from t').fetchone())"


def where():
    return Path("/proc/self/where").read_text().strip()


def task(number):
    with total.get_lock():
        total.value += number
    return where()


node, mib = sys.argv[1:]
Path("/proc/self/goto").write_text(node)
ballast = b"x" * (int(mib) << 20)

context = multiprocessing.get_context("fork")
total = context.Value("d", 0)
with context.Pool(2) as pool:
    print("workers on", *set(pool.map(task, range(10))), "sum", total.value)
    # The pool's threads are running, and no single message carries this much.
    block = SharedMemory(create=True, size=len(DATA))
    Path("data").write_bytes(DATA)
    with open("data", "rb", buffering=0) as file:
        file.readinto(block.buf)
    print("large buffers", Path("data").read_bytes() == DATA, block.buf[-256:] == DATA[-256:])
    block.close()
    block.unlink()

with closing(sqlite3.connect("db", isolation_level=None)) as database:
    database.execute("pragma journal_mode = wal")
    database.execute("create table t (n)")
    for number in range(5):
        database.execute("insert into t values (?)", [number])
    # The rows are still in the log, which the reader finds through the shared index.
    print("reader", subprocess.check_output([sys.executable, "-c", READER], text=True).strip())
    print(*database.execute("pragma integrity_check").fetchone())
print("parent on", where())

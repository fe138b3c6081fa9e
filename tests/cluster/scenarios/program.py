# SPDX-License-Identifier: GPL-2.0-only
"""Unchanged Debian programs: moved about while they work, their results compared with unmoved runs."""

import functools

from clustertest.kit import program_text
from clustertest.scenario import add
from fixtures.programs import HOPS, LONG, TEXT, family, single

PYTHON = {
    "hash": program_text("program/python_hash.py"),
    "json": program_text("program/python_json.py"),
    "sort": program_text("program/python_sort.py"),
    "sqlite": program_text("program/python_sqlite.py"),
}

PERL = program_text("program/perl.pl")
SQLITE = program_text("program/sqlite.sql")
MOVED = program_text("program/moved.sh")
BASH = program_text("program/bash.sh")
PROJECT = program_text("program/project.sh")
THREADS = program_text("program/threads.py")

# Name: command line. They have to work long enough to be moved about.
SINGLE = {
    "xz-threads": ["xz", "-T3", "-6", "--block-size=300KiB", "-c", TEXT],
    "zstd-threads": ["zstd", "-T3", "-12", "-c", *[LONG] * 3],
    "python-threads": ["python3", "-c", THREADS, TEXT],
    "xz": ["xz", "-T1", "-9", "-c", TEXT],
    "gzip": ["gzip", "-9", "-n", "-c", LONG],
    "sort": ["sort", "--parallel=1", "-S", "8M", "-k2,2", LONG],
    "openssl": ["openssl", "dgst", "-sha3-512", *[LONG] * 8],
    "perl": ["perl", "-e", PERL, LONG],
    "sqlite3": ["sqlite3", ":memory:", SQLITE],
}
SINGLE.update({"python-" + name: ["python3", "-c", text, TEXT] for name, text in PYTHON.items()})

POOL = program_text("program/pool.py")
WRITERS = program_text("program/writers.py")

# Their last argument: whether they are to wait for moves.
FAMILIES = {
    "bash": ["bash", "-c", MOVED + BASH, "bash", TEXT],
    "make": ["bash", "-c", MOVED + PROJECT, "bash"],
    "pool": ["python3", "-c", POOL],
    "writers": ["python3", "-c", WRITERS],
}
# The moves that there have to be at least.
MOVES = {"bash": 4, "make": 4, "pool": 2, "writers": 0}
# An order to any member of a family migrates all of them. On a slow host, orders without a limit
# keep the family frozen nearly all the time.
MOST_MOVES = {"pool": 6}

ABOUT = {"third": "goes to node 2 and on to node 3", "tour": "goes from node to node, thirty times at most"}

for name, argv in SINGLE.items():
    for route in HOPS:
        is_regular = route == "third" and name in ("xz-threads", "python-threads")
        add("program/%s/%s" % (name, route), "%s %s" % (name, ABOUT[route]),
            functools.partial(single, name, argv, route), nodes=3,
            cpus=2 if name.endswith("-threads") else 1, long=not is_regular,
            slow=True, debug=is_regular and name == "xz-threads")
for name, argv in FAMILIES.items():
    add("program/%s" % name, "%s and all its children go from node to node" % name,
        functools.partial(family, name, argv, MOVES[name], most=MOST_MOVES.get(name)), nodes=3, cpus=2,
        slow=True, long=name in ("make", "writers"))

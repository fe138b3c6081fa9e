# SPDX-License-Identifier: GPL-2.0-only
"""Unchanged Debian programs: moved about while they work, their results compared with unmoved runs."""

import functools

from clustertest.scenario import add
from fixtures.programs import HOPS, LONG, TEXT, family, single

PYTHON = {
    "hash": """
import hashlib, sys
data = open(sys.argv[1], "rb").read()
for name in ("md5", "sha1", "sha256", "sha512", "blake2b", "sha3_256"):
    value = b""
    for turn in range(30):
        value = hashlib.new(name, value + data).digest()
    print(name, value.hex())
""",
    "json": """
import json, sys
lines = open(sys.argv[1]).read().split("\\n")[:4000]
tree = {"lines": [{"number": i, "words": line.split(), "share": i / 7} for i, line in enumerate(lines)]}
for turn in range(15):
    tree = json.loads(json.dumps(tree, sort_keys=True, indent=turn % 5))
print(json.dumps(tree, sort_keys=True)[-2000:])
""",
    "sort": """
import collections, sys
words = open(sys.argv[1]).read().split()
for turn in range(4):
    words.sort(key=lambda word: word[::-1] + str(turn))
    print(turn, words[::len(words) // 20])
print(collections.Counter(words).most_common(20))
""",
    "sqlite": """
import os, sqlite3, sys, tempfile
with tempfile.TemporaryDirectory() as place:
    base = sqlite3.connect(os.path.join(place, "base"))
    base.execute("create table word (line integer, word text)")
    for number, line in enumerate(open(sys.argv[1]).readlines()[:8000]):
        base.executemany("insert into word values (?, ?)", [(number, word) for word in line.split()])
        if number % 1500 == 0:
            base.commit()
    base.execute("create index by_word on word (word)")
    base.commit()
    for row in base.execute("select word, count(*) as n, sum(line) from word group by word order by n desc, word limit 25"):
        print(row)
    print(base.execute("pragma integrity_check").fetchone())
""",
}

PERL = r"""
open my $file, "<", $ARGV[0] or die; my (%count, $sum);
while (<$file>) { $count{lc $_}++ for split; $sum += length }
for my $turn (1 .. 4) { my %turned = map { scalar reverse($_) => $count{$_} } keys %count; %count = %turned }
printf "%s %d\n", $_, $count{$_} for (sort { $count{$b} <=> $count{$a} || $a cmp $b } keys %count)[0 .. 30];
print "$sum\n";
"""

SQLITE = """
create table number (n integer primary key, square integer, text text);
with recursive count(n) as (select 1 union all select n + 1 from count where n < 150000)
insert into number select n, n * n, printf('%08d', n * 7919 % 150000) from count;
create index by_text on number (text);
select sum(square), max(text) from number where text like '%7';
select a.n, b.square from number a join number b on a.text = b.text order by a.text desc limit 10;
"""

# A shell waits here until it has made so many moves. It begins no process meanwhile, for which it would have to be at home.
MOVED = r"""
set -eu
place=$(mktemp -d); trap 'rm -rf "$place"' EXIT; cd "$place"
mkfifo never; exec 3<>never
moved() { local moves; until read -r moves </proc/$$/nmigs && [ "$moves" -ge "$1" ]; do read -r -t 0.05 -u 3 || :; done; }
"""

BASH = MOVED + r"""
for i in 1 2 3 4 5; do
	head -n $((i * 300)) "$1" | tr a-z A-Z | sort | uniq -c | sort -rn | head -n 5
	(cd / && ls -d /usr/*/ | wc -l) >count; cat count
	printf '%s\n' "$(wc -w <"$1")" "$((i ** 7 % 1001))"
	sleep 0.1 & wait $!
	moved $((i * $2))
done
f() { [ "$1" -le 1 ] && echo 1 || echo $(( $1 * $(f $(( $1 - 1 ))) )); }
f 12
"""

PROJECT = MOVED + r"""
for i in 1 2 3 4; do
	printf 'int part%s(int x)\n{\n\tint s = 0;\n\tfor (int i = 0; i < x; i++)\n\t\ts += i * %s;\n\treturn s;\n}\n' $i $i >part$i.c
done
printf '#include <stdio.h>\nint part1(int), part2(int), part3(int), part4(int);\n' >main.c
printf 'int main(void)\n{\n\tprintf("%%d\\n", part1(9) + part2(8) + part3(7) + part4(6));\n\treturn 0;\n}\n' >>main.c
printf 'CFLAGS = -O2 -Wall\nprogram: main.o part1.o part2.o part3.o part4.o\n\t$(CC) -o $@ $^\n' >Makefile
moved $1
make CC=gcc
moved $((4 * $1))
./program
"""

THREADS = """
import hashlib, queue, sys, threading
lines, found, lock = queue.Queue(20), {}, threading.Lock()
def work():
    while (line := lines.get()) is not None:
        value = line.encode()
        for _ in range(20):
            value = hashlib.sha256(value).digest()
        with lock:
            found[line] = value.hex()
threads = [threading.Thread(target=work) for _ in range(4)]
for thread in threads:
    thread.start()
for line in open(sys.argv[1]).readlines()[:12000]:
    lines.put(line)
for thread in threads:
    lines.put(None)
for thread in threads:
    thread.join()
print(len(found), hashlib.sha256(repr(sorted(found.items())).encode()).hexdigest())
"""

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

# Workers that share pages, for semaphores or an index, and are at home for these.
POOL = """
import concurrent.futures, hashlib, multiprocessing
def work(seed):
    value = b"%d" % seed
    for _ in range(4000):
        value = hashlib.sha256(value).digest()
    return value.hex()
if __name__ == "__main__":
    with multiprocessing.Pool(3) as pool:
        print(*pool.map(work, range(40)))
    with concurrent.futures.ProcessPoolExecutor(3) as executor:
        print(*executor.map(work, range(40)))
"""
WRITERS = """
import multiprocessing, os, sqlite3, tempfile
def count(path):
    base = sqlite3.connect(path, timeout=300, isolation_level=None)
    for _ in range(40):
        base.execute("begin immediate")
        base.execute("update counter set value = value + 1")
        base.execute("commit")
if __name__ == "__main__":
    for mode in ("delete", "wal"):
        with tempfile.TemporaryDirectory() as place:
            path = os.path.join(place, "base")
            base = sqlite3.connect(path, isolation_level=None)
            base.execute("pragma journal_mode = " + mode)
            base.execute("create table counter (value integer)")
            base.execute("insert into counter values (0)")
            writers = [multiprocessing.Process(target=count, args=(path,)) for _ in range(3)]
            for writer in writers:
                writer.start()
            for writer in writers:
                writer.join()
            print(mode, *base.execute("select value from counter").fetchone(), *base.execute("pragma integrity_check").fetchone())
"""

# Their last argument: whether they are to wait for moves.
FAMILIES = {
    "bash": ["bash", "-c", BASH, "bash", TEXT],
    "make": ["bash", "-c", PROJECT, "bash"],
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
        quick = route == "third" and name in ("xz-threads", "python-threads")
        add("program/%s/%s" % (name, route), "%s %s" % (name, ABOUT[route]),
            functools.partial(single, name, argv, route), nodes=3,
            cpus=2 if name.endswith("-threads") else 1, long=not quick,
            slow=name != "xz-threads", debug=quick and name == "xz-threads")
for name, argv in FAMILIES.items():
    add("program/%s" % name, "%s and all its children go from node to node" % name,
        functools.partial(family, name, argv, MOVES[name], most=MOST_MOVES.get(name)), nodes=3, cpus=2,
        slow=True, long=name in ("make", "writers"))

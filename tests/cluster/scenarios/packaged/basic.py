# SPDX-License-Identifier: GPL-2.0-only
"""Programs of Debian that are not on the usual disk, for `make test-programs`: they have threads of many kinds."""

import functools

from clustertest.scenario import add
from fixtures.programs import LONG, family, packaged, single

RUBY = """
require "digest"
threads = 4.times.map { |seed| Thread.new {
  value = seed.to_s
  40000.times { value = Digest::SHA256.digest(value) }
  value.unpack1("H*")
} }
puts threads.map(&:value)
"""

NODE = """
const { Worker, isMainThread, parentPort, workerData } = require("worker_threads");
const { createHash } = require("crypto");
if (isMainThread) {
  const found = [];
  for (let seed = 0; seed < 3; seed++)
    new Worker(__filename, { workerData: seed }).on("message", (value) => {
      found.push(value);
      if (found.length == 3) console.log(found.sort().join("\\n"));
    });
} else {
  let value = String(workerData);
  for (let i = 0; i < 60000; i++) value = createHash("sha256").update(value).digest("hex");
  parentPort.postMessage(value);
}
"""

JAVA = """
import java.util.*;
import java.util.stream.*;
public class Work {
  public static void main(String[] args) {
    long sum = IntStream.range(0, 400).parallel().mapToLong(seed -> {
      Map<Integer, List<Integer>> lists = new HashMap<>();
      for (int i = 0; i < 4000; i++) lists.computeIfAbsent((i * 31 + seed) % 97, key -> new ArrayList<>()).add(i);
      return lists.entrySet().stream().mapToLong(entry -> (long) entry.getKey() * entry.getValue().size()).sum();
    }).sum();
    System.out.println(sum);
  }
}
"""

NUMPY = """
import numpy
matrix = numpy.arange(250000, dtype=float).reshape(500, 500) % 17
for _ in range(60):
    matrix = matrix @ matrix.T % 101
print(int(matrix.sum()))
"""

SCENE = """
camera { location <0, 2, -6> look_at 0 } light_source { <4, 6, -6> color rgb 1 }
plane { y, -1 pigment { checker color rgb 1 color rgb 0.2 } finish { reflection 0.3 } }
#for (I, 0, 20) sphere { <I - 10, sin(I), I / 2>, 0.6 pigment { color rgb <I / 20, 0.5, 1> } finish { reflection 0.4 } } #end
"""

# A server, its clients, and what they have counted in the end.
REDIS = """
cd $(mktemp -d)
redis-server --port 0 --unixsocket socket --save "" >/dev/null &
until redis-cli -s socket ping >/dev/null 2>&1; do sleep 0.1; done
for i in 1 2 3; do redis-benchmark -s socket -c 5 -n 1000 -q incr counter >/dev/null; done
redis-cli -s socket get counter
redis-cli -s socket shutdown nosave
wait
"""

# A database server of many processes, which share memory all the time, and its clients.
POSTGRES = """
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
$as psql -h "$PWD" -At -c "select count(*), count(distinct tid) > 1 from pgbench_history" -c \
	"select sum(abalance) = (select sum(delta) from pgbench_history), sum(abalance) = (select sum(bbalance) from pgbench_branches) from pgbench_accounts" postgres
kill -INT $!
wait $!
echo "ended $?"
"""

RANK = """
from mpi4py import MPI
world, value = MPI.COMM_WORLD, 1
for turn in range(12):
    for _ in range(60000):
        value = (value * 48271 + world.rank) % 2147483647
    value = world.allreduce(value) % 2147483647
if not world.rank:
    print(value)
"""

GIT = """
cd $(mktemp -d)
git init -q .
python3 - <<'END'
import random
chance = random.Random(1)
for number in range(400):
    with open("file%d" % number, "w") as file:
        file.write("\\n".join("%x" % chance.getrandbits(200 + number % 7) for _ in range(150)))
END
export GIT_AUTHOR_DATE=2000-01-01T00:00:00Z GIT_COMMITTER_DATE=2000-01-01T00:00:00Z
git add .
git -c user.name=user -c user.email=user commit -qm all
git -c pack.threads=3 gc -q --aggressive
git fsck --full --strict && git count-objects -v | grep -v size && git rev-parse HEAD
"""

# Programs that are several processes, how many moves there have to be at least, and seconds between orders: a move stops
# all who share memory.
GROUPS = {
    "redis": (["sh", "-c", REDIS, "sh"], 2, 0.4),
    "postgres": (["bash", "-c", POSTGRES, "bash"], 2, 20),
    "mpi-memory": (["mpirun", "--allow-run-as-root", "--oversubscribe", "-np", "2", "python3", "-c", RANK], 2, 5),
    "mpi": (["mpirun", "--allow-run-as-root", "--oversubscribe", "-np", "2", "--mca", "btl", "tcp,self", "python3", "-c", RANK], 2, 0.4),
    "git": (["bash", "-c", GIT, "bash"], 2, 0.4),
}

for name, (argv, moves, pause) in GROUPS.items():
    add("packaged/" + name, "%s, of several processes, goes from node to node" % name,
        functools.partial(packaged, functools.partial(family, name, argv, moves, pause=pause)), nodes=3,
        cpus=2, long=True)


def script(text, command):
    """A command line that runs a file of that content, $0."""
    return ["sh", "-c", 'f=$(mktemp -d)/%s; printf %%s "$1" >"$f"; exec %s' % (command[0], command[1]), "sh", text]


PROGRAMS = {
    "ruby": ["ruby", "-e", RUBY],
    "node": script(NODE, ("work.js", 'mosrun --no-io-uring node "$f"')),
    "java": script(JAVA, ("Work.java", 'java -Xmx192m "$f"')),
    "numpy": ["env", "OPENBLAS_NUM_THREADS=3", "python3", "-c", NUMPY],
    "octave": ["env", "OPENBLAS_NUM_THREADS=3", "octave-cli", "--no-init-file", "--eval",
               "a = mod(reshape(0:159999, 400, 400), 17); for i = 1:60, a = mod(a * a', 101); end; disp(sum(a(:)))"],
    "ffmpeg": ["ffmpeg", "-v", "error", "-f", "lavfi", "-i", "testsrc=size=320x240:rate=25:duration=3", "-c:v", "libx264", "-threads", "3",
               "-flags", "+bitexact", "-f", "md5", "-"],
    "povray": script(SCENE, ("scene.pov", 'povray -D +WT3 +W200 +H150 +FB "+I$f" +O- 2>/dev/null')),
    "pigz": ["pigz", "-p3", "-9", "-n", "-c", LONG],
    # Few lines match, because fzf writes each with a system call.
    "fzf": ["sh", "-c", 'exec fzf --filter "$2" <"$1"', "sh", LONG, "a b 'directories"],
    "sort": ["sort", "--parallel=4", "-S", "64M", "-k2,2", LONG],
}

for name, argv in PROGRAMS.items():
    add("packaged/" + name, "%s, of several threads, goes to node 2 and on to node 3" % name,
        functools.partial(packaged, functools.partial(single, name, argv, "third")), nodes=3,
        cpus=2, long=True)

# SPDX-License-Identifier: GPL-2.0-only
"""Programs of Debian that are not on the usual disk, for `make test-programs`: they have threads of many kinds."""

import functools

from clustertest.kit import program_text
from clustertest.scenario import add
from fixtures.programs import LONG, family, packaged, single

RUBY = program_text("packaged/ruby.rb")
NODE = program_text("packaged/node.cjs")
JAVA = program_text("packaged/java.java")
NUMPY = program_text("packaged/numpy.py")
SCENE = program_text("packaged/scene.pov")
REDIS = program_text("packaged/redis.sh")
POSTGRES = program_text("packaged/postgres.sh")
RANK = program_text("packaged/rank.py")
GIT = program_text("packaged/git.sh")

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

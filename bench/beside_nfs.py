# SPDX-License-Identifier: GPL-2.0-only
"""Files of another node by /mfs, beside NFS between the same nodes, the plain connection, and the disk itself."""

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from clustertest.failed import Failed
from fixtures.nfs import ASYNC, SYNC, mounted
from policy import set_plain
from streams import FIGURES as STREAMS
from streams import Streams

if TYPE_CHECKING:
    from clustertest.cluster import Cluster
    from clustertest.node import Node

MEASURE = "/tmp/measure"
DATA = "/var/tmp/bench"
EXPORTED = "/var/tmp/exported"  # beside DATA, so that NFS recalls no lease of oMFS
NFS = "/tmp/nfs"
TIMES = 3
FILES = 100                 # of a postmark sample
BLOCKS = (64, 1024, 16384)
SOURCE = ("bench", "fs", "openmosix", "tests", "tools")  # a source tree: a part of this one
TOP = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

# Workloads that also run on NFS, with the block size of those that have one.
COMPARED = {**{"files_postmark_%d" % block: block for block in BLOCKS}, "files_tree": 0}

# Suffix of a figure: whether oMFS is plain, its mount option, the flags of the NFS export, and the samples
# of each side. NFS is never encrypted.
PAIRS = {"": (True, "soft", ASYNC, 4), "_hard": (True, "hard", ASYNC, 4), "_encrypted": (False, "soft", ASYNC, 2),
         "_sync": (True, "soft", SYNC, 1)}
FIGURES = (*(name + suffix for name in COMPARED for suffix in PAIRS), *STREAMS, "files_own")

# Make the source tree one with a history, as its authors have it.
PACK = """
mkdir /tmp/source; cd /tmp/source; tar -xf /tmp/source.tar
git init -q -b main; git add -A; git -c user.name=bench -c user.email=bench@localhost commit -qm tree
tar -cf /tmp/tree.tar .
"""

# Unpack it, look twice for changes, compile a little, and remove it; nanoseconds.
WORK = """
cd {place}; sync; start=$(date +%s%N)
mkdir tree; tar -C tree -xf /tmp/tree.tar
[ -z "$(git -C tree status --short)" ]
[ -z "$(git -C tree status --short)" ]
make -s -C tree tests/probes/end.o tests/probes/heap.o
rm -r tree
echo $(($(date +%s%N) - start))
"""


class Files:
    """Measures on a cluster of two: node 2 has the files, and node 1 uses them."""

    def __init__(self, bench: Any) -> None:
        self.bench = bench
        self.cluster: Cluster = bench.cluster
        self.user: Node = self.cluster[1]
        self.owner: Node = self.cluster[2]

    @contextlib.contextmanager
    def nfs(self, flags: int) -> Iterator[str]:
        """The files by NFS 4.2."""
        with mounted(self.owner, EXPORTED, self.user, NFS, flags):
            yield NFS

    @contextlib.contextmanager
    def mfs(self, plain: bool, options: str = "soft") -> Iterator[str]:
        """The files by oMFS."""
        set_plain(self.bench.cluster, plain)
        for node in (self.user, self.owner):
            node.shell(f"mkdir -p /mfs; mount -t mfs -o {options} mfs /mfs; echo no_root_squash > /proc/hpc/admin/export")
        try:
            yield "/mfs/2" + DATA
        finally:
            for node in (self.user, self.owner):
                node.shell("umount -R /mfs; echo root_squash > /proc/hpc/admin/export")

    def small(self, node: "Node", place: str, block: int, files: int, times: int) -> float:
        """Seconds of a program that makes, reads, extends and removes small files."""
        argv = [MEASURE, "small", place, str(block), str(files)]
        return self.least(times, lambda: float(node.must(argv, 900)) / 1e9)

    def least(self, times: int, seconds: Callable[[], float]) -> float:
        """The best of some figures. Before each the disk forgets what was removed: ext4 passes over all inodes just freed."""
        found = []
        for _ in range(times):
            self.owner.shell("sync; echo 3 > /proc/sys/vm/drop_caches", 300)
            found.append(seconds())
        return min(found)

    def pack(self) -> None:
        """Puts a source tree on the node that uses files."""
        with tempfile.NamedTemporaryFile() as archive:
            subprocess.run(["tar", "-cf", archive.name, "--exclude=__pycache__", "-C", TOP, *SOURCE], check=True)
            self.cluster.omlab("push", 1, archive.name, "/tmp/source.tar")
        self.user.shell(PACK)

    def tree(self, place: str) -> float:
        """Seconds for a source tree."""
        work = WORK.format(place=place)
        return self.least(1, lambda: float(self.user.shell(work, 900).splitlines()[-1]) / 1e9)

    def sample(self, name: str, place: str) -> float:
        """Run one workload of COMPARED once, and return its seconds."""
        if name == "files_tree":
            return self.tree(place)
        return self.small(self.user, place, COMPARED[name], FILES, 1)

    def compare(self, suffix: str) -> None:
        """Measure oMFS and NFS in alternation, and report the mean time of each.

        The host's speed changes within seconds, so the best samples of the two sides are not comparable.
        """
        names = [name for name in COMPARED if self.bench.wants(name + suffix)]
        if not names:
            return
        plain, options, flags, turns = PAIRS[suffix]
        turns = max(turns // self.bench.scale, 1)
        with self.mfs(plain, options) as ours, self.nfs(flags) as theirs:
            for name in names:
                seconds = {ours: 0.0, theirs: 0.0}
                for turn in range(turns):
                    for place in (theirs, ours) if turn % 2 else (ours, theirs):
                        seconds[place] += self.sample(name, place) / turns
                self.bench.result(name + suffix, seconds[ours], seconds[theirs], "s")

    def streams(self) -> None:
        """The figures about one large file."""
        if not any(self.bench.wants(name) for name in STREAMS):
            return
        streams = Streams(self.cluster, self.bench.wants, self.bench.result)
        with self.mfs(plain=False) as place:
            streams.encrypted(place)
        # An async export would ignore fsync().
        with self.nfs(SYNC) as nfs:
            with self.mfs(plain=True) as place:
                streams.plain(place, nfs, DATA)
            with self.mfs(plain=True, options="hard") as place:
                streams.hard(place, nfs)

    def own(self) -> None:
        """Files of the node itself, with /mfs in their name and without."""
        if self.bench.wants("files_own"):
            value, reference = (self.small(self.owner, place, 1024, 600 // self.bench.scale, TIMES)
                                for place in ("/mfs/2" + DATA, DATA))
            self.bench.result("files_own", value, reference, "s")

    def all(self) -> None:
        """All figures about files."""
        self.owner.shell(f"mkdir -p {DATA} {EXPORTED}")
        self.streams()
        with self.mfs(plain=True):
            self.own()
        self.pack()
        for suffix in PAIRS:
            self.compare(suffix)
        if not self.owner.list(DATA) == []:
            raise Failed("files are left", 2, "ls " + DATA)

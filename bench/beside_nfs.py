# SPDX-License-Identifier: GPL-2.0-only
"""Files of another node by /mfs, beside NFS between the same nodes, the plain connection, and the disk itself."""

import contextlib
import os
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from clustertest.failed import Failed
from fixtures.nfs import ASYNC, SYNC, mounted
from policy import set_plain
from streams import FIGURES as STREAMS
from streams import Streams
from testbed import MEASURE, Testbed, unpack

if TYPE_CHECKING:
    from clustertest.cluster import Cluster
    from clustertest.node import Node

DATA = "/var/tmp/bench"
EXPORTED = "/var/tmp/exported"  # beside DATA, so that NFS recalls no lease of oMFS
NFS = "/tmp/nfs"
FILES = 100                 # of a postmark sample
BLOCKS = (64, 1024, 16384)
SOURCE = ("bench", "fs", "openmosix", "tests", "tools")  # a source tree: a part of this one
TOP = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

# Workloads that also run on NFS, with the block size of those that have one.
COMPARED = {**{"files_postmark_%d" % block: block for block in BLOCKS}, "files_tree": 0}

# Suffix of a figure: whether oMFS is plain, its mount option, and the flags of the NFS export.
# NFS is never encrypted.
PAIRS = {"": (True, "soft", ASYNC), "_hard": (True, "hard", ASYNC), "_encrypted": (False, "soft", ASYNC),
         "_sync": (True, "soft", SYNC)}
FIGURES = (*(name + suffix for name in COMPARED for suffix in PAIRS), *STREAMS, "files_own")

# Make the source tree one with a history, as its authors have it.
PACK = """
cd /tmp/source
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

    def small(self, node: "Node", place: str, block: int, files: int) -> float:
        """Seconds of a program that makes, reads, extends and removes small files."""
        self.forget()
        return float(node.must([MEASURE, "small", place, str(block), str(files)], 900)) / 1e9

    def forget(self) -> None:
        """Makes the disk forget what was removed: ext4 skips over all inodes that were just freed."""
        self.owner.shell("sync; echo 3 > /proc/sys/vm/drop_caches", 300)

    def pack(self) -> None:
        """Puts a source tree on the node that uses files."""
        unpack(self.cluster, "/tmp/source", "--exclude=__pycache__", "-C", TOP, *SOURCE)
        self.user.shell(PACK)

    def tree(self, place: str) -> float:
        """Seconds for a source tree."""
        self.forget()
        return float(self.user.shell(WORK.format(place=place), 900).splitlines()[-1]) / 1e9

    def sample(self, name: str, place: str) -> float:
        """Run one workload of COMPARED once, and return its seconds."""
        if name == "files_tree":
            return self.tree(place)
        return self.small(self.user, place, COMPARED[name], FILES)

    def compare(self, suffix: str) -> None:
        """Measure oMFS and NFS in alternation."""
        names = [name for name in COMPARED if self.bench.wants(name + suffix)]
        if not names:
            return
        plain, options, flags = PAIRS[suffix]
        with self.mfs(plain, options) as ours, self.nfs(flags) as theirs:
            for name in names:
                self.bench.compare(name + suffix, partial(self.sample, name, ours), partial(self.sample, name, theirs), "s")

    def streams(self) -> None:
        """The figures about one large file."""
        if not self.bench.wants(*STREAMS):
            return
        streams = Streams(self.bench)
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
        sides = (partial(self.small, self.owner, place, 1024, 600 // self.bench.scale) for place in ("/mfs/2" + DATA, DATA))
        self.bench.compare("files_own", *sides, "s")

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


def files(bench: Any) -> None:
    """Measures on a cluster of its own, whose kernel has NFS."""
    with Testbed(bench, "bench-files", mem=1536, OMLAB_KERNEL=bench.kernel("bench")) as bed, bench.using(bed.cluster):
        Files(bench).all()

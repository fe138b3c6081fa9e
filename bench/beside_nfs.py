# SPDX-License-Identifier: GPL-2.0-only
"""Files of another node by /mfs, beside NFS between the same nodes, the plain connection, and the disk itself."""

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from clustertest.failed import Failed
from clustertest.nfs import ASYNC, SYNC, mounted
from policy import set_plain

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
STREAM = 256                # MiB of the large file
WRITE = "dd if=/dev/zero of={0}/large bs=1M count={1} conv=fsync"
READ = "dd if={0}/large of=/dev/null bs=1M"
SOURCE = ("bench", "fs", "openmosix", "tests", "tools")  # a source tree: a part of this one
TOP = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

# Workloads that also run on NFS, with the block size of those that have one.
COMPARED = {**{"files_postmark_%d" % block: block for block in BLOCKS}, "files_tree": 0}

# Suffix of a figure: whether oMFS is plain, the flags of the NFS export, and the samples of each side.
# NFS is never encrypted.
PAIRS = {"": (True, ASYNC, 4), "_encrypted": (False, ASYNC, 2), "_sync": (True, SYNC, 1)}
FIGURES = (*(name + suffix for name in COMPARED for suffix in PAIRS), "files_stream", "files_own")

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
    def mfs(self, plain: bool) -> Iterator[str]:
        """The files by oMFS."""
        set_plain(self.bench.cluster, plain)
        for node in (self.user, self.owner):
            node.shell("mkdir -p /mfs; mount -t mfs mfs /mfs; echo no_root_squash > /proc/hpc/admin/export")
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
        plain, flags, turns = PAIRS[suffix]
        turns = max(turns // self.bench.scale, 1)
        with self.mfs(plain) as ours, self.nfs(flags) as theirs:
            for name in names:
                seconds = {ours: 0.0, theirs: 0.0}
                for turn in range(turns):
                    for place in (theirs, ours) if turn % 2 else (ours, theirs):
                        seconds[place] += self.sample(name, place) / turns
                self.bench.result(name + suffix, seconds[ours], seconds[theirs], "s")

    def rate(self, node: "Node", copy: str, place: str) -> float:
        """Megabytes a second at which a node copies a large file."""
        times = []
        for _ in range(TIMES):
            node.shell("echo 3 > /proc/sys/vm/drop_caches")
            script = "start=$(date +%s%N); " + copy.format(place, STREAM) + "; echo $(($(date +%s%N) - start))"
            times.append(float(node.shell(script, 900)) / 1e9)
        return STREAM * 2**20 / 1e6 / min(times)

    def stream(self, place: str, suffix: str) -> None:
        """One large file, written and read, beside as many bytes by the plain connection, and written to the disk there."""
        if not self.bench.wants("files_stream"):
            return
        written, read = self.rate(self.user, WRITE, place), self.rate(self.user, READ, place)
        disk = self.rate(self.owner, WRITE, DATA)
        self.user.shell("rm %s/large" % place)
        plain = STREAM * 2**20 / 1e6 / self.bench.stream(STREAM)
        self.bench.result("files_stream_write" + suffix, written, plain, "MB/s")
        self.bench.result("files_stream_disk" + suffix, written, disk, "MB/s")
        self.bench.result("files_stream_read" + suffix, read, plain, "MB/s")

    def own(self) -> None:
        """Files of the node itself, with /mfs in their name and without."""
        if self.bench.wants("files_own"):
            value, reference = (self.small(self.owner, place, 1024, 600 // self.bench.scale, TIMES)
                                for place in ("/mfs/2" + DATA, DATA))
            self.bench.result("files_own", value, reference, "s")

    def all(self) -> None:
        """All figures about files."""
        self.owner.shell(f"mkdir -p {DATA} {EXPORTED}")
        with self.mfs(plain=False) as place:
            self.stream(place, "_encrypted")
        with self.mfs(plain=True) as place:
            self.stream(place, "")
            self.own()
        self.pack()
        for suffix in PAIRS:
            self.compare(suffix)
        if not self.owner.list(DATA) == []:
            raise Failed("files are left", 2, "ls " + DATA)

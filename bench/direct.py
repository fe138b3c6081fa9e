# SPDX-License-Identifier: GPL-2.0-only
"""Direct file access: a migrated process reads a large file on the node that stores it."""

from typing import Any

from alternate import alternate
from clustertest.cluster import Cluster

FIGURES = ("direct_read", "direct_read_4k")
FILE = "/tmp/direct"
MIB = 256
# Prints the seconds that the reads take, which leaves out the start and the migration.
READER = """
import os, sys, time
fd, buffer = os.open(sys.argv[1], os.O_RDONLY), bytearray(int(sys.argv[2]))
begin = time.monotonic()
for _ in range(int(sys.argv[3])):
    os.lseek(fd, 0, os.SEEK_SET)
    while os.readv(fd, [buffer]):
        pass
print(time.monotonic() - begin)
"""


def direct(bench: Any, cluster: Cluster) -> None:
    """Measures a process of node 1 on node 2. The reference is a process of node 2."""
    if not bench.wants(*FIGURES):
        return
    home, server = cluster[1], cluster[2]
    server.shell("head -c %dM /dev/zero > %s" % (MIB, FILE))
    home.shell("mkdir -p /mfs; mount -t mfs mfs /mfs")
    for name, size, passes in zip(FIGURES, (128 << 10, 4 << 10), (8, 2), strict=True):
        def reader(path: str, size: int = size, passes: int = passes) -> list[str]:
            return ["python3", "-Sc", READER, path, str(size), str(passes)]

        if bench.wants(name):
            migrated, local = alternate([
                lambda: float(home.must(["mosrun", "-l", "-2", *reader("/mfs/2" + FILE)], 900)),
                lambda: float(server.must(reader(FILE), 900)),
            ], bench.samples(5))
            bench.result(name, migrated, local, "s")
    home.shell("umount -R /mfs")
    server.must(["rm", FILE])

# SPDX-License-Identifier: GPL-2.0-only
"""One large file on another node, beside the link, the disk, NFS and kernel TLS."""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from alternate import alternate
from testbed import MEASURE, PORT

if TYPE_CHECKING:
    from clustertest.cluster import Cluster
    from clustertest.node import Node

SIZE = 256  # MiB
SAMPLES = 5
LIMITED_RATE = "400mbit"

FIGURES = ("files_stream_disk", "files_stream_write_hard", "files_stream_write_limited",
           *(f"files_stream_{way}{suffix}" for way in ("write", "read") for suffix in ("", "_nfs", "_encrypted")))

# Runs once, and returns the seconds.
Side = Callable[[], float]


def timed(node: "Node", command: str) -> float:
    """Returns the seconds of a shell command."""
    return float(node.shell(f"start=$(date +%s%N); {command}; echo $(($(date +%s%N) - start))", 900)) / 1e9


class Streams:
    """Node 1 writes and reads a file of node 2."""

    def __init__(self, bench: Any) -> None:
        self.bench = bench
        self.cluster: Cluster = bench.cluster

    def write(self, place: str, number: int = 1) -> float:
        """Writes a new file and syncs it."""
        seconds = timed(self.cluster[number], f"dd if=/dev/zero of={place}/large bs=1M count={SIZE} conv=fsync")
        self.cluster[number].shell(f"rm {place}/large")
        self.cluster[2].shell("sync", 300)
        return seconds

    def read(self, place: str) -> float:
        """Reads a file that only the server has in its cache."""
        self.cluster[1].shell("echo 3 >/proc/sys/vm/drop_caches")
        return timed(self.cluster[1], f"dd if={place}/source of=/dev/null bs=1M")

    def send(self, cipher: str) -> float:
        """Sends as many bytes over TCP or kernel TLS."""
        peer = self.cluster[1].read("/proc/hpc/nodes/2/address").strip()
        return float(self.cluster[1].must([MEASURE, "stream", peer, PORT, str(SIZE), cipher], 900)) / 1e9

    @contextlib.contextmanager
    def sources(self, *places: str) -> Iterator[None]:
        """Provides the files that read() needs."""
        for place in places:
            self.cluster[1].shell(f"dd if=/dev/zero of={place}/source bs=1M count={SIZE} conv=fsync", 900)
        try:
            yield
        finally:
            for place in places:
                self.cluster[1].shell(f"rm {place}/source")

    def compare(self, ours: Side, **references: Side) -> None:
        """Reports the rate of one side beside that of each reference, under the reference's name."""
        wanted = {name: side for name, side in references.items() if self.bench.wants(name)}
        if wanted:
            value, *others = ([SIZE * 2**20 / 1e6 / seconds for seconds in side]
                              for side in alternate([ours, *wanted.values()], self.bench.samples(SAMPLES)))
            for name, reference in zip(wanted, others, strict=True):
                self.bench.result(name, value, reference, "MB/s")

    def plain(self, soft: str, nfs: str, local: str) -> None:
        """Measures an unencrypted soft mount."""
        write, tcp = partial(self.write, soft), partial(self.send, "plain")
        self.compare(write, files_stream_write=tcp, files_stream_disk=partial(self.write, local, 2),
                     files_stream_write_nfs=partial(self.write, nfs))
        with self.sources(soft, nfs):
            self.compare(partial(self.read, soft), files_stream_read=tcp, files_stream_read_nfs=partial(self.read, nfs))

    def hard(self, hard: str, nfs: str) -> None:
        """Measures an unencrypted hard mount."""
        write = partial(self.write, hard)
        self.compare(write, files_stream_write_hard=partial(self.write, nfs))
        if not self.bench.wants("files_stream_write_limited"):
            return
        self.cluster.omlab("limit", 2, "--rate", LIMITED_RATE)
        try:
            self.compare(write, files_stream_write_limited=partial(self.send, "plain"))
        finally:
            self.cluster.omlab("limit", 2)

    def encrypted(self, place: str) -> None:
        """Measures an encrypted mount."""
        tls = partial(self.send, "aes")
        self.compare(partial(self.write, place), files_stream_write_encrypted=tls)
        with self.sources(place):
            self.compare(partial(self.read, place), files_stream_read_encrypted=tls)

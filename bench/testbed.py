# SPDX-License-Identifier: GPL-2.0-only
"""A cluster for one group of figures, which can return to its state after boot."""

import os
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from typing import Any, Self, TypeVar
from unittest import mock

from clustertest.cluster import Cluster
from clustertest.failed import Failed
from policy import policy

MEASURE = "/tmp/measure"
PORT = "9999"
# "on NODE COMMAND" starts the command on that node, and keeps its children there. It does less work
# at home than the lab's unoptimized mosrun.
ON = "/tmp/on"
ON_SCRIPT = '#!/bin/sh -e\necho 1 >/proc/self/lock; echo "exec $1" >/proc/self/goto; shift; exec "$@"\n'
SPEED = "/proc/hpc/admin/speed"

T = TypeVar("T")


class NoCluster(Exception):
    """A cluster did not boot."""


class Testbed:
    """Runs a cluster during a with statement, and passes its crash reports to `bench`.

    `prepare` installs the workload after each boot. `environment` has variables for `omlab up`.
    """

    def __init__(self, bench: Any, name: str, *, nodes: int = 2, mem: int = 1024, options: Sequence[str] = (),
                 prepare: Callable[[Cluster], object] | None = None, **environment: str) -> None:
        self.bench, self.prepare, self.environment = bench, prepare, environment
        self.cluster = Cluster(name, nodes, mem=mem, options=[*bench.options, *options])
        self.has_run = False

    def __enter__(self) -> Self:
        try:
            self.boot(talk=True)
        except BaseException:
            self.cluster.down()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            if kind is None:
                self.bench.reports += self.cluster.reports()
        finally:
            self.cluster.down()

    def boot(self, talk: bool) -> None:
        """Boots equal nodes that have the measuring program and the workload."""
        cluster = self.cluster
        try:
            with mock.patch.dict(os.environ, self.environment):
                cluster.up(talk)
        except Failed as error:
            raise NoCluster("\n".join(error.lines())) from None
        self.bench.state = cluster.status()
        cluster.each(lambda node: cluster.omlab("push", node.number, self.bench.program, MEASURE))
        # The speed that a node measures while others boot is noise.
        cluster.each(lambda node: node.shell(f"[ ! -e {SPEED} ] || echo 10000 >{SPEED}"))
        cluster[1].must(["install", "/dev/stdin", ON], stdin=ON_SCRIPT)
        if self.prepare:
            self.prepare(cluster)
        self.has_run = False

    def reboot(self) -> None:
        """Makes the nodes forget all programs and files, unless nothing has run since they booted."""
        if self.has_run:
            self.bench.reports += self.cluster.reports()
            self.cluster.down()
            self.boot(talk=False)
        self.has_run = True

    def first_and_repeated(self, choice: str, run: Callable[[], T], repeat: bool = True) -> list[T]:
        """Returns the results of a workload's first run under a policy, and with `repeat` of its second."""
        # Without the balancer, only the page cache carries over from one run to the next.
        if choice != "off":
            self.reboot()
        self.has_run = True
        self.cluster.each(lambda node: node.shell("sync; echo 3 >/proc/sys/vm/drop_caches", 300))
        with policy(self.cluster, choice):
            return [run() for _ in range(1 + repeat)]


def unpack(cluster: Cluster, directory: str, *members: str) -> None:
    """Copies files of the host to a new directory of node 1. `members` are arguments for tar."""
    with tempfile.NamedTemporaryFile() as archive:
        subprocess.run(["tar", "-cf", archive.name, *members], check=True)
        cluster.omlab("push", 1, archive.name, "/tmp/unpack.tar")
    cluster[1].shell(f"mkdir {directory}; tar -xf /tmp/unpack.tar -C {directory}; rm /tmp/unpack.tar")

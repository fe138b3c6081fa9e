# SPDX-License-Identifier: GPL-2.0-only
"""Whether the nodes of a cluster balance, gossip and encrypt."""

import contextlib
from typing import Any

from fixtures.strangers import anew

POLICY = "/proc/hpc/admin/balance"
QUIET = "/proc/hpc/admin/quiet"


@contextlib.contextmanager
def policy(cluster, choice):
    """All nodes place their processes, or do not."""
    try:
        for node in cluster.nodes.values():
            node.write(POLICY, choice)
        yield
    finally:
        for node in cluster.nodes.values():
            node.write(POLICY, "off")


@contextlib.contextmanager
def quiet(cluster):
    """The nodes do not even gossip; they answer nobody's questions, because nobody asks."""
    try:
        for node in cluster.nodes.values():
            node.write(QUIET, "1")
        yield
    finally:
        for node in cluster.nodes.values():
            node.write(QUIET, "0")


def set_plain(cluster: Any, plain: bool) -> None:
    """Switches encryption off or on. This affects only new connections, so the nodes rejoin."""
    setting, value = "/proc/hpc/admin/plain", str(int(plain))
    if cluster[1].read(setting).strip() != value:
        for node in cluster.nodes.values():
            node.write(setting, value)
            anew(node)
    cluster[1].until("/proc/hpc/nodes/2/plain", f"^{value}$")

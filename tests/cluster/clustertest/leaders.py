# SPDX-License-Identifier: GPL-2.0-only
"""Processes whose main thread has exited."""

from .kit import probe
from .scenario import single


def handover(cluster):
    """A process keeps a leader thread if the leader and its successor exit at the same time."""
    cluster[1].must([probe("leader"), "handover", "10000"], seconds=180)


def attach(cluster):
    """A process gets a leader thread if its main thread exits while openMosix attaches its state."""
    cluster[1].must([probe("leader"), "attach", "500"], seconds=180)


def register():
    """Register all scenarios of this module."""
    single("leader/handover", handover, cpus=2, slow=True)
    single("leader/attach", attach, cpus=2, slow=True)

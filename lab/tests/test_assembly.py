# SPDX-License-Identifier: GPL-2.0-only
"""The time limit for booting applies to each node's progress, and not to the cluster."""

import asyncio
import itertools
import types
import unittest
from unittest import mock

from lab import assembly, place


class VirtualTime(asyncio.SelectorEventLoop):
    """An event loop whose clock jumps to the next timer."""

    def __init__(self):
        super().__init__()
        self.now = 0.0
        self._selector.select = self.advance

    def advance(self, seconds):
        self.now += seconds
        return []

    def time(self):
        return self.now


class Boot(unittest.TestCase):
    def boot(self, seconds, progress=lambda node: 0, timeout=None):
        """Boot nodes that take so many seconds each. Return the most that were booting at once."""
        nodes = [types.SimpleNamespace(number=number, state="off", cut=False, append="", monitor=None)
                 for number in range(1, len(seconds) + 1)]
        booting = []

        async def wake(node, _say):
            node.state = "booting"
            booting.append(sum(other.state == "booting" for other in nodes))
            await asyncio.sleep(seconds[node.number - 1])
            node.state = "up"
            return "status UP"

        with mock.patch.multiple(assembly, wake=wake, see=mock.AsyncMock(), AT_ONCE=4, progress=progress), \
                mock.patch.object(assembly.monitor, "processors", mock.AsyncMock(return_value="RIP=1")), \
                asyncio.Runner(loop_factory=VirtualTime) as runner:
            runner.run(assembly.up(nodes, nodes, False, lambda _: None, timeout))
        return max(booting)

    def test_many_slow_nodes(self):
        self.assertEqual(self.boot([assembly.LIMIT - 1] * 16), 4)

    def test_progress_extends_the_limit_but_not_for_ever(self):
        printed = itertools.count()
        self.boot([5 * assembly.LIMIT], lambda _: next(printed))
        with self.assertRaisesRegex(place.Failure, "not within 1800 s"):
            self.boot([11 * assembly.LIMIT], lambda _: next(printed))

    def test_the_timeout_replaces_the_limit(self):
        self.assertEqual(self.boot([3 * assembly.LIMIT], timeout=4 * assembly.LIMIT), 1)
        with self.assertRaisesRegex(place.Failure, "not within 20 s"):
            self.boot([21], timeout=10)

    def test_a_node_that_hangs_is_named(self):
        with self.assertRaisesRegex(place.Failure, "the agent of node 6\nprocessors of node 6:\nRIP=1$"):
            self.boot([1] * 5 + [2 * assembly.LIMIT + 1] + [1] * 10)

# SPDX-License-Identifier: GPL-2.0-only
"""The selection of scenarios, and their assignment to clusters."""

import os
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

from clustertest import plan
from clustertest.scenario import Scenario


def scenario(name, **traits):
    return Scenario(name, "", None, **{"file": name.partition("/")[0], **traits})


def names(scenarios):
    return " ".join(one.name for one in scenarios)


class Plan(unittest.TestCase):
    def test_a_scenario_is_quick_slow_or_long(self):
        every = [scenario("a"), scenario("b", slow=True), scenario("c", long=True),
                 scenario("d", slow=True, long=True)]
        found = [names(plan.tier(tier, every)) for tier in ("quick", "slow", "long", "all")]
        self.assertEqual(found, ["a", "b", "c d", "a b c d"])

    def test_every_file_runs_on_the_debug_kernel(self):
        scenarios = [
            scenario("marked/1"), scenario("marked/2", debug=True),
            scenario("marked/3", file="new"),
            scenario("plain/1"), scenario("plain/2"), scenario("plain/3", long=True),
            scenario("slow/1", long=True), scenario("slow/2", long=True),
        ]
        self.assertEqual(names(plan.tier("debug", scenarios)),
                         "marked/2 marked/3 plain/1 plain/2 slow/1")

    def test_declarations_decide_the_cluster(self):
        scenarios = [scenario("a"), scenario("b", cpus=2), scenario("c", idle=True),
                     scenario("d", alone=True), scenario("e", nodes=4)]

        def clusters(jobs):
            return [{kind.suffix(3): names(batch) for kind, batch in phase.items()}
                    for phase in plan.batches(scenarios, 3, jobs)]
        self.assertEqual(clusters(3), [{"": "a", "-smp2": "b", "-idle": "c", "-4": "e"}, {"": "d"}])
        self.assertEqual(clusters(1), [{}, {"": "a c d", "-smp2": "b", "-4": "e"}])

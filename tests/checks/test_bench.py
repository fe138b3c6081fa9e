# SPDX-License-Identifier: GPL-2.0-only
"""The parts of the benchmarks that need no cluster."""

import pathlib
import runpy
import subprocess
import sys
import unittest
from xml.dom import minidom

BENCH = pathlib.Path(__file__).resolve().parents[2] / "bench"
alternate, summary = map(runpy.run_path(str(BENCH / "alternate.py")).get, ("alternate", "summary"))
draw = runpy.run_path(str(BENCH / "picture.py"))["draw"]


def bench(*arguments):
    """Run bench/bench."""
    return subprocess.run([sys.executable, BENCH / "bench", *arguments], capture_output=True, text=True, check=False)


class Samples(unittest.TestCase):
    def test_a_steady_drift_cancels(self):
        clock = iter(range(8))
        self.assertEqual(alternate([lambda: next(clock)] * 2, 4), [[0, 3, 4, 7], [1, 2, 5, 6]])

    def test_the_spread_pairs_the_samples_of_a_round(self):
        self.assertEqual(summary([1, 6, 4], [2, 8, 8]), {"value": 4, "reference": 8, "ratio": 0.5, "spread": [0.5, 0.75]})

    def test_a_side_may_be_constant(self):
        self.assertEqual(summary([2, 6], 2)["spread"], [1, 3])
        self.assertIsNone(summary([2], 2)["spread"])

    def test_the_picture_takes_zeros(self):
        results = [{"name": "count_a", "unit": "s", **summary(values, 1)} for values in (0, [0, 1, 2], [1, 2, 30])]
        paths = minidom.parseString(draw(results, "")).getElementsByTagName("path")
        self.assertEqual(len(paths), 2, "one range, and the legend")


class Names(unittest.TestCase):
    def test_each_figure_is_in_one_group(self):
        names = bench("--list").stdout.split()
        self.assertIn("count_make_first", names)
        self.assertEqual(len(names), len(set(names)))

    def test_an_unknown_figure_is_refused_at_once(self):
        done = bench("--only", "nothing*")
        self.assertEqual((done.returncode, done.stderr), (1, "bench: there is no figure of the name nothing*\n"))

# SPDX-License-Identifier: GPL-2.0-only
"""The kernel's Rust code sleeps only through openmosix/sys/wait.rs, which offers no plain sleep."""

import re
import unittest
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2] / "openmosix"
WAIT = SOURCE / "sys/wait.rs"
SLEEP = re.compile(r"\b(sleep_ms|[fm]sleep\w*|usleep_range\w*|[mu]delay|schedule_(hr)?timeout\w*)\(")


class Waits(unittest.TestCase):
    def test_only_wait_rs_sleeps(self):
        sleepers = [path for path in SOURCE.rglob("*.rs") if SLEEP.search(path.read_text(encoding="utf-8"))]
        self.assertEqual(sleepers, [WAIT], "wait on a Monitor or a WaitQueue, or call poll()")

    def test_the_plain_sleep_is_private(self):
        self.assertRegex(WAIT.read_text(encoding="utf-8"), r"(?m)^fn sleep_ms\(")

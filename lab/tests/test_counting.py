# SPDX-License-Identifier: GPL-2.0-only
"""The files of the plugin that counts. live.py tests the plugin itself."""

import pathlib
import struct
import tempfile
import unittest

from lab import counting, place

FUNCTIONS = ("work", *counting.EVENTS, "_etext")


class Files(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.top = pathlib.Path(directory.name)
        self.kernel, self.stem = str(self.top / "bzImage"), str(self.top / "node1")
        self.write_map(FUNCTIONS)

    def write_map(self, functions):
        lines = [f"ffffffff8100{index:02x}00 T {name}\n" for index, name in enumerate(functions)]
        (self.top / "System.map").write_text("".join(lines) + "ffffffff82000000 D data\n")

    def boot(self):
        counting.create_files(self.stem, self.kernel, 2)
        meter = counting.Meter(self.stem)
        self.addCleanup(meter.memory.close)
        return meter

    def test_code_outside_the_text_is_unknown(self):
        for kernel in (self.kernel, str(self.top / "arch/x86/boot/bzImage")):
            self.assertEqual(list(counting.read_functions(kernel).values()),
                             [counting.UNKNOWN, *FUNCTIONS[:-1], counting.UNKNOWN])

    def test_refusals(self):
        self.write_map(name for name in FUNCTIONS if name != "irqentry_exit")
        with self.assertRaisesRegex(place.Failure, "lacks irqentry_exit"):
            counting.read_functions(self.kernel)
        with self.assertRaisesRegex(place.Failure, "cannot count without /no/such/System.map"):
            counting.read_functions("/no/such/bzImage")

    def test_cpus_are_summed(self):
        meter = self.boot()
        before = meter.begin()
        per_cpu = counting.FIRST_FUNCTION + len(meter.names)
        for cpu in (0, 1):
            for slot, values in ((counting.USER, (100, 0)), (counting.TIMER, (7, 0)),
                                 (counting.FIRST_FUNCTION + meter.names.index("work"), (30, 2))):
                struct.pack_into("2Q", meter.memory, meter.start + (cpu * per_cpu + slot) * counting.SLOT, *values)
        count = meter.between(before, meter.read())
        self.assertEqual((count.user, count.kernel, count.timer, count.work), (200, 60, 14, 260))
        self.assertEqual((count.calls, meter.user()), ({"work": 4}, 200))

    def test_a_new_boot_is_noticed(self):
        first, second = self.boot(), self.boot()
        self.assertEqual((first.is_current(), second.is_current()), (False, True))

# SPDX-License-Identifier: GPL-2.0-only
"""python_codec.py KIND=HEX…: test messages.py against golden.txt, given the sample of each kind."""

import pathlib
import sys
import unittest

import messages as m

SAMPLES = {name: bytes.fromhex(digits) for name, digits in (it.split("=") for it in sys.argv[1:])}
LINES = pathlib.Path(__file__).with_name("golden.txt").read_text(encoding="ascii").splitlines()
GOLDEN = {line.split()[1]: line.split() for line in LINES if not line.startswith("#")}


def checksum(data):
    """Returns the FNV-1a hash."""
    value = 0xcbf29ce484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001b3 % (1 << 64)
    return value


class Codec(unittest.TestCase):
    def assert_golden(self, message):
        number, _, length, digest, *_ = GOLDEN[type(message).__name__]
        data = bytes(message)
        self.assertEqual((message.KIND, len(data), checksum(data)), (int(number, 16), int(length), int(digest, 16)))

    def test_every_sample_is_decoded_and_encoded(self):
        self.assertEqual(set(m.MESSAGES), set(GOLDEN))
        self.assertIn(f"# protocol {m.VERSION}", LINES)
        for name, message in m.MESSAGES.items():
            with self.subTest(name):
                self.assert_golden(message.decode(SAMPLES[name]))

    def test_fields_are_encoded_by_name(self):
        self.assert_golden(m.Clock(realtime=2, boottime=-1, monotonic=0x0102030405060708))
        self.assert_golden(m.Refused(text=b"512 MiB are too many", reason=m.Reason.MEMORY))
        self.assert_golden(m.FetchFile(file_ref=m.FileRef(page=3, version=2, file=1), count=16, addr=0x7fff00000000))
        self.assert_golden(m.FilterQuery(sp=9, ip=8, args=range(2, 8), nr=1))

    def test_fields_are_decoded_by_name(self):
        reply = m.Reply.decode(SAMPLES["Reply"])
        self.assertEqual((reply.result, reply.scope.cwd, len(reply.steps), reply.data), (-512, 12, 2, b"root"))
        self.assertEqual([file.leases for file in reply.file], [(17, 18)])
        self.assertEqual(m.Outcome.decode(SAMPLES["Outcome"]).reply.found.attr.size, 2)

    def test_formats_outside_of_frames(self):
        header = m.Header(len=0x10203, kind=m.Call.KIND, epoch=0x11223344, received=0x55667788, seq=0x0102030405060708)
        self.assertEqual(bytes(header), bytes.fromhex("03020100 4000 0000 44332211 88776655 0807060504030201"))
        self.assertEqual(bytes(m.ResumeAnswer.GoesOn(value=0x01020304)), bytes.fromhex("01000000 04030201"))
        self.assertEqual(len(bytes(m.Greeting())), 64)

    def test_invalid_values_are_encoded(self):
        self.assertEqual(bytes(m.Forked(-1)), b"\xff" * 4)
        self.assertEqual(bytes(m.Header(before_epoch=0x0102))[6:8], b"\2\1")
        self.assertEqual(bytes(m.ResumeAnswer.Gone(number=7, padding=9)), bytes.fromhex("07000000 09000000"))
        self.assertEqual(len(m.Reply.decode(bytes(m.Reply(file=[m.Handover()] * 2))).file), 2)

    def test_wrong_lengths_are_not_decoded(self):
        for size in (3, 5):
            self.assertRaises(ValueError, m.Forked.decode, bytes(size))


unittest.main(argv=sys.argv[:1])

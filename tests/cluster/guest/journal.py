# SPDX-License-Identifier: GPL-2.0-only
"""The encoding of journals and of open files: see openmosix/pure/wire/{journal,call}.rs."""

import collections
import struct

ENTRY = struct.Struct("<II5Q")
GROWN, MASK, ACTION, ROBUST_LIST, MAP, UNMAP, PROTECT, BRK, OPEN, SEEK, CLOSE, READS, DIRECT = range(1, 14)
MAX_ENTRIES = 256

CARRIED, WANTS_VIEW = 1, 2            # bits of a call's flags
MAY_DEFER, MAY_DEFER_LAYOUT = 32, 64  # bits of a reply's flags
CALL_LEN, REPLY_LEN = 128, 120        # the fields before the lists

OPEN_FILE = struct.Struct("<6Q48xQ88x")
Handover = collections.namedtuple("Handover", "flags lease parent_lease file pin position size")


def entry(kind, number=0, *args):
    """Encodes an entry."""
    return ENTRY.pack(kind, number, *args, *[0] * (5 - len(args)))


def counted(items):
    """Encodes a list of encoded items."""
    return struct.pack("<H", len(items)) + b"".join(items)


def kinds(payload, at):
    """Returns the kinds of the entries of the journal at offset AT."""
    count, = struct.unpack_from("<H", payload, at)
    return [ENTRY.unpack_from(payload, at + 2 + index * ENTRY.size)[0] for index in range(count)]


def handed_over(reply):
    """Returns the open file in a reply, or None."""
    at = REPLY_LEN
    for size in (8, 16):  # notices and steps
        at += 2 + size * struct.unpack_from("<H", reply, at)[0]
    _, count = struct.unpack_from("<QH", reply, at)
    return Handover(*OPEN_FILE.unpack_from(reply, at + 10)) if count else None

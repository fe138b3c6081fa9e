# SPDX-License-Identifier: GPL-2.0-only
"""Journals and open files: see openmosix/pure/wire/{journal,call}.rs."""

from messages import JournalEntry

GROWN, MASK, ACTION, ROBUST_LIST, MAP, UNMAP, PROTECT, BRK, OPEN, SEEK, CLOSE, READS, DIRECT = range(1, 14)
MAX_ENTRIES = 256

CARRIED, WANTS_VIEW = 1, 2            # bits of a call's flags
MAY_DEFER, MAY_DEFER_LAYOUT = 32, 64  # bits of a reply's flags


def entry(kind, number=0, *args):
    """Returns an entry."""
    return JournalEntry(kind, number, args)

# SPDX-License-Identifier: GPL-2.0-only
"""A guest that ignores the seccomp filter of probe-filtered. Home must end the process."""

import struct

from wire import Over

NR_UMASK = 95
ALLOWED, FORBIDDEN = 0o027, 0o077
ALLOW, EPERM = 4096, 1  # actions of a FilterReply
SECONDS = 30


def query(guest, mask):
    """Returns home's action for umask(MASK)."""
    guest.seq += 1
    guest.lane.send("FilterQuery", struct.pack("<I8Q", NR_UMASK, mask, *[0] * 7), guest.seq)
    return struct.unpack_from("<I", guest.lane.until("FilterReply")[1])[0]


def allowed_call(guest):
    """Returns whether home executes an allowed call."""
    return guest.call(NR_UMASK, ALLOWED, seconds=SECONDS) is not None


CASES = {
    "without a query": allowed_call,
    "after a refusal": lambda guest: query(guest, FORBIDDEN) == EPERM,
    "after a query with other arguments": lambda guest: query(guest, ALLOWED) == ALLOW,
}


def storm(forger):
    """Makes the forbidden call after each preparation, in a new process."""
    for name, prepare in CASES.items():
        def lie(guest, _payload, _seq, name=name, prepare=prepare):
            is_prepared = False
            try:
                is_prepared = prepare(guest)
                guest.call(NR_UMASK, FORBIDDEN, seconds=SECONDS)
                forger.fault("home accepts a forbidden call %s" % name)
            except Over:
                forger.note("ended")
            if not is_prepared:
                forger.fault("%s: home's first answer is wrong" % name)
        forger.next(("Resume", name, lie)).close()

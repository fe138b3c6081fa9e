# SPDX-License-Identifier: GPL-2.0-only
"""A guest that ignores the seccomp filter of probe-filtered. Home must end the process."""

from messages import FilterQuery, FilterReply
from wire import Over

NR_MMAP, NR_MREMAP, NR_UMASK = 9, 25, 95
ALLOW, EPERM = 4096, 1  # actions of a FilterReply
SECONDS = 30
PAGE, OLD, NEW, OTHER = 4096, 0x200000000, 0x300000000, 0x400000000
MOVE = 3  # MREMAP_MAYMOVE | MREMAP_FIXED
ANONYMOUS = 0x32  # MAP_PRIVATE | MAP_FIXED | MAP_ANONYMOUS

ALLOWED, FORBIDDEN = (NR_UMASK, 0o027), (NR_UMASK, 0o077)
# The filter allows the first call, but not the one that undoes it.
GROW, UNDO = (NR_MREMAP, OLD, PAGE, 2 * PAGE, MOVE, NEW), (NR_MREMAP, NEW, 2 * PAGE, PAGE, MOVE, OLD)


def query(guest, number, *args):
    """Returns home's action for a call."""
    guest.seq += 1
    guest.lane.tell(FilterQuery(number, args), guest.seq)
    return FilterReply.decode(guest.lane.until("FilterReply")[1]).action


def result(guest, *call):
    """Returns the result of a call at home, or None without a reply."""
    reply = guest.call(*call, seconds=SECONDS)
    return reply and reply.result


def allowed_call(guest):
    """Returns whether home executes an allowed call."""
    return result(guest, *ALLOWED) is not None


def grow(guest):
    """Returns whether home moves a new mapping to NEW."""
    return (result(guest, NR_MMAP, OLD, PAGE, 3, ANONYMOUS, -1) == OLD
            and query(guest, *GROW) == ALLOW and result(guest, *GROW) == NEW)


def undo(guest):
    """Returns whether home moves a mapping, and accepts the call that undoes that."""
    return grow(guest) and result(guest, *UNDO) == OLD


# The preparation and the forbidden call of each case.
CASES = {
    "without a query": (allowed_call, FORBIDDEN),
    "after a refusal": (lambda guest: query(guest, *FORBIDDEN) == EPERM, FORBIDDEN),
    "after a query with other arguments": (lambda guest: query(guest, *ALLOWED) == ALLOW, FORBIDDEN),
    "as the undo of a call that has not run": (lambda guest: query(guest, *GROW) == ALLOW, UNDO),
    "as an undo to another address": (grow, (*UNDO[:-1], OTHER)),
    "as a late undo": (lambda guest: grow(guest) and allowed_call(guest), UNDO),
    "as a second undo": (undo, UNDO),
}


def storm(forger):
    """Makes the forbidden call after each preparation, in a new process."""
    for name, (prepare, call) in CASES.items():
        def lie(guest, _payload, _seq, name=name, prepare=prepare, call=call):
            is_prepared = False
            try:
                is_prepared = prepare(guest)
                guest.call(*call, seconds=SECONDS)
                forger.fault("home accepts a forbidden call %s" % name)
            except Over:
                forger.note("ended")
            if not is_prepared:
                forger.fault("%s: home's first answer is wrong" % name)
        forger.next(("Resume", name, lie)).close()

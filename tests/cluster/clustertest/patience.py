# SPDX-License-Identifier: GPL-2.0-only
"""Waiting for what only the host can see, or what takes more than one look."""

import time

from .failed import Failed

LONG = 90  # seconds: enough for nodes that share a busy computer
DEBUG_SCALE = 4

scale = 1  # the factor for every deadline; the runner raises it for the debug kernel


def scaled(args):
    """Return the arguments of a request to a node, with their deadline scaled."""
    args = dict(args)
    if "seconds" in args:
        args["seconds"] *= scale
    if "args" in args:
        args["args"] = scaled(args["args"])
    return args


def until(what, wanted, seconds=LONG):
    """Wait until WANTED() is true, and return its value. WHAT() describes the state at a timeout."""
    seconds *= scale
    start = time.monotonic()
    end = start + seconds
    while True:
        # The computer may stand still between a look and the clock: the last look is one after the end.
        late = time.monotonic() > end
        if value := wanted():
            return value
        if late:
            raise Failed("not within %d s; at the end %s" % (seconds, what()))
        time.sleep(min(max(0.05, (time.monotonic() - start) / 4), 0.5))

# SPDX-License-Identifier: GPL-2.0-only
"""A job with children: every descendant is sent from node to node while they work."""

import itertools
import time

from job import Failed, POLL, read, write


def descendants(pid):
    """PID and all its living descendants."""
    found, fresh = [], [pid]
    while fresh:
        pid = fresh.pop()
        found.append(pid)
        fresh += [int(child) for child in (read("/proc/%d/task/%d/children" % (pid, pid)) or "").split()]
    return found


def drive(job, nodes, seconds, pause, most):
    """Give each descendant its next node PAUSE seconds after it has arrived, and return the number of migrations.

    A process that has migrated MOST times gets no further order, unless MOST is None. The result's
    "last" is the share of the run that had passed at the last migration.
    """
    routes, seen, settled = {}, {}, {}
    start = last = time.monotonic()
    end = start + seconds
    while job.process.poll() is None:
        if time.monotonic() > end:
            raise Failed("no end in %g s: %s" % (seconds, job.diagnose()))
        begun = time.thread_time()
        for pid in descendants(job.process.pid):
            count = read("/proc/%d/nmigs" % pid)
            if count is None:
                continue
            if int(count) > seen.get(pid, 0):
                last = time.monotonic()
            # One that has just ended tells of no moves any more.
            seen[pid] = max(int(count), seen.get(pid, 0))
            if most is not None and seen[pid] >= most:
                continue
            now = time.monotonic()
            if (read("/proc/%d/goto" % pid) or "0").strip() != "0":
                settled.pop(pid, None)
                continue
            if now - settled.setdefault(pid, now) < pause:
                continue
            route = routes.setdefault(pid, itertools.cycle(nodes))
            try:
                write("/proc/%d/goto" % pid, next(route))
            except OSError:  # it ended just now, or may not move at present
                pass
        # Leave most of the processor to the job.
        time.sleep(max(POLL, 3 * (time.thread_time() - begun)))
    return {"processes": len(seen), "moves": sum(seen.values()), "last": (last - start) / (time.monotonic() - start)}

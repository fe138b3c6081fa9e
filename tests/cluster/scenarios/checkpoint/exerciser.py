# SPDX-License-Identifier: GPL-2.0-only
"""Real jobs lose their node at random moments, and leave the same files as in an undisturbed run."""

import functools

from clustertest.scenario import add
from fixtures.checkpoint_exerciser import JOBS, LOGGERS, exercise

about = "Jobs that manage files lose their node, and leave the files of an undisturbed run"
add("checkpoint/exerciser/short", about, functools.partial(exercise, 1, ("journal", "make", *LOGGERS)),
    idle=True, slow=True)
add("checkpoint/exerciser/each", f"{about} (the other jobs)",
    functools.partial(exercise, 1, ("wal", "git", "tar", "pool")), idle=True, slow=True)
groups = {name: (name,) for name in JOBS if name not in LOGGERS} | {"log": LOGGERS}
for group, names in groups.items():
    add(f"checkpoint/exerciser/long/{group}", f"{about} (29 times)", functools.partial(exercise, 29, names),
        long=True)

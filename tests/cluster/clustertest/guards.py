# SPDX-License-Identifier: GPL-2.0-only
"""Guard regions migrate. The probe tests/probes/guards.c changes and verifies them."""

from functools import partial

from .checkpoints import state
from .failed import expect
from .integrity import finish
from .kit import probe
from .scenario import add

# Reads the last byte before a guard region of the probe, and the first byte in it.
READER = """
import errno, os, sys
memory = os.open(f"/proc/{sys.argv[1]}/mem", os.O_RDONLY)
print(os.pread(memory, 2, 0x400000fff))
try:
    os.pread(memory, 1, 0x400001000)
except OSError as error:
    print(errno.errorcode[error.errno])
"""


def tour(arguments, cluster):
    home = cluster[1]
    with home.start([probe("guards"), *arguments]) as process:
        process.ready()
        for count, node in enumerate(("2", "3", "home", "2", "home"), 1):
            process.move(node)
            process.alive()
            if count == 1:
                found = home.must(["python3", "-c", READER, str(process.pid)])
                expect("what another process reads", "b'a'\nEIO\n", found, 1)
            # No call of the probe has needed a return home.
            expect("node and migrations", ("0" if node == "home" else node, str(count)),
                   (process.where(), process.proc("nmigs")), 1, process.command)
        finish(process)


def register():
    """Register all scenarios of this module."""
    add("guard/threads", "Threads with the stacks of glibc 2.42 migrate, and an overflow faults",
        partial(tour, []), 3, cpus=2, slow=True, debug=True)
    add("guard/calls", "Guard regions follow fork() and mremap(), and system calls fail on them",
        partial(tour, ["alone"]), 3, slow=True, debug=True)
    add("guard/checkpoint", "A checkpoint keeps guard regions", partial(state, "guards"), slow=True)

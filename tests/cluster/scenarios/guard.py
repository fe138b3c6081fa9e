# SPDX-License-Identifier: GPL-2.0-only
"""Guard regions migrate. The probe tests/probes/guards.c changes and verifies them."""

import re
from functools import partial

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.scenario import add, scenario
from fixtures.checkpoints import state
from fixtures.integrity import finish
from fixtures.members import log_says

READER = program_text("guard/reader.py")
LARGE = program_text("guard/large.py")
AVAILABLE_KIB = 300 << 10
FILLER = "/run/guard-filler"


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


add("guard/threads", "Threads with the stacks of glibc 2.42 migrate, and an overflow faults",
    partial(tour, []), nodes=3, cpus=2, slow=True, debug=True)
add("guard/calls", "Guard regions follow fork() and mremap(), and system calls fail on them",
    partial(tour, ["alone"]), nodes=3, slow=True, debug=True)
add("guard/checkpoint", "A checkpoint keeps guard regions", partial(state, "guards"), slow=True)


@scenario("guard/too-large", slow=True)
def too_large(cluster):
    """A target refuses a guard region whose page tables do not fit, and names memory as the reason."""
    home, target = cluster[1], cluster[2]
    lines = len(cluster.log(2).splitlines())
    with home.start(["python3", "-c", LARGE], tty=True) as process:
        process.expect(r"^ready\r\n")
        target.shell(f"mkdir {FILLER}; mount -t tmpfs -o size=100% tmpfs {FILLER}")
        try:
            available_kib = int(re.search(r"MemAvailable:\s*(\d+)", target.read("/proc/meminfo"))[1])
            target.must(["fallocate", "-l", f"{available_kib - AVAILABLE_KIB}KiB", FILLER + "/file"])
            expect("reason", "not enough memory", process.try_move(2)["migration"]["reason"], 1, process.command)
        finally:
            target.shell(f"umount {FILLER}; rmdir {FILLER}")
        # The target has admitted the process, and has refused its image.
        log_says(cluster, 2, "failed to receive process .*ENOMEM", lines)
        process.type("\x04")
        process.expect(rf"{16 << 20}\r\n")
        expect("exit status", 0, process.finish()["status"], 1, process.command)

# SPDX-License-Identifier: GPL-2.0-only
# What a child stores, its parent finds.

import mmap
import os
import signal
import subprocess
import sys

is_shared = sys.argv[1] == "shared"
memory = mmap.mmap(-1, 4096, mmap.MAP_SHARED if is_shared else mmap.MAP_PRIVATE)
for number in range(20):
    ended = os.fork()
    if not ended:
        memory[number] = number + 1
        os._exit(number)
    killed = os.fork()
    if not killed:
        signal.pause()
    os.kill(killed, signal.SIGTERM)
    results = [os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) for child in (ended, killed)]
    results.append(subprocess.run(["sh", "-c", "exit $0", str(number)], check=False).returncode)
    assert results == [number, -signal.SIGTERM, number], results
    assert memory[number] == (number + 1 if is_shared else 0), memory[: number + 1]
assert int(open("/proc/self/nmigs").read()) > 9  # noqa: SIM115

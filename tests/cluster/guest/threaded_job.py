# SPDX-License-Identifier: GPL-2.0-only
"""threaded_job.py DIRECTORY NAME ITERATIONS: threads, a timer signal and a mapped output file.

Derives the same two keys in every round, until DIRECTORY/stop exists. The file DIRECTORY/NAME holds
the number of rounds and the keys. The job never requests a migration.
"""

import hashlib
import mmap
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

directory, name, iterations = Path(sys.argv[1]), sys.argv[2], int(sys.argv[3])


def derive(salt):
    return hashlib.pbkdf2_hmac("sha256", name.encode(), salt, iterations).hex()


with open(directory / name, "w+b") as file:
    file.truncate(mmap.PAGESIZE)
    # An open descriptor of a mapped file on disk would keep the process at home.
    output = mmap.mmap(file.fileno(), 0, trackfd=False)
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.25, 0.25)
rounds, keys, was_away = 0, set(), False
with ThreadPoolExecutor(2) as pool:
    while not rounds or not (directory / "stop").exists():
        keys.update(pool.map(derive, (b"a", b"b")))
        rounds += 1
        output.seek(0)
        output.write(f"{name} {rounds} {' '.join(sorted(keys))}\n".encode())
        away = Path("/proc/self/where").read_text() != "0\n"
        if away and was_away:
            print(name, "ran away from home", flush=True)
        was_away = away
    subprocess.run(["echo", name, "rounds", str(rounds)], check=True)
signal.setitimer(signal.ITIMER_REAL, 0)

# SPDX-License-Identifier: GPL-2.0-only
"""Processes whose main thread has exited."""

from .failed import expect
from .kit import probe
from .scenario import single

# Ends its main thread after a second. Its last thread is younger, and prints the age of the process.
AGED = """
import ctypes, os, re, threading, time
def report():
    while open("/proc/self/stat").read().split()[2] != "Z":
        pass
    print(re.search(r"since_ms: (\\d+)", open("/proc/self/why").read())[1], flush=True)
    os._exit(0)
time.sleep(1)
threading.Thread(target=report).start()
ctypes.CDLL(None).syscall(60, 0)
"""


def handover(cluster):
    """A process keeps a leader thread if the leader and its successor exit at the same time."""
    cluster[1].must([probe("leader"), "handover", "10000"], seconds=180)


def attach(cluster):
    """A process gets a leader thread if its main thread exits while openMosix attaches its state."""
    cluster[1].must([probe("leader"), "attach", "500"], seconds=180)


def age(cluster):
    """The balancer sees the age of the process, not that of its remaining thread."""
    age_ms = int(cluster[1].must(["python3", "-c", AGED]))
    expect(f"whether {age_ms} ms include the life of the main thread", True, age_ms >= 1000, 1)


def register():
    """Register all scenarios of this module."""
    single("leader/handover", handover, cpus=2, slow=True)
    single("leader/attach", attach, cpus=2, slow=True)
    single("leader/age", age, cpus=2, slow=True)

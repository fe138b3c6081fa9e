# SPDX-License-Identifier: GPL-2.0-only
"""How the driver lists, starts and judges the cases of each suite. Runs on the home node.

An adapter has these members:

    cases()                  the names of the group's cases
    start(case, node)        runs the case in the calling process, on NODE unless that is 0
    STARTED                  output that marks the end of the program's initialisation
    workers(pids, first)     the processes that execute the case; FIRST is the driver's child
    STOP                     the signal that ends a migrated case, if it does not end by itself
    verdicts(case, output)   the suite's verdicts: a dictionary with "pass", "fail" or "skip"
"""

import os
import re
import resource
import signal
import subprocess
import sys
import unittest
from pathlib import Path

from catalog import STRESSORS

ROOT = Path(__file__).parent


def execute(argv, node):
    """Replace the calling process by a program that starts on NODE."""
    if node:
        Path("/proc/self/goto").write_text(f"exec {node}")
    os.execv(argv[0], argv)


class Adapter:
    STOP = None

    def workers(self, pids, first):
        return pids


class StressNg(Adapter):
    STARTED = b"dispatching hogs"
    STOP = signal.SIGALRM

    def cases(self):
        return list(STRESSORS)

    def start(self, case, node):
        # stress-ng locks some of its pages if it may, and locked memory is a stay reason.
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (0, 0))
        os.environ["LD_LIBRARY_PATH"] = f"{ROOT}/lib/stress-ng"
        # Without --oomable, stress-ng silently replaces a worker that was killed.
        execute([f"{ROOT}/bin/stress-ng", f"--{case}", "1", "--timeout", "1h" if node else "1",
                 *STRESSORS[case].split(), "--verify", "--oomable", "--metrics-brief",
                 "--seed", "1"], 0)

    def workers(self, pids, first):
        return [pid for pid in pids if pid != first]

    def verdicts(self, case, output):
        if re.search(r"\] skipped: [1-9]", output):
            return {case: "skip"}
        count = re.search(rf"metrc: \[\d+\] {case} +(\d+) ", output)
        verified = "] passed: 1" in output and "stress-ng: fail:" not in output
        complete = count and int(count[1]) > 0
        return {case: "pass" if verified else "fail", "operations": "pass" if complete else "fail"}


class Python(Adapter):
    """Imports the test module once, before the driver forks: the import takes seconds."""

    STARTED = b"=== RUN"

    def __init__(self, module):
        from test import support
        support.use_resources = []  # as in regrtest: no network, large files or very long cases
        self.prefix, self.tests = f"test.test_{module}", {}
        loader = unittest.TestLoader()
        self.collect(loader.loadTestsFromName(self.prefix))
        if loader.errors:
            raise ImportError("\n".join(loader.errors))

    def collect(self, suite):
        for test in suite:
            if isinstance(test, unittest.TestSuite):
                self.collect(test)
            else:
                self.tests[test.id().removeprefix(self.prefix + ".")] = test

    def cases(self):
        return list(self.tests)

    def start(self, case, node):
        if node:
            Path("/proc/self/goto").write_text(str(node))
        print("=== RUN", case, flush=True)
        result = unittest.TextTestRunner(verbosity=2).run(unittest.TestSuite([self.tests[case]]))
        verdict = "fail" if not result.wasSuccessful() else "skip" if result.skipped else "pass"
        print("=== VERDICT", verdict, file=sys.__stdout__, flush=True)
        os._exit(verdict == "fail")

    def verdicts(self, case, output):
        found = re.search(r"=== VERDICT (\w+)", output)
        return {case: found[1]} if found else {}


class Go(Adapter):
    STARTED = b"=== RUN"

    def __init__(self, package):
        self.program = ROOT / "go" / package / "package.test"

    def cases(self):
        output = subprocess.check_output([self.program, "-test.list", "^Test"], text=True)
        return re.findall(r"^Test\w+$", output, re.MULTILINE)

    def start(self, case, node):
        os.chdir(self.program.parent)
        os.environ["GO_TEST_TIMEOUT_SCALE"] = "5"  # Go's own allowance for slow machines
        execute([self.program, "-test.v", "-test.short", "-test.run", f"^{case}$"], node)

    def verdicts(self, case, output):
        found = re.findall(r"^ *--- (PASS|FAIL|SKIP): (\S+)", output, re.MULTILINE)
        return {name: verdict.lower() for verdict, name in found}


def load(group):
    """Return the adapter of a group."""
    suite, _, name = group.partition("/")
    return StressNg() if suite == "stress-ng" else {"python": Python, "go": Go}[suite](name)

# SPDX-License-Identifier: GPL-2.0-only
"""`openmosix selftest` as an ordinary user runs it."""

import json
import re

from clustertest.failed import expect
from clustertest.scenario import scenario
from fixtures.members import ADMIN, switched

COMMAND = "openmosix selftest"
CHECKS = ["monotonic", "boottime", "realtime", "tls", "anonymous", "stack", "file", "general"]
# The vector checks from the widest down, with the flags that each requires.
VECTORS = {"avx512": {"avx512bw", "avx512cd", "avx512dq", "avx512f", "avx512vl"}, "avx2": {"avx2"}, "sse2": set()}


def expected_checks(home, peer):
    """Return the names of the checks that run between two nodes."""
    flags = set(home.read("/proc/cpuinfo").split()) & set(peer.read("/proc/cpuinfo").split())
    return [*CHECKS, next(name for name, required in VECTORS.items() if required <= flags)]


def selftest(home, status, *args):
    """Run the self-test, which must end with STATUS, and return its output."""
    argv = [*COMMAND.split(), *args]
    done = home.user.run(argv, 180)
    what = f"exit status; output:\n{done['out']}{done['err']}"
    expect(what, status, done["status"], home.number, " ".join(argv))
    return done["out"]


def expect_lines(text, patterns):
    """Fail unless each pattern matches a whole line."""
    missing = [it for it in patterns if not re.search(f"^{it}$", text, re.MULTILINE)]
    expect(f"lines that are missing in:\n{text}", [], missing, 1, COMMAND)


@scenario("selftest/text")
def text(cluster):
    """Without arguments, the self-test checks every peer, and prints the figures of each."""
    home, peers = cluster[1], sorted(set(cluster.nodes) - {1})
    version = re.escape(home.read(ADMIN + "version").strip())
    expect_lines(selftest(home, 0), [
        rf"openmosix selftest \S+; kernel: {version}",
        r"node 1\b.*: home",
        *(rf"node {number}\b.*: passed" for number in peers),
        r"  processor +.+ \(\w+ \w\w-\w\w-\w\w\), \d+ CPUs?, x86-64-v[1-4]",
        r"  round trip +\d.*",
        r"  link out +[\d.]+ \w+/s .*",
        r"  link back +[\d.]+ \w+/s .*",
        *(rf"  {name} +ok\b.*" for number in peers for name in expected_checks(home, cluster[number])),
        f"nodes: {len(peers)} passed, 0 failed, 0 not tested",
    ])


@scenario("selftest/json", debug=True)
def as_json(cluster):
    """The JSON report has the named node only, and shows that the probe's memory went both ways."""
    home = cluster[1]
    peers = json.loads(selftest(home, 0, "2", "--json"))["selftest"]["peers"]
    expect("results", [(2, "passed")], [(it["id"], it["result"]) for it in peers], 1, COMMAND)
    peer = peers[0]
    checks = {it["name"]: it["passed"] for it in peer["checks"]}
    expect("checks", dict.fromkeys(expected_checks(home, cluster[2]), True), checks, 1, COMMAND)
    vendor = re.search(r"vendor_id\s*: (\S+)", cluster[2].read("/proc/cpuinfo")).group(1)
    expect("vendor", vendor, peer["processor"]["model"]["vendor"], 1, COMMAND)
    count = int(home.read("/proc/hpc/nodes/2/CPUs"))
    expect("processors", count, peer["processor"]["count"], 1, COMMAND)
    expect(f"a round trip in {peer}", True, peer["round_trip"]["min_us"] > 0, 1, COMMAND)
    for way in ("outbound", "inbound"):
        expect(f"4 MiB {way} in {peer}", True, peer[way]["bytes"] >= 4 << 20, 1, COMMAND)


@scenario("selftest/blocked")
def blocked(cluster):
    """A blocked node is reported with the reason and the remedy, and the test does not pass."""
    home, status = cluster[1], "/proc/hpc/nodes/2/status"
    with switched(cluster[2], block=1):
        home.until(status, "^19$")
        output = selftest(home, 1, "2")
    # The next scenario must not see the node as blocked.
    home.until(status, "^3$")
    expect_lines(output, [
        r"node 2\b.*: not tested",
        "  reason +the probe was refused: takes no guests",
        "  remedy +.*'sudo mosctl noblock'.*",
        "nodes: 0 passed, 0 failed, 1 not tested",
    ])

# SPDX-License-Identifier: GPL-2.0-only
"""Migration between nodes with different processors."""

import contextlib
import hashlib
import json

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.patience import until
from clustertest.scenario import scenario
from fixtures.members import ADMIN, SOON, about, log_says
from fixtures.workspace import succeeds, workspace

HOME = "0"
BARRED = "invalid opcode away from home"
TARGET_LACKS = "processor lacks a feature"
HOME_LACKS = "home's processor lacks a feature"

DIGEST = program_text("processors/digest.py")


def reboot(cluster, options):
    """Reboot nodes with the omlab options that OPTIONS has for their numbers."""
    for number, words in options.items():
        if cluster.state(number) != "off":
            cluster.kill(number)
        cluster.start(number, *words.split())
    cluster.whole()


@contextlib.contextmanager
def rebooted(cluster, options):
    """Reboot nodes with OPTIONS, and afterwards without."""
    try:
        reboot(cluster, options)
        yield
    finally:
        reboot(cluster, dict.fromkeys(options, ""))


def await_fit(cluster, home, target, fit):
    """Wait until HOME knows the current processor of TARGET, and check its verdict."""
    own = cluster[target].read(ADMIN + "processor")
    until(lambda: f"node {home} does not know the processor of node {target}",
          lambda: cluster[home].read(about(target, "processor")) == own)
    expect(f"fit of node {target}", fit, cluster[home].read(about(target, "fits")).strip(), home)


def warnings(node):
    """Return the warnings of `openmosix status` about processors."""
    lines = node.user.run(["openmosix", "status"])["out"].splitlines()
    return [line.removeprefix("warning: ") for line in lines if "cannot migrate" in line]


def advance(process, line):
    """Let a process continue until it prints LINE, and return its node."""
    process.node.shell(f"kill -USR1 {process.pid}")
    process.expect(f"(?m)^{line}$", SOON)
    return process.where()


@contextlib.contextmanager
def stepped(node, words, handled=0):
    """Run the probe, which waits at `start` and at `end`. It must catch HANDLED SIGILLs."""
    with node.start([probe("processor"), "catch", "start", *words.split(), "end"]) as process:
        process.expect("(?m)^start$", SOON)
        yield process
        node.shell(f"kill -USR1 {process.pid}")
        expect("last line", f"handled {handled}", succeeds(process).splitlines()[-1], node.number, process.command)


def refused(process, target, reason):
    """Check that a migration fails for REASON."""
    found = process.try_move(target)["migration"].get("reason")
    expect(f"reason against node {target}", reason, found, process.node.number, process.command)


def run_digest(node, target, where):
    """Check that Python computes a digest after a migration to TARGET, and is then at WHERE."""
    with node.start(["python3", "-c", DIGEST]) as process:
        process.expect("(?m)^imported$", SOON)
        process.move(target)
        digest = hashlib.sha256(bytes(1 << 20)).hexdigest()
        expect("node after the digest", where, advance(process, digest), node.number, "python3")


def exchange(cluster, home, target):
    """Load a library on TARGET and use it at HOME, then migrate each way inside a signal handler."""
    await_fit(cluster, home, target, "yes")
    with stepped(cluster[home], "dlopen used handler returned handler") as process:
        process.move(target)
        expect("node of dlopen()", str(target), advance(process, "loaded"), home)
        process.move("home")
        advance(process, "used")
        advance(process, "in handler")
        process.move(target)
        expect("node of sigreturn()", str(target), advance(process, "returned"), home)
        advance(process, "in handler")
        process.move("home")
        advance(process, "end")


def check_invalid_opcodes(home):
    """Node 2 has the features of HOME, and node 3 lacks ADX and SHA."""
    run_digest(home, 3, HOME)
    for words in ("adx", "threads", "dlopen"):
        with stepped(home, words) as process:
            if words == "dlopen":
                advance(process, "loaded")
            process.move(3)
            expect(f"node after {words}", HOME, advance(process, "end"), 1)
            refused(process, 3, BARRED)
            process.move(2)
    with stepped(home, "child forked vfork") as process:
        process.move(3)
        expect("node of the parent", "3", advance(process, "forked"), 1)
        advance(process, "end")
    # execve() lifts the bar.
    with stepped(home, "adx used exec") as process:
        process.move(3)
        advance(process, "used")
        advance(process, "end")
        process.move(3)
    # UD2 is handled where it occurs. Any other invalid opcode is repeated, and handled, at home.
    with stepped(home, "ud2 first ud1 second ud1", handled=3) as process:
        process.move(3)
        expect("node after UD2", "3", advance(process, "first"), 1)
        expect("node after UD1", HOME, advance(process, "second"), 1)
        process.move(2)
        expect("node after UD1", HOME, advance(process, "end"), 1)
        refused(process, 2, BARRED)


@scenario("processors/weaker", nodes=3, long=True, debug=True)
def weaker(cluster):
    """Speed hints separate no nodes, and a process that uses a missing instruction returns home."""
    with rebooted(cluster, {2: "--without fsrs --without fzrm", 3: "--without adx --without sha-ni"}):
        exchange(cluster, 2, 1)
        exchange(cluster, 1, 3)
        await_fit(cluster, 1, 2, "yes")
        expect("warnings", ["processes of node 3 (node3) cannot migrate to this node, which also has adx, sha_ni"],
               warnings(cluster[1]), 1, "openmosix status")
        await_fit(cluster, 3, 1, "processor")
        with stepped(cluster[3], "") as process:
            refused(process, 1, HOME_LACKS)
            advance(process, "end")
        check_invalid_opcodes(cluster[1])


def level(cluster, strong, lost):
    """Check that node 3, of model STRONG, fits node 2 once it has booted without the features LOST."""
    await_fit(cluster, 2, 3, "processor")
    await_fit(cluster, 3, 2, "processor")
    wanted = f"processes of this node cannot migrate to node 2 (node2), which lacks {', '.join(lost)}"
    expect(f"{wanted!r} among the warnings", True, wanted in warnings(cluster[3]), 3, "openmosix status")
    for home, target, reason in ((2, 3, HOME_LACKS), (3, 2, TARGET_LACKS)):
        with stepped(cluster[home], "") as process:
            refused(process, target, reason)
            advance(process, "end")
    plan = json.loads(cluster[3].must(["openmosix", "level", "--dry-run", "--json", "2"]))["level"]
    change = {"id": 3, "disabled": lost, "hidden": [], "guests": False, "parameter": plan["parameter"]}
    expect("plan", ([change], []), (plan["reboot"], plan["conflicts"]), 3)
    reboot(cluster, {3: f"--model {strong} --append {plan['parameter']}"})
    for home, target in ((2, 3), (3, 2)):
        exchange(cluster, home, target)
        run_digest(cluster[home], target, str(target))
    expect("level", "no level is needed: all nodes fit\n", cluster[3].must(["openmosix", "level", "2"]), 3)


@scenario("processors/level", nodes=3, long=True)
def levelled(cluster):
    """Two processor generations exchange processes once they have booted with their common level."""
    with rebooted(cluster, {2: "--model EPYC-Rome", 3: "--model EPYC-Milan"}):
        level(cluster, "EPYC-Milan", ["pku"])


@scenario("processors/no-xsave", nodes=3, long=True)
def no_xsave(cluster):
    """A processor without XSAVE exchanges processes with a levelled one, and restarts a checkpoint."""
    # QEMU's model lacks RDTSCP, which the real processor has.
    with rebooted(cluster, {2: "--model Westmere,+rdtscp", 3: "--model SandyBridge"}):
        level(cluster, "SandyBridge", ["avx", "xsave", "xsaveopt"])
        with workspace(cluster[2]) as work:
            with work.start(f"exec {probe('processor')} handler >out 2>&1 </dev/null") as process:
                work.until("out", "in handler")
                process.move(3)
                work.save(process.pid)
            with work.start("exec mosrestore job.ckpt") as process:
                pid = work.find("probe-processor")
                cluster[2].shell(f"kill -USR1 {pid}")
                succeeds(process)
            expect("output", "in handler\nhandled 0\n", work.output("cat out"), 2)


@scenario("processors/hidden", nodes=3, long=True)
def hidden(cluster):
    """A node that hides a feature sends processes to one without it, unless they were told of it."""
    before = len(cluster.log(3).splitlines())
    with rebooted(cluster, {2: "--append openmosix.cpu=-rdseed,simulate",
                            3: "--without rdseed --append openmosix.cpu=v9"}):
        log_says(cluster, 3, "openmosix.cpu: ignoring 'v9'", before)
        await_fit(cluster, 1, 3, "processor")
        await_fit(cluster, 3, 2, "yes")
        await_fit(cluster, 2, 3, "yes")
        with stepped(cluster[2], "cpuid asked cpuid") as process:
            advance(process, "rdseed 0\nasked")
            process.move(3)
            process.move(1)
            advance(process, "rdseed 1\nend")
            refused(process, 3, TARGET_LACKS)
            process.move("home")
            refused(process, 3, TARGET_LACKS)


def reported_rdseed(home, target):
    """Return the RDSEED bit that a process of HOME, and then its child, is told of on TARGET."""
    with home.start([probe("processor"), "start", "cpuid", "asked", "fork", "cpuid"]) as process:
        process.expect("(?m)^start$", SOON)
        if target != HOME:
            process.move(target)
        expect("node of CPUID", str(target), advance(process, "asked"), home.number)
        home.shell(f"kill -USR1 {process.pid}")
        lines = succeeds(process).splitlines()
    return [line.removeprefix("rdseed ") for line in lines if line.startswith("rdseed ")]


@scenario("processors/guests", nodes=3, slow=True)
def guests(cluster):
    """A node that filters CPUID shows a guest only its home's features, and local programs all."""
    with rebooted(cluster, {2: "--without rdseed", 3: "--append openmosix.cpu=guests,simulate"}):
        expect("the node filters", True, "filters: 1" in cluster[3].read(ADMIN + "processor"), 3)
        await_fit(cluster, 2, 1, "processor")
        await_fit(cluster, 2, 3, "yes")
        await_fit(cluster, 1, 3, "yes")
        for home, target, bit in ((2, 3, "0"), (1, 3, "1"), (3, HOME, "1")):
            expect(f"RDSEED on node {target}", [bit, bit], reported_rdseed(cluster[home], target), home)
        with stepped(cluster[2], "") as process:
            process.move(3)
            refused(process, 1, HOME_LACKS)
            advance(process, "end")

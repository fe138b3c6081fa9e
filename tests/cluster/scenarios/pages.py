# SPDX-License-Identifier: GPL-2.0-only
"""Zero pages and secret pages. Some scenarios need features that the lab kernel lacks and Debian's has."""

import contextlib

from clustertest.failed import Skip, expect
from clustertest.kit import program_text
from clustertest.scenario import scenario

KSM = "/sys/kernel/mm/ksm/"
FILE = "/var/tmp/cleared"

EVALUATE = program_text("pages/evaluate.py")
CLEARED = program_text("pages/cleared.py")
RECEIVER = program_text("pages/receiver.py")
DEV_ZERO = program_text("pages/dev_zero.py")
SECRET = program_text("pages/secret.py")
READ_MAPPING = program_text("pages/read_mapping.py")


def evaluates(process, expression, result):
    """Check the value of an expression in a program that ends with EVALUATE."""
    process.type(f"{expression}\n")
    process.expect(rf"result: {result}\s")


@contextlib.contextmanager
def merging(node):
    """Let KSM replace pages of zeros with the zero page."""
    if not node.cluster.debug and node.list(KSM) is None:
        raise Skip("this kernel has no KSM; make test-debug requires it")
    node.shell(f"cd {KSM}; echo 1 >use_zero_pages; echo 1 >run")
    try:
        yield
    finally:
        node.shell(f"cd {KSM}; echo 2 >run; echo 0 >run; echo 0 >use_zero_pages")


@contextlib.contextmanager
def cleared(home, size):
    """Start CLEARED, and remove its file afterwards."""
    try:
        with home.start(["python3", "-c", CLEARED + EVALUATE, str(size), FILE], tty=True) as process:
            process.expect("ready")
            yield process
    finally:
        home.run(["rm", "-f", FILE])


def zeros_survive_write(process, size):
    """Write behind the cleared part, which invalidates the guest's cache of the file."""
    evaluates(process, "data[0] == data[-1]", True)
    process.node.shell(f"printf X | dd of={FILE} bs=1 seek={size + 8191} conv=notrunc status=none")
    evaluates(process, "await_write() or data[:].count(0), 'away'", rf"\({size}, 'away'\)")
    expect("where it is", "2", process.where(), 1, process.command)
    process.move("home")
    evaluates(process, "data[:].count(0), 'home'", rf"\({size}, 'home'\)")


@scenario("pages/merged-zeros", debug=True)
def merged_zeros(cluster):
    """Cleared pages of a private file mapping stay zero after KSM has replaced them with the zero page."""
    home = cluster[1]
    with merging(home), merging(cluster[2]), cleared(home, 8192) as process:
        evaluates(process, "data.madvise(mmap.MADV_MERGEABLE)", None)
        home.until(f"/proc/{process.pid}/ksm_stat", r"ksm_zero_pages 2\b", 120)
        process.move("2")
        evaluates(process, "data[:].count(0)", 8192)
        # PR_SET_MEMORY_MERGE applies on the guest's node too. KSM merges a page in its second scan.
        evaluates(process, "ctypes.CDLL(None).prctl(67, 1, 0, 0, 0)", 0)
        cluster[2].until(KSM + "full_scans", r"^([3-9]|\d\d)", 120)
        cluster[2].until(KSM + "ksm_zero_pages", r"^[1-9]", 120)
        evaluates(process, "os.write((pipe := os.pipe())[1], data), os.read(pipe[0], 16384).count(0)",
                  r"\(16384, 8192\)")
        zeros_survive_write(process, 8192)


@scenario("pages/split-zeros", debug=True)
def split_zeros(cluster):
    """Cleared pages of a private file mapping stay zero after their large folio has been split."""
    size = 4 << 20
    with cleared(cluster[1], size) as process:
        process.move("2")
        # MADV_COLD for a part of a folio splits the folio.
        evaluates(process, "any(data.madvise(20, at, 4096) for at in range(0, size, 1 << 19))", False)
        zeros_survive_write(process, size)


@scenario("pages/merged-in-call", debug=True)
def merged_in_call(cluster):
    """The zeros that a blocked call has received reach the guest, although KSM has merged them at home."""
    home = cluster[1]
    with merging(home), home.start(["python3", "-c", RECEIVER + EVALUATE], tty=True) as process:
        process.expect("ready")
        process.move("2")
        process.type("here.recvmsg_into([data], 0, socket.MSG_WAITALL)[0], data[:].count(0)\n")
        home.until(f"/proc/{process.pid}/ksm_stat", r"ksm_zero_pages \d{3}", 120)
        home.must(["pkill", "-USR1", "-P", str(process.pid)])
        process.expect(r"result: \(2097152, 2097152\)", 120)


def reads(process, name, result):
    """Check what another process reads through /proc from the first mapping with this name."""
    read = process.node.run(["python3", "-c", READ_MAPPING, str(process.pid), name])
    expect(f"result of the read; stderr: {read['err']}", f"{result}\n", read["out"], 1, process.command)


@scenario("pages/dev-zero", debug=True)
def dev_zero(cluster):
    """An untouched private mapping of /dev/zero reads as zeros through /proc while its process is away."""
    with cluster[1].start(["python3", "-c", DEV_ZERO + EVALUATE], tty=True) as process:
        process.expect("ready")
        process.move("2")
        reads(process, "/dev/zero", "00000000")


@scenario("pages/secret", debug=True)
def secret(cluster):
    """Secret memory cannot be read through /proc while its process is away."""
    home = cluster[1]
    if not cluster.debug and home.read("/sys/module/secretmem/parameters/enable") is None:
        raise Skip("this kernel has no memfd_secret(); make test-debug requires it")
    with home.start(["python3", "-c", SECRET], tty=True) as process:
        process.expect("ready")
        for node in ("2", "home"):
            process.move(node)
            process.type(f"{node}\n")
            process.expect(f"secret {node}")
            expect("where it is", node.replace("home", "0"), process.where(), 1, process.command)
            reads(process, "secretmem", "EIO")

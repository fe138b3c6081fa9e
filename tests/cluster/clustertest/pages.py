# SPDX-License-Identifier: GPL-2.0-only
"""Pages that only optional kernel features create. Debian's configuration has these features."""

from .failed import Skip, expect
from .scenario import single

KSM = "/sys/kernel/mm/ksm/"

# Clears two pages of a private file mapping, and lets KSM replace them with the zero page.
CLEARED = """
import mmap, os, sys, tempfile
file = tempfile.TemporaryFile(dir="/var/tmp")
os.write(file.fileno(), b"A" * 12288)
data = mmap.mmap(file.fileno(), 12288, mmap.MAP_PRIVATE)
data[:8192] = bytes(8192)
data.madvise(mmap.MADV_MERGEABLE)
print("ready", flush=True)
for line in sys.stdin:
    print(line.strip(), data[:].count(0), "zeros", flush=True)
"""

# Writes to secret memory, and later passes that memory to a system call without touching it.
SECRET = """
import ctypes, mmap, os, sys
descriptor = ctypes.CDLL(None).syscall(447, 0)
os.ftruncate(descriptor, 4096)
data = mmap.mmap(descriptor, 4096)
data[:7] = b"secret "
print("ready", flush=True)
for line in sys.stdin:
    os.writev(1, [memoryview(data)[:7], line.encode()])
"""

READ_SECRET = """
import errno, os, sys
line = next(line for line in open(f"/proc/{sys.argv[1]}/maps") if "secretmem" in line)
try:
    print(os.pread(os.open(f"/proc/{sys.argv[1]}/mem", os.O_RDONLY), 7, int(line.split("-")[0], 16)))
except OSError as error:
    print(errno.errorcode[error.errno])
"""


def merged_zeros(cluster):
    """Cleared pages of a private file mapping stay zero after KSM has replaced them with the zero page."""
    home = cluster[1]
    if not cluster.debug and home.list(KSM) is None:
        raise Skip("this kernel has no KSM; make test-debug requires it")
    home.shell(f"cd {KSM}; echo 1 >use_zero_pages; echo 1 >run")
    try:
        with home.start(["python3", "-c", CLEARED], tty=True) as process:
            process.expect("ready")
            home.until(f"/proc/{process.pid}/ksm_stat", r"ksm_zero_pages 2\b", 120)
            for node in ("2", "home"):
                process.move(node)
                process.type(f"{node}\n")
                process.expect(f"{node} 8192 zeros")
    finally:
        home.shell(f"cd {KSM}; echo 2 >run; echo 0 >run; echo 0 >use_zero_pages")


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
            expect("the node of the process", node.replace("home", "0"), process.where(), 1, process.command)
            read = home.run(["python3", "-c", READ_SECRET, str(process.pid)])
            expect(f"result of the read; stderr: {read['err']}", "EIO\n", read["out"], 1, process.command)


def register():
    """Register all scenarios of this module."""
    single("pages/merged-zeros", merged_zeros, debug=True)
    single("pages/secret", secret, debug=True)

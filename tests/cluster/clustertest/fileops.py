# SPDX-License-Identifier: GPL-2.0-only
"""Fixtures for oMFS scenarios: remote-controlled processes, a second disk, outages and reboots.

Node 1 is always the server.
"""

import contextlib
import mmap
import os
import tempfile

from .failed import Failed, expect
from .faults import FAULT
from .files import mounted
from .kit import probe
from .patience import LONG, until
from .strangers import configure

# The mount point is part of the guest image, so it is the same inode after a reboot.
DISK, IMAGE = "/mnt", "/tmp/disk.img"
CREATE = os.O_RDWR | os.O_CREAT
WRITABLE = mmap.PROT_READ | mmap.PROT_WRITE
MIB = 1 << 20
EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2  # also for XFS
# How each kind of disk is made and mounted. Journals commit only on request, which exposes a missing sync.
DISKS = {
    "ext4": ("mkfs.ext4 -q -b 4096 -m 0 -N 1024", "48M", "commit=600"),
    "xfs": ("mkfs.xfs -q", "300M", "defaults"),
    "btrfs": ("mkfs.btrfs -q -m single", "128M", "commit=300"),
}


def seen_from(number, path=DISK):
    """Return the name by which a node reaches a path of the server."""
    return path if number == 1 else "/mfs/1" + path


class Driven:
    """A process that answers each command with a line that starts with "="."""

    def __init__(self, process):
        self.process, self.node, self.command = process, process.node, None

    def send(self, *words):
        """Send a command without waiting for its result."""
        self.command = " ".join(map(str, words))
        self.process.type(self.command + "\n")

    def result(self, seconds=LONG):
        """Return the result of the last command: a number, text, or the name of an error."""
        text = self.process.expect(r"^=.*\n", seconds)[1:].strip()
        return int(text) if text.isdigit() else text.strip('"')

    def returns(self, expected, seconds=LONG):
        """Check the result of the last command."""
        expect("result", expected, self.result(seconds), self.node.number, self.command)

    def attempt(self, *words):
        """Run a command and return its result."""
        self.send(*words)
        return self.result()

    def __call__(self, *words, gives=0):
        self.send(*words)
        self.returns(gives)


class Actor(Driven):
    """A process that executes file operations: see tests/probes/fileops.c."""

    def descriptor(self, *words):
        """Run an operation that must return a descriptor."""
        fd = self.attempt(*words)
        if not isinstance(fd, int):
            raise Failed(fd, self.node.number, self.command)
        return fd

    def open(self, path, flags=CREATE):
        """Open a file."""
        return self.descriptor("open", path, flags)

    def dirty(self, path, text):
        """Write to a file and leave it open, so that the data stays in the cache."""
        fd = self.open(path)
        self("write", fd, text)
        return fd

    def map(self, path, size=None):
        """Map a file shared and writable, optionally after setting its size."""
        fd = self.open(path)
        if size is not None:
            self("ftruncate", fd, size)
        self("mmap", fd, WRITABLE)
        return fd

    def begin(self, *words):
        """Start an operation and wait until it has blocked or completed."""
        self.send(*words)
        self.process.expect("^>")
        self.node.until(f"/proc/{self.process.pid}/stat", r"\) [SDI] ", LONG)


@contextlib.contextmanager
def actors(cluster, *numbers, path=DISK):
    """Start an actor on each listed node, working in a directory of the server."""
    with contextlib.ExitStack() as stack:
        started = [Actor(stack.enter_context(cluster[number].start([probe("fileops")], tty=True)))
                   for number in numbers]
        for actor in started:
            actor("chdir", seen_from(actor.node.number, path))
        yield started


def mount_disk(server):
    """Mount the image of the disk."""
    kind = server.cluster.disk
    server.must(["mount", "-t", kind, "-o", "loop," + DISKS[kind][2], IMAGE, DISK])


def unmount_disk(server):
    """Unmount the disk. The files of killed clients are closed asynchronously, hence the retry."""
    # mountpoint(1) fails on an XFS that has shut down.
    script = f"! grep -q ' {DISK} ' /proc/mounts || umount {DISK}"
    until(lambda: f"{DISK} is busy", lambda: not server.run(["sh", "-c", script])["status"])


@contextlib.contextmanager
def exported(cluster, *clients, tmpfs=None, options="defaults"):
    """Export a new file system at DISK: the cluster's kind of disk, or tmpfs with the given options.

    The disk has well over 16 MiB free, below which clients write through.
    """
    server = cluster[1]
    if tmpfs:
        server.must(["mount", "-t", "tmpfs", "-o", tmpfs, "disk", DISK])
    else:
        mkfs, size, _ = DISKS[cluster.disk]
        server.shell(f"rm -f {IMAGE}; truncate -s {size} {IMAGE}; {mkfs} {IMAGE}")
        mount_disk(server)
    try:
        with mounted(cluster, 1, *clients, options=options):
            yield
    finally:
        unmount_disk(server)
        server.must(["rm", "-f", IMAGE])


def fill_disk(server):
    """Use up the free space of the disk, until free_disk()."""
    server.shell(f"""
        cd {DISK}; filler=$(mktemp filler.XXXXXX) || exit 0
        # XFS allocates nothing unless it has room for the metadata too.
        free=$(($(stat -f -c '%a * %S' .)))
        for size in $free $((free - free / 64)) $((free - free / 8)); do ! fallocate -l $size $filler || break; done
        ! dd if=/dev/zero bs=4k >>$filler
    """)


def free_disk(server):
    """Undo fill_disk(). ext4 reuses the blocks only after a journal commit."""
    server.shell(f"rm {DISK}/filler.*; sync -f {DISK}")
    if server.cluster.disk == "btrfs":
        # It creates no file until its cleaner has freed the empty block groups.
        script = f"btrfs filesystem sync {DISK}; stat -f -c %a {DISK}"
        until(lambda: "no free space", lambda: int(server.shell(script).split()[-1]))


def stop_disk(cluster):
    """Stop the disk as a power failure would: whatever was not synced is lost."""
    if cluster.disk == "btrfs":
        # It has no such call, and writes nothing before its next commit.
        return
    with actors(cluster, 1) as (server,):
        server("ioctl", server.open(".", os.O_RDONLY), EXT4_IOC_SHUTDOWN, NOLOGFLUSH)


@contextlib.contextmanager
def frozen(server):
    """Freeze the disk."""
    server.must(["fsfreeze", "-f", DISK])
    try:
        yield
    finally:
        server.must(["fsfreeze", "-u", DISK])


@contextlib.contextmanager
def held_write(server, write=lambda: None):
    """Freeze the disk, call WRITE, and wait until a write is blocked there."""
    with frozen(server):
        write()
        is_held = ["sh", "-c", "grep -qs percpu_rwsem_wait /proc/[0-9]*/stack"]
        until(lambda: "no write waits", lambda: not server.run(is_held)["status"])
        yield


@contextlib.contextmanager
def disconnected(cluster, *numbers):
    """Cut the network of some nodes."""
    try:
        for number in numbers:
            cluster.cut(number)
        yield
    finally:
        for number in numbers:
            cluster.heal(number)
        cluster.whole()


def await_server(client):
    """Wait until a client reaches the server again. It fails fast for a while after a timeout."""
    argv = ["stat", "-f", "/mfs/1/etc"]
    until(lambda: client.run(argv)["err"], lambda: not client.run(argv, LONG)["status"])


def reboot(cluster, number):
    """Power-cycle a node and restore what files.mounted() had set up."""
    cluster.kill(number)
    cluster.start(number)
    cluster[number].write("/proc/hpc/admin/export", "no_root_squash")
    cluster[number].shell("mkdir -p /mfs; mount -t mfs mfs /mfs")


def reboot_server(cluster, stop=stop_disk):
    """Power-cycle the server after STOP. The clients must be disconnected until its disk is back.

    The lab discards a node's disks at power-off, so the image is carried over by the host.
    """
    stop(cluster)
    cluster[1].must(["zstd", "-qf1", IMAGE])
    with tempfile.NamedTemporaryFile() as saved:
        cluster.omlab("pull", 1, IMAGE + ".zst", saved.name)
        reboot(cluster, 1)
        cluster.omlab("push", 1, saved.name, IMAGE + ".zst")
    cluster[1].must(["zstd", "-qdf", "--rm", IMAGE + ".zst"])
    mount_disk(cluster[1])


@contextlib.contextmanager
def switched_off(cluster, number, is_connected=True):
    """Switch openMosix off on a node, and on again afterwards."""
    table = cluster[number].read("/proc/hpc/admin/config").splitlines()
    try:
        cluster[number].must(["setpe", "-off"], LONG)
        yield
    finally:
        configure(cluster[number], lambda lines: table + lines)
        if is_connected:
            cluster.whole()


def restart_in_order(cluster):
    """Shut the server down and boot it again. The disk is free although clients have open files."""
    def stop(cluster):
        cluster[1].must(["setpe", "-off"], LONG)
        cluster[1].must(["umount", DISK], LONG)
        stack.enter_context(disconnected(cluster, 2, 3))

    with contextlib.ExitStack() as stack:
        reboot_server(cluster, stop)


@contextlib.contextmanager
def armed(server, point, count):
    """Arm a fault point."""
    server.write(FAULT, f"{point} {count}")
    try:
        yield
    finally:
        server.write(FAULT, f"{point} 0")


@contextlib.contextmanager
def injected(server, point, count=1):
    """Arm a fault point, which must trigger COUNT times."""
    with armed(server, point, count):
        yield
        server.until(FAULT, rf"^{point}(\s+0)?$", LONG)

# SPDX-License-Identifier: GPL-2.0-only
"""Sequences of calls about who may do what with a file, and what is noted of it."""

import fcntl
import itertools
import os
import stat

from fs_calls import AT_EMPTY_PATH, UTIME_OMIT
from fs_stories import KEEP, NEW, PUNCH

CHANGES = (
    lambda one: one.write("f", b"x"),
    lambda one: one.ftruncate("f", 3),
    lambda one: one.truncate("f", 2),
    lambda one: one.fallocate("f", 0, 0, 9),
    lambda one: one.chown("f", -1, 5001),
    lambda one: one.chown("f", -1, -1),
    lambda one: one.copy("g", "f", 3, 0),
    lambda one: one.fallocate("f", PUNCH | KEEP, 0, 9),
    lambda one: one.write("f", b""),
)


def set_id(case):
    """Writing and a new owner take away the right to be somebody else."""
    case.owner.umask(0)
    for user, modes in (
        ("owner", (0o6777, 0o2767)),
        ("root", (0o6777,)),
        ("other", (0o6777, 0o2767, 0o4666)),
        ("member", (0o2777,)),
    ):
        one = getattr(case, user)
        for mode, change in itertools.product(modes, CHANGES):
            case.owner.open("new", "f", os.O_CREAT | os.O_RDWR, 0o666)
            case.owner.open("g", "g", os.O_CREAT | os.O_RDWR, 0o666)
            case.owner.pwrite("g", b"12345", 0)
            case.owner.chmod("f", mode)
            one.open("f", "f", os.O_RDWR)
            one.open("g", "g", os.O_RDONLY)
            change(one)
            case.root.lstat("f")
            case.root.unlink("f")


def group_of_directory(case):
    """What is made in a directory with the set-group-ID bit has its group."""
    case.root.mkdir("d")
    case.root.chown("d", 5002, 5001)
    case.root.chmod("d", 0o2777)
    for user in ("owner", "other", "member", "root"):
        one = getattr(case, user)
        one.open("f", "d/file-" + user, NEW, 0o2775)
        one.mkdir("d/dir-" + user, 0o755)
        one.mkdir("d/dirs-" + user, 0o2755)
        one.mknod("d/fifo-" + user, stat.S_IFIFO | 0o2775)
        one.symlink("x", "d/link-" + user)
        one.open("t", "d", os.O_TMPFILE | os.O_RDWR, 0o2775)
        one.fstat("t")
        for kind in ("file", "dir", "dirs", "fifo", "link"):
            one.lstat("d/%s-%s" % (kind, user))
        one.chmod("d/file-" + user, 0o2755)
        one.lstat("d/file-" + user)
        one.fchmod("f", 0o6755)
        one.lstat("d/file-" + user)


def inherited(case):
    """Default lists of rights take the place of the umask."""
    one = case.owner
    for mask in (0, 0o022, 0o077, 0o777):
        for number, entries in enumerate(
            (
                (),
                ((1, 7, -1), (4, 5, -1), (32, 0, -1)),
                ((1, 7, -1), (2, 7, 5003), (4, 5, -1), (8, 3, 5002), (16, 7, -1), (32, 5, -1)),
            )
        ):
            name = "d%o-%d" % (mask, number)
            one.umask(0o022)
            one.mkdir(name)
            one.acl(name, "default", *entries)
            one.umask(mask)
            one.mkdir(name + "/dir", 0o777)
            one.open("f", name + "/file", NEW, 0o666)
            one.open("g", name + "/exact", os.O_CREAT | os.O_WRONLY, 0o4751)
            one.mknod(name + "/fifo", stat.S_IFIFO | 0o666)
            one.mknod(name + "/node", stat.S_IFREG | 0o666)
            one.symlink("x", name + "/link")
            one.open("t", name, os.O_TMPFILE | os.O_RDWR, 0o666)
            one.fstat("t")
            for made in ("dir", "file", "exact", "fifo", "node", "link"):
                case.root.lstat(name + "/" + made)
                case.root.getxattr(name + "/" + made, "system.posix_acl_access", False)
                case.root.getxattr(name + "/" + made, "system.posix_acl_default", False)
            case.other.open("f", name + "/file", os.O_RDWR)
            case.member.list(name + "/dir")
            case.member.open("f", name + "/dir/file", NEW)
            case.root.list(name + "/dir")


def rights(case):
    """Lists of rights hold, and chmod() changes their mask."""
    one = case.owner
    one.open("f", "f", NEW, 0o600)
    one.acl("f", "access", (1, 6, -1), (2, 6, 5003), (4, 0, -1), (8, 4, 5002), (16, 6, -1), (32, 0, -1))
    for user in ("other", "member", "root"):
        for mode in (4, 2, 6, 1):
            getattr(case, user).access("f", mode)
        getattr(case, user).open("f", "f", os.O_RDWR)
        getattr(case, user).open("f", "f", os.O_RDONLY)
    one.chmod("f", 0o640)
    one.getxattr("f", "system.posix_acl_access")
    case.other.open("f", "f", os.O_RDWR)
    case.other.open("f", "f", os.O_RDONLY)
    case.other.acl("f", "access", (1, 6, -1), (4, 0, -1), (32, 7, -1))
    case.other.removexattr("f", "system.posix_acl_access")
    one.removexattr("f", "system.posix_acl_access")
    one.removexattr("f", "system.posix_acl_default")
    one.stat("f")
    one.acl("f", "access", (1, 6, -1))
    one.acl("f", "access", (1, 6, -1), (2, 6, 5003), (4, 0, -1), (32, 0, -1))
    one.setxattr("f", "system.posix_acl_access", b"nonsense")


def attributes(case):
    """Extended attributes of all sizes."""
    one = case.owner
    one.open("f", "f", NEW)
    for size in (0, 1, 100, 3000, 5000, 65536, 65537):
        one.setxattr("f", "user.a", b"v" * size)
        one.getxattr_size("f", "user.a", 0)
        one.getxattr_size("f", "user.a", 1)
        one.getxattr_size("f", "user.a", 65536)
        one.getxattr_size("f", "user.a", 100000)
    for number in range(20):
        one.setxattr("f", "user.n%d" % number, b"%d" % number)
    for size in (0, 1, 10, 1000, 100000):
        one.listxattr_size("f", size)
    one.listxattr("f")
    case.other.getxattr("f", "user.n1")
    case.other.setxattr("f", "user.n1", b"2")
    case.root.setxattr("f", "trusted.x", b"1")
    one.listxattr("f")
    one.getxattr("f", "trusted.x")
    one.chmod("f", 0)
    case.other.getxattr("f", "user.n1")
    case.other.listxattr("f")
    case.root.setxattr("f", "security.capability", bytes.fromhex("0100000200040000000000000000000000000000"))
    case.root.getxattr("f", "security.capability")
    one.chmod("f", 0o755)
    one.write("f", b"1")
    case.root.getxattr("f", "security.capability")


ATTEMPTS = (
    lambda case, flags: case.root.open("g", "f", os.O_WRONLY),
    lambda case, flags: case.root.open("g", "f", os.O_WRONLY | os.O_APPEND),
    lambda case, flags: case.root.write("g", b"more"),
    lambda case, flags: case.root.setfl("g", 0),
    lambda case, flags: case.root.open("g", "f", os.O_RDONLY | os.O_TRUNC),
    # Unlike a local file system, oMFS also refuses this write to an append-only file.
    lambda case, flags: flags == 0x10 and case.root.write("f", b"x"),
    lambda case, flags: case.root.ftruncate("f", 1),
    lambda case, flags: case.root.truncate("f", 1),
    lambda case, flags: case.root.chmod("f", 0o600),
    lambda case, flags: case.root.chown("f", 1, 1),
    lambda case, flags: case.root.utimes("f", None, None),
    lambda case, flags: case.root.utimes("f", (1, 1), (1, 1)),
    lambda case, flags: case.root.setxattr("f", "user.x", b"1"),
    lambda case, flags: case.root.link("f", "f2"),
    lambda case, flags: case.root.rename("f", "f3"),
    lambda case, flags: case.root.unlink("f"),
    lambda case, flags: case.root.access("f", 2),
    lambda case, flags: case.root.fallocate("f", 0, 0, 99),
    lambda case, flags: case.root.open("h", "d/new%d" % flags, NEW),
    lambda case, flags: case.root.mkdir("d/dir%d" % flags),
    lambda case, flags: case.root.rmdir("d/in"),
    lambda case, flags: case.root.rename("d/in", "d/in2"),
    lambda case, flags: case.root.rename("d/in", "in"),
    lambda case, flags: case.root.rmdir("d"),
    lambda case, flags: case.root.rename("d", "e"),
    lambda case, flags: case.root.open("t", "d", os.O_TMPFILE | os.O_RDWR),
    lambda case, flags: case.owner.flags("f", 0),
    lambda case, flags: case.owner.access("f", 2),
)


def fixed(case):
    """Files that nobody changes, and files that only grow."""
    root = case.root
    root.open("f", "f", NEW, 0o666)
    root.write("f", b"hello")
    root.mkdir("d")
    root.chmod("d", 0o777)
    root.mkdir("d/in")
    for flags in (0x10, 0x20):
        root.flags("f", flags)
        root.flags("d", flags)
        root.statx("f")
        for call in ATTEMPTS:
            call(case, flags)
    root.list("d")
    root.flags("f", 0)
    root.flags("d", 0)
    root.content("f")
    root.xflags("f")


def only_a_path(case):
    """O_PATH."""
    one = case.owner
    one.open("f", "f", NEW, 0o644)
    one.symlink("f", "l")
    one.mkdir("d")
    one.open("p", "f", os.O_PATH)
    one.open("l", "l", os.O_PATH | os.O_NOFOLLOW)
    one.open("d", "d", os.O_PATH)
    for name in "pld":
        one.fstat(name)
        one.getfl(name)
        one.read(name, 1)
        one.write(name, b"1")
        one.fchmod(name, 0o600)
        one.fchown(name, -1, -1)
        one.ftruncate(name, 0)
        one.fsync(name)
        one.lseek(name, 0, 0)
        one.flock(name, fcntl.LOCK_SH)
        one.lock(name, "r")
        one.getdents(name, 1000)
        one.dup(name, name + "2")
    one.open("x", "new", NEW, at="d")
    one.open("x", "new", os.O_RDWR, at="d")
    one.fchdir("d")
    one.cwd()
    one.unlink("../f")
    one.fstat("p")
    one.stat("")
    one.statx("", flags=AT_EMPTY_PATH)


def last_use(case):
    """Times of access."""
    one = case.owner
    old = (1000000000, 5)
    one.open("f", "f", NEW)
    one.write("f", b"12345")
    one.mkdir("d")
    one.open("in", "d/in", NEW)
    one.symlink("f", "l")
    for name, use in (
        ("f", lambda: one.pread("f", 3, 0)),
        ("f", lambda: one.pread("f", 0, 0)),
        ("f", lambda: one.pread("f", 3, 99)),
        ("f", lambda: one.write("f", b"1")),
        ("f", lambda: one.content("f")),
        ("f", lambda: one.chmod("f", 0o600)),
        ("f", lambda: one.ftruncate("f", 3)),
        ("f", lambda: one.ftruncate("f", 3)),
        ("f", lambda: one.truncate("f", 3)),
        ("f", lambda: one.write("f", b"")),
        ("f", lambda: one.link("f", "f2")),
        ("f", lambda: one.setxattr("f", "user.x", b"1")),
        ("d", lambda: one.list("d")),
        ("d", lambda: one.open("o", "d/o", NEW)),
        ("d", lambda: one.unlink("d/o")),
        ("l", lambda: one.readlink("l")),
        ("l", lambda: one.stat("l")),
        ("d", lambda: one.chmod("d/in", 0o600)),
        ("d", lambda: one.stat("d/in")),
    ):
        one.utimes(name, old, old, follow=False)
        one.touched(name)
        use()
        one.times_of(name)
        one.touched(name)
    one.open("n", "f", os.O_RDONLY | os.O_NOATIME)
    one.utimes("f", old, old)
    one.read("n", 3)
    one.times_of("f")
    case.other.open("n", "f", os.O_RDONLY | os.O_NOATIME)
    case.other.utimes("f", None, None)
    one.chmod("f", 0o666)
    case.other.utimes("f", None, None)
    case.other.utimes("f", old, old)
    case.other.utimes("f", (0, UTIME_OMIT), (0, UTIME_OMIT))


STORIES = (set_id, group_of_directory, inherited, rights, attributes, fixed, only_a_path, last_use)


def cases():
    """All stories."""
    for story in STORIES:
        yield "story/" + story.__name__, story

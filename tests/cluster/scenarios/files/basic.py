# SPDX-License-Identifier: GPL-2.0-only
"""Files of other nodes at /mfs: they answer as local ones do, and what one node has finished the next one sees."""

import contextlib
import functools
import itertools
import os

from clustertest.failed import Failed, expect
from clustertest.kit import THERE, program_text
from clustertest.scenario import add, scenario
from fixtures.files import DATA, Caller, mounted

SHOWN = 60  # lines of a difference

FIRST_READERS = program_text("files/first_readers.py")
DETACHER = program_text("files/detacher.py")
TRUNCATER = program_text("files/truncater.pl")


def seen(one, two, what):
    """Calls of two processes, and the answers that two processes of one computer would get."""

    def has(caller, answer, *call):
        expect("%s: %s%r" % (what, call[0], call[1:]), answer, caller(*call))

    new, both = os.O_CREAT | os.O_EXCL | os.O_RDWR, os.O_RDWR
    has(two, "ENOENT", "lstat", "f")
    has(one, None, "open", "f", "f", new, 0o640)
    has(two, "file 0640 root:root links=1 size=0 rdev=0", "lstat", "f")
    has(two, "EEXIST", "open", "f", "f", new)
    has(two, None, "open", "f", "f", both)
    has(one, 5, "write", "f", "hello")
    has(two, "file 0640 root:root links=1 size=5 rdev=0", "fstat", "f")
    has(two, "hello", "read", "f", 99)
    has(two, 3, "write", "f", "you")
    has(one, "you", "read", "f", 99)
    has(two, None, "ftruncate", "f", 2)
    has(one, 2, "lseek", "f", 0, os.SEEK_END)
    has(one, None, "open", "a", "f", os.O_WRONLY | os.O_APPEND)
    has(two, None, "open", "a", "f", os.O_WRONLY | os.O_APPEND)
    for caller, size in zip((one, two, one, two), itertools.count(3)):
        has(caller, 1, "write", "a", "x")
        has(caller, size, "lseek", "a", 0, os.SEEK_CUR)
    has(one, None, "lock", "f", "w", 0, 9)
    has(two, "EAGAIN", "lock", "f", "r", 3, 1)
    has(one, None, "lock", "f", "u", 2, 3)
    has(two, None, "lock", "f", "r", 3, 1)
    has(two, None, "flock", "f", 6)
    has(one, "EAGAIN", "flock", "f", 6)
    has(two, [], "list", "d")
    has(one, None, "mkdir", "d/in")
    has(two, ["in"], "list", "d")
    has(one, 0, "rename", "f", "d/in/g")
    has(two, "ENOENT", "stat", "f")
    has(two, True, "same_open", "f", "d/in/g")
    has(two, 0, "rename", "d/in", "in")
    has(one, "ENOENT", "stat", "d/in/g")
    has(one, None, "chmod", "in/g", 0o4600)
    has(two, "file 4600 root:root links=1 size=6 rdev=0", "stat", "in/g")
    has(one, None, "unlink", "in/g")
    has(two, [], "list", "in")
    has(two, "file 4600 root:root links=0 size=6 rdev=0", "fstat", "f")
    has(two, "xxxx", "pread", "f", 9, 2)
    has(two, None, "rmdir", "in")
    has(one, "ENOENT", "stat", "in")
    for caller in (one, two):
        has(caller, None, "close", "f")
        has(caller, None, "close", "a")


def between(pairs, cluster):
    """What one node has finished, the next one sees."""
    with mounted(cluster, 1, 2, 3), contextlib.ExitStack() as stack:
        cluster[1].shell("mkdir %s/d" % DATA)
        callers = {number: Caller(cluster[number], ("/mfs/1" if number > 1 else "") + DATA) for number in (1, 2, 3)}
        for caller in callers.values():
            stack.enter_context(caller.process)
        for one, two in pairs:
            seen(callers[one], callers[two], "node %d, then %d" % (one, two))
        holder, other = callers[2], callers[1]
        for caller, answer in ((holder, None), (other, "EAGAIN")):
            expect("open()", None, caller("open", "f", "lock", os.O_CREAT | os.O_RDWR))
            expect("a lock", answer, caller("lock", "f", "w"))
        cluster[2].must(["kill", "-9", str(holder.process.pid)])
        holder.process.finish(60)
        expect("the lock of a process that was killed", None, other("lock", "f", "w"))


# The file's own node, which is 1, and another one; the other way round; and two others.
PAIRS = ((1, 2), (2, 1), (2, 3))

about = "what one node has finished, the next one sees at once"
for name, pairs in (("between", PAIRS), ("many/between", itertools.permutations((1, 2, 3), 2))):
    add("files/" + name, about, functools.partial(between, tuple(pairs)), nodes=3, cpus=2,
        long=pairs is not PAIRS, debug=pairs is PAIRS)

# File systems of node 1: name, mount options, and the effective user of root's set-user-ID programs.
PLACES = (("suid", "size=1M", "0\n"), ("nosuid", "nosuid", "1000\n"), ("noexec", "noexec", ""))


@scenario("files/privileges", cpus=2)
def privileges(cluster):
    """A program of another node gives the privileges that it gives there, and none if root of that node is nobody here"""
    home, room = cluster[1], "/var/tmp/programs"

    def runs(number, place):
        program = ["setpriv", "--reuid=1000", "--regid=1000", "--clear-groups", "/mfs/1%s/%s/id" % (room, place), "-u"]
        return cluster[number].run(program)["out"]

    with contextlib.ExitStack() as ends_all:
        for place, options, _ in PLACES:
            path = "%s/%s" % (room, place)
            home.shell(f"mkdir -p {path}; mount -t tmpfs -o {options} place {path}; install -m 4755 /usr/bin/id {path}")
            ends_all.callback(home.shell, f"umount {path}; rmdir {path}")
        ends_all.enter_context(mounted(cluster, 1, 2))
        for place, _, user in PLACES:
            for number in (1, 2):
                expect("a user who runs it in %s" % place, user, runs(number, place), number, "id -u")
        cluster[2].write("/proc/hpc/admin/export", "root_squash")
        cluster[2].shell("umount -R /mfs; mount -t mfs mfs /mfs")
        expect("a user whose node trusts nobody", "1000\n", runs(2, "suid"), 2, "id -u")


@scenario("files/own", cpus=2, slow=True)
def own(cluster):
    """A node's own files cost nothing more below /mfs: its file systems are there, whole from the first moment, and go"""
    home, early, late = cluster[1], DATA + "/early", DATA + "/late"
    user = "setpriv --reuid=1000 --regid=1000 --clear-groups "

    def has(what, answer, command):
        expect(what, answer, home.shell(command), 1, command)

    with mounted(cluster, 1), contextlib.ExitStack() as ends_all:
        home.shell(f"mkdir {early} {late}; mount -t tmpfs early {early}; echo one > {early}/file")
        ends_all.callback(home.shell, f"umount {early}")
        expect("failures of concurrent first readers", "", home.must(["python3", "-c", FIRST_READERS, early], seconds=900), 1)
        home.must(["python3", "-c", DETACHER, early], seconds=300)
        has("what a listing mounts", "", "ls -la /mfs >/dev/null; ! grep ' /mfs/' /proc/mounts")
        has("a first reader who is not root", "one\n", f"{user} cat /mfs/1{early}/file")
        has("what is mounted after umount", "", "umount /mfs; ! grep ' /mfs' /proc/mounts; mount -t mfs mfs /mfs")
        has("the same file", "one\n", f"test /mfs/1{early}/file -ef {early}/file && cat /mfs/1{early}/file")
        has("its name", f"/mfs/1{early}\n", f"cd /mfs/1{early} && pwd -P")
        has("what is not for other nodes", "", "ls /mfs/1/proc /mfs/1/sys /mfs/1/mfs | sed '/:$/d; /^$/d'")
        has("a file that is mounted, and a mount that is hidden", "one\n", f"""
            cd {DATA}; touch one/file; mount --bind {early}/file one/file
            mkdir two/sub; mount --bind {early} two/sub; mount -t tmpfs cover two; mkdir two/sub
            trap 'umount one/file two two/sub' EXIT
            umount -R /mfs; mount -t mfs mfs /mfs; cat /mfs/1{DATA}/one/file; ls /mfs/1{DATA}/two/sub""")
        has("stacked mounts, before and after an unmount", "top\none\n", f"""
            mount -t tmpfs top {early}; echo top > {early}/file
            umount -R /mfs; mount -t mfs mfs /mfs; cat /mfs/1{early}/file
            umount {early}; cat /mfs/1{early}/file; ! grep ^top /proc/mounts""")
        has("an unbindable mount", "one\n", f"""
            umount /mfs; mount --make-unbindable {early}; trap 'umount -l /mfs; mount -t mfs mfs /mfs' EXIT
            mount -t mfs mfs /mfs; cat /mfs/1{early}/file; mount --make-shared {early}""")
        has("a container", "one\n", f"umount /mfs; mount -t mfs mfs /mfs; unshare --mount cat /mfs/1{early}/file")
        home.shell(f"ls /mfs/1; mount -t tmpfs late {late}; echo two > {late}/file")
        has("a later mount", "two\n", f"cat /mfs/1{late}/file; umount {late}")
        has("what it leaves", "", "! grep ^late /proc/mounts; ls /mfs/1" + late)


@scenario("files/deepest-call", cpus=2, debug=True)
def deepest_call(cluster):
    """A deputy has the kernel stack for a truncate() that first writes back cached data."""
    with mounted(cluster, 1, 2):
        cluster[1].must(["mosrun", "-2", "perl", "-e", TRUNCATER, f"/mfs/2{DATA}/file"], 120)
        expect("the file", "x" * 100, cluster[2].read(f"{DATA}/file"), 2)


def alike(number, options, arguments, cluster):
    """The same calls on a local directory and on one behind /mfs."""
    node = cluster[number]
    with mounted(cluster, *{1, number}, options=options):
        result = node.run(
            ["python3", THERE + "/files.py", "--most", "5", *arguments, DATA + "/one", "/mfs/1" + DATA + "/two"], 3600
        )
    if result["status"]:
        lines = (result["out"] + result["err"]).splitlines()
        raise Failed("\n".join(["answers differ:", *lines[:SHOWN], *lines[-1:]]), number, "files.py " + " ".join(arguments))


# How /mfs is used: by which node, mounted how; and each so manieth case for a quick look and for a long one.
WAYS = {
    "wire": (1, "nolocal", 401, 3, "of its own, by the network"),
    "own": (1, "nodev", 701, 11, "of its own, which a restricted /mfs does not bind"),
    "other": (2, "defaults", 701, 31, "of another node"),
}

for way, (number, options, few, many, about) in WAYS.items():
    for name, step in (("some", few), ("many", many)):
        add(
            "files/%s/%s" % (name, way),
            "%s calls on files %s" % (name, about),
            functools.partial(alike, number, options, ["--part", "1/%d" % step]),
            cpus=2,
            slow=way == "wire",
            long=name == "many" or way == "own",
        )

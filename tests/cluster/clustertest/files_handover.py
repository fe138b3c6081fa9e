# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: two clients change the same names before a crash, and the second one recovers first."""

import contextlib
import os

from . import fileops
from .failed import expect
from .fileops import DISK, actors, disconnected, seen_from
from .files_hard import hard, uncommitted
from .outages import LOST
from .scenario import single


@contextlib.contextmanager
def followed_by_crash(cluster, between="true", status=0):
    """Let the server lose power after the body.

    Node 3 recovers, the server runs the script BETWEEN, and then node 2 recovers and syncs with STATUS.
    """
    def sync(number):
        return cluster[number].run(["sync", "-f", seen_from(number)], LOST)["status"]

    with contextlib.ExitStack() as stack:
        with uncommitted(cluster):
            yield
            stack.enter_context(disconnected(cluster, 2))
            cluster.cut(3)
            try:
                fileops.reboot_server(cluster)
            finally:
                cluster.heal(3)
        expect("the status of sync", 0, sync(3), 3)
        cluster[1].shell(f"cd {DISK}; {between}")
    expect("the status of sync", status, sync(2), 2)


def consumed_files(cluster):
    """A file that one client has created and another has removed or replaced does not return"""
    with hard(cluster, 2, 3):
        cluster[1].shell(f"cd {DISK}; mkdir spool plain moved; touch moved/old; sync")
        with followed_by_crash(cluster):
            cluster[2].shell(f"cd {seen_from(2)}/spool; for name in 1 2 3; do echo job >tmp; mv tmp $name; done")
            # The lookup of the last file brings the first removal to the disk.
            cluster[3].shell(f"cd {seen_from(3)}/spool; rm 1")
            cluster[2].shell(f"cd {seen_from(2)}; echo job >plain/job")
            cluster[3].shell(f"cd {seen_from(3)}; rm plain/job spool/2; echo new >tmp; mv tmp spool/3")
        expect("the files", ["./moved/old", "./spool/3"], sorted(cluster[1].shell(f"cd {DISK}; find . -type f").split()), 1)
        expect("the replaced file", "new\n", cluster[1].read(DISK + "/spool/3"), 1)
        with followed_by_crash(cluster):
            cluster[2].shell(f"cd {seen_from(2)}/moved; mv old new")
            cluster[3].shell(f"rm {seen_from(3)}/moved/new")
        expect("the renamed file", "", cluster[1].shell(f"ls {DISK}/moved"), 1)


def emptied_places(cluster):
    """A file survives if another client removes the name or the directory that it has just left"""
    with hard(cluster, 2, 3):
        cluster[1].shell(f"cd {DISK}; mkdir stage in out; printf linked >in/linked; sync")
        for script, removal, name in (("printf moved >stage/moved; mv stage/moved out", "rmdir stage", "moved"),
                                      ("ln in/linked out", "rm in/linked", "linked")):
            cluster[3].shell(f"ls -lR {seen_from(3)}")
            with followed_by_crash(cluster):
                cluster[2].shell(f"cd {seen_from(2)}; {script}")
                cluster[3].shell(f"cd {seen_from(3)}; {removal}")
            expect("the file", name, cluster[1].read(f"{DISK}/out/{name}"), 1)


def early_consumer(cluster):
    """The data of a file is not lost if a program removes it between the crash and its writer's recovery"""
    with hard(cluster, 2, 3):
        cluster[1].shell(f"cd {DISK}; mkdir spool tmp new; sync")
        with followed_by_crash(cluster, "rm spool/job new/mail", status=1):
            cluster[2].shell(f"cd {seen_from(2)}; printf job >spool/job; printf mail >tmp/mail; mv tmp/mail new; touch tmp/next")
            cluster[3].shell(f"touch {seen_from(3)}/spool/other")
            cluster[1].must(["sync", DISK + "/spool"])
        expect("the file", "job", cluster[1].read(DISK + "/spool/job"), 1)
        expect("the rescued file", "mail", cluster[1].shell(f"cat {DISK}/*/mail.*.mfs-rescued"), 1)


def consumed_directory(cluster):
    """The writer of a file is told if a program removes its directory between the crash and its recovery"""
    with hard(cluster, 2, 3):
        for script, status in (("printf job >spool/job", 1), ("printf job >job; mv job spool; touch next", 1),
                               ("printf job >spool/job; rm spool/job", 0)):
            cluster[1].shell(f"mkdir {DISK}/spool; sync")
            with followed_by_crash(cluster, "rm -r spool", status=status):
                cluster[2].shell(f"cd {seen_from(2)}; {script}")
                cluster[3].shell(f"touch {seen_from(3)}/spool/other")
                cluster[1].must(["sync", DISK + "/spool"])


def removed_directory(cluster):
    """No loss is reported if another client has removed a new file with its directory before the crash"""
    with hard(cluster, 2, 3):
        cluster[1].shell(f"mkdir {DISK}/spool; sync")
        with followed_by_crash(cluster):
            cluster[2].shell(f"printf job >{seen_from(2)}/spool/job")
            cluster[3].shell(f"cd {seen_from(3)}; cat spool/job; rm -r spool")
        expect("the files", "", cluster[1].shell(f"find {DISK} -name 'spool' -o -name 'job*'"), 1)


def replaced_while_open(cluster):
    """An open file outlasts its replacement by another client, a crash, and that client's recovery"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (reader,):
        cluster[1].shell(f"printf old >{DISK}/file; sync")
        fd = reader.open("file", os.O_RDWR)
        with followed_by_crash(cluster):
            cluster[3].shell(f"cd {seen_from(3)}; printf new >tmp; mv tmp file")
        reader("pread", fd, 0, 9, gives="old")
        reader("fsync", fd)
        expect("the new file", "new", cluster[1].read(DISK + "/file"), 1)


def register():
    """Register the scenarios."""
    for run in (consumed_files, emptied_places, early_consumer, consumed_directory, removed_directory, replaced_while_open):
        single("files/hard/" + run.__name__.replace("_", "-"), run, 3, cpus=2, long=True, debug=run is consumed_files)

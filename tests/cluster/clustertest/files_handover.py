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
def followed_by_crash(cluster):
    """Let the server lose power after the body. Node 3 repeats its changes before node 2."""
    def sync(number):
        cluster[number].must(["sync", "-f", seen_from(number)], LOST)

    with contextlib.ExitStack() as stack:
        with uncommitted(cluster):
            yield
            stack.enter_context(disconnected(cluster, 2))
            cluster.cut(3)
            try:
                fileops.reboot_server(cluster)
            finally:
                cluster.heal(3)
        sync(3)
    sync(2)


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
    for run in (consumed_files, replaced_while_open):
        single("files/hard/" + run.__name__.replace("_", "-"), run, 3, cpus=2, long=True, debug=run is consumed_files)

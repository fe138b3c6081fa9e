# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: a client builds on a change that a program on the server has not synced, and the server crashes."""

import os

from .failed import expect
from .fileops import DISK, actors, disconnected, seen_from
from .files_handover import followed_by_crash
from .files_hard import hard, prepare
from .outages import LOST
from .patience import until
from .scenario import single

NEW_LOG = os.O_WRONLY | os.O_CREAT | os.O_TRUNC


def continue_log(cluster, logger, fd, name, text="first"):
    """Check that the descriptor of a log with TEXT still works."""
    logger("write", fd, "second")
    logger("close", fd)
    cluster[3].must(["sync", "-f", seen_from(3)])
    expect("the log", text + "second", cluster[1].read(f"{DISK}/{name}"), 1)


def restored_times(cluster):
    """A new file outlasts a crash if a program has freed its name and restored the times of the directory"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (logger,):
        # The server has no record of a directory that no client has changed.
        for directory, script in (("unknown", "true"), ("known", "touch known/other")):
            prepare(cluster, f"mkdir {directory}; echo old >{directory}/log")
            cluster[3].shell(f"cd {seen_from(3)}; {script}; touch -d '-1 hour' {directory}; sync -f .")
            with followed_by_crash(cluster):
                cluster[1].shell(f"cd {DISK}/{directory}; touch -r . /tmp/times; rm log; touch -r /tmp/times .")
                fd = logger.open(directory + "/log", NEW_LOG)
                logger("write", fd, "first")
            continue_log(cluster, logger, fd, directory + "/log")


def freed_during_request(cluster):
    """A new file outlasts a crash if a program has freed its name while another request waited in that directory"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (logger,):
        prepare(cluster, "mkdir cached logs; echo old | tee cached/file logs/log")
        cluster[2].must(["cat", seen_from(2) + "/cached/file"])
        with followed_by_crash(cluster):
            with disconnected(cluster, 2):
                # The link waits for the lease of node 2.
                logger.begin("link", "cached/file", "logs/link")
                is_waiting = ["sh", "-c", "grep -qs mfs_vfs_link /proc/[0-9]*/stack"]
                until(lambda: "no link waits", lambda: not cluster[1].run(is_waiting)["status"])
                cluster[1].shell(f"cd {DISK}/logs; mv log log.1")
                logger.returns(0, LOST)
            fd = logger.open("logs/log", NEW_LOG)
            logger("write", fd, "first")
        continue_log(cluster, logger, fd, "logs/log")
        expect("the rotated log", "old\n", cluster[1].read(DISK + "/logs/log.1"), 1)


def local_files(cluster):
    """A client's writes outlast a crash if a program on the server has just created or rewritten their file"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (logger,):
        # In the second round the server has a record of the file.
        for _ in range(2):
            with followed_by_crash(cluster):
                cluster[1].shell(f"printf template >{DISK}/log")
                fd = logger.open("log", os.O_WRONLY)
                logger("write", fd, "replaced")
                expect("the log", "replaced", cluster[1].read(DISK + "/log"), 1)
            continue_log(cluster, logger, fd, "log", "replaced")


def own_files(cluster):
    """The server syncs nothing for a client that changes only its own files"""
    with hard(cluster, 2, 3):
        prepare(cluster, "mkdir work")
        with followed_by_crash(cluster, "test -z \"$(ls work)\""):
            cluster[2].shell(f"""cd {seen_from(2)}/work; mkdir -p sub/empty; printf data >sub/file; chmod 600 sub/file
                touch -d '-1 day' sub sub/file; ln sub/file link; rmdir sub/empty; mv sub moved""")
            # The reader makes the client return its lease.
            cluster[1].must(["cat", DISK + "/work/link"])
            cluster[2].shell(f"cd {seen_from(2)}/work; printf more >>link; touch moved/next")
        expect("the file", "datamore", cluster[1].read(DISK + "/work/moved/file"), 1)


def register():
    """Register the scenarios."""
    for run in (restored_times, freed_during_request, local_files, own_files):
        single("files/hard/" + run.__name__.replace("_", "-"), run, 3, cpus=2, long=True, debug=run is restored_times)

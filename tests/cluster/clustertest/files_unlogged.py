# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: a client builds on a change that a program on the server has not synced, and the server crashes."""

import os

from .failed import expect
from .fileops import DISK, actors, disconnected, seen_from
from .files_handover import followed_by_crash
from .files_hard import hard, prepare, uncommitted
from .outages import LOST
from .patience import until
from .scenario import single

NEW_LOG = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
TREE_FILES = 200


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


def open_files(cluster):
    """A client's changes outlast a crash if a program on the server has just changed a file that the client has open"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "printf ........ | tee written truncated mapped renamed")
        written, truncated, renamed = (client.open(name) for name in ("written", "truncated", "renamed"))
        mapped = client.map("mapped")
        with followed_by_crash(cluster):
            cluster[1].shell(f"cd {DISK}; for name in written truncated mapped; do printf local 1<>$name; done")
            client("write", written, "L")
            client("ftruncate", truncated, 6)
            client("store", mapped, 0, "L")
            cluster[1].shell(f"cd {DISK}; mv renamed moved")
            client("write", renamed, "L")
        for fd in (written, truncated, mapped, renamed):
            client("fsync", fd)
        for name, text in (("written", "Local..."), ("truncated", "local."), ("mapped", "Local..."), ("moved", "L.......")):
            expect("the file " + name, text, cluster[1].read(f"{DISK}/{name}"), 1)


def alternating_programs(cluster):
    """A crash loses nothing of a file that a client and a program on the server write in turn"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "touch file")
        with actors(cluster, 1) as (local,):
            remote, own = client.open("file"), local.open("file")
            for pos in range(0, 8, 2):
                local("pwrite", own, pos, "l")
                # The first hard client that opens the file need not be its writer.
                cluster[2].shell(f": <>{seen_from(2)}/file")
                client("pwrite", remote, pos + 1, "c")
        with followed_by_crash(cluster):
            pass
        client("fsync", remote)
        expect("the file", "lclclclc", cluster[1].read(DISK + "/file"), 1)


def moved_directories(cluster):
    """A crash does not undo the change of a directory or a symbolic link through which a client has written since"""
    with hard(cluster, 2, 3):
        prepare(cluster, "mkdir -p run/out staging/out; printf old | tee run/out/result staging/out/result")
        cluster[3].shell(f"cd {seen_from(3)}; cat */out/result")
        with followed_by_crash(cluster):
            cluster[1].shell(f"cd {DISK}; mv run run.old; mv staging run")
            cluster[3].shell(f"printf new >{seen_from(3)}/run/out/result")
        expect("the results", "newold", cluster[1].shell(f"cd {DISK}; cat run/out/result run.old/out/result"), 1)
        prepare(cluster, "ln -s run current")
        with followed_by_crash(cluster):
            cluster[1].shell(f"ln -sfn run.old {DISK}/current")
            cluster[3].shell(f"printf linked >{seen_from(3)}/current/out/result")
        expect("the result", "linked", cluster[1].read(DISK + "/current/out/result"), 1)


def emptied_log(cluster):
    """A client's append outlasts a crash if a program on the server has emptied the log after its previous one"""
    with hard(cluster, 2, 3):
        prepare(cluster, "seq 9 >log")
        cluster[3].shell(f"echo before >>{seen_from(3)}/log")
        cluster[1].shell(f": >{DISK}/log")
        cluster[3].shell(f"echo after >>{seen_from(3)}/log")
        with followed_by_crash(cluster):
            pass
        expect("the log", "after\n", cluster[1].read(DISK + "/log"), 1)


def local_tree(cluster):
    """The server does not sync each file of a tree that one of its programs has made"""
    def flushes():
        return int(cluster[1].shell(f"cat /sys/block/$(basename $(findmnt -no SOURCE {DISK}))/stat").split()[15])

    with hard(cluster, 2), uncommitted(cluster):
        cluster[1].shell(f"cd {DISK}; mkdir tree; cd tree; seq {TREE_FILES} | split -l 1")
        before = flushes()
        cluster[2].must(["chmod", "-R", "go-r", seen_from(2) + "/tree"], LOST)
        expect("far fewer flushes than files", True, flushes() - before < TREE_FILES / 4, 1)


def local_links(cluster):
    """No loss is reported if a client changes a symbolic link that a program on the server has just made"""
    with hard(cluster, 2, 3):
        with followed_by_crash(cluster):
            cluster[1].shell(f"ln -s target {DISK}/link")
            cluster[3].shell(f"chown -h 7 {seen_from(3)}/link")
        expect("the owner", "7\n", cluster[1].shell(f"stat -c %u {DISK}/link"), 1)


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
    for run in (restored_times, freed_during_request, local_files, open_files, alternating_programs,
                moved_directories, emptied_log, local_tree, local_links, own_files):
        single("files/hard/" + run.__name__.replace("_", "-"), run, 3, cpus=2, long=True, debug=run is restored_times)

# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: a client builds on a change that a program on the server has not synced, and the server crashes."""

import contextlib
import os

from clustertest.failed import expect
from clustertest.scenario import scenario
from fixtures.fileops import CREATE, DISK, WRITABLE, actors, armed, disconnected, seen_from
from fixtures.hard_mounts import (
    APPEND,
    await_commit,
    await_stack,
    crash,
    crashed,
    followed_by_crash,
    hard,
    prepare,
    uncommitted,
)
from fixtures.outages import LOST

NEW_LOG = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
TREE_FILES = LOG_LINES = 200
SLOW_COMMIT = 15  # seconds


def continue_log(cluster, logger, fd, name, text="first"):
    """Check that the descriptor of a log with TEXT still works."""
    logger("write", fd, "second")
    logger("close", fd)
    cluster[3].must(["sync", "-f", seen_from(3)])
    expect("the log", text + "second", cluster[1].read(f"{DISK}/{name}"), 1)


@scenario("files/hard/restored-times", nodes=3, cpus=2, long=True, debug=True)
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


@scenario("files/hard/freed-during-request", nodes=3, cpus=2, long=True)
def freed_during_request(cluster):
    """A new file outlasts a crash if a program has freed its name while another request waited in that directory"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (logger,):
        prepare(cluster, "mkdir cached logs; echo old | tee cached/file logs/log")
        cluster[2].must(["cat", seen_from(2) + "/cached/file"])
        with followed_by_crash(cluster):
            with disconnected(cluster, 2):
                # The link waits for the lease of node 2.
                logger.begin("link", "cached/file", "logs/link")
                await_stack(cluster[1], "mfs_vfs_link")
                cluster[1].shell(f"cd {DISK}/logs; mv log log.1")
                logger.returns(0, LOST)
            fd = logger.open("logs/log", NEW_LOG)
            logger("write", fd, "first")
        continue_log(cluster, logger, fd, "logs/log")
        expect("the rotated log", "old\n", cluster[1].read(DISK + "/logs/log.1"), 1)


@scenario("files/hard/local-files", nodes=3, cpus=2, long=True)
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


@scenario("files/hard/open-files", nodes=3, cpus=2, long=True)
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


@scenario("files/hard/alternating-programs", nodes=3, cpus=2, long=True)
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
        crash(cluster)
        client("fsync", remote)
        expect("the file", "lclclclc", cluster[1].read(DISK + "/file"), 1)


@scenario("files/hard/moved-directories", nodes=3, cpus=2, long=True)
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


@scenario("files/hard/emptied-log", nodes=3, cpus=2, long=True)
def emptied_log(cluster):
    """A client's append outlasts a crash if a program on the server has emptied the log after its previous one"""
    with hard(cluster, 2, 3):
        prepare(cluster, "seq 9 >log")
        cluster[3].shell(f"echo before >>{seen_from(3)}/log")
        cluster[1].shell(f": >{DISK}/log")
        cluster[3].shell(f"echo after >>{seen_from(3)}/log")
        crash(cluster)
        expect("the log", "after\n", cluster[1].read(DISK + "/log"), 1)


@scenario("files/hard/truncated-logs", nodes=3, cpus=2, long=True)
def truncated_logs(cluster):
    """Appends to open files outlast a crash if a program on the server has just shortened the files"""
    scripts = {"emptied": ": >emptied", "shortened": "truncate -s 2 shortened", "replaced": "seq 20 >replaced"}
    expected = {"emptied": "", "shortened": "ol", "replaced": "".join(f"{line}\n" for line in range(1, 21)), "async": "old_a"}
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,), contextlib.ExitStack() as stack:
        prepare(cluster, "yes old | head -99 | tee emptied shortened >replaced; printf old >async")
        # Another writer keeps the client from caching its appends.
        (local,) = stack.enter_context(actors(cluster, 1))
        own = {name: local.open(name) for name in expected}
        logs = {name: client.open(name, APPEND) for name in expected}
        local("aio_write", own["async"], 3, "_asynchronous")
        local("fsync", own["async"])
        with followed_by_crash(cluster):
            local("ftruncate", own["async"], 5)
            client("write", logs["async"], "first")
            for name, script in scripts.items():
                cluster[1].shell(f"cd {DISK}; {script}")
                client("write", logs[name], "first")
            stack.close()
        for name, fd in logs.items():
            continue_log(cluster, client, fd, name, expected[name] + "first")


@scenario("files/hard/common-log", nodes=3, cpus=2, long=True)
def common_log(cluster):
    """A crash neither loses the appends after the truncation of a log, nor repeats those of two clients before it"""
    with hard(cluster, 2, 3), actors(cluster, 2, 3) as clients:
        prepare(cluster, "touch log")
        with actors(cluster, 1) as (local,):
            own = local.open("log", APPEND)
            logs = [(client, client.open("log", APPEND)) for client in clients]
            for client, fd in logs * 3:
                client("write", fd, "before")
            local("write", own, "old" * 40)
            local("fsync", own)
            local("ftruncate", own, 0)
            # A client whose append lands before its previous one would commit at once.
            local("write", own, "new" * 20)
            for client, fd in logs:
                client("write", fd, "after")
        crash(cluster)
        continue_log(cluster, *logs[1], "log", "new" * 20 + "afterafter")


@scenario("files/hard/overwritten-log", nodes=3, cpus=2, long=True)
def overwritten_log(cluster):
    """A crash loses nothing of a common log in which a client has also written a header"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        # The client commits such an append in the background. The crash must come before that.
        with armed(cluster[1], "file-slow-commit", SLOW_COMMIT):
            with actors(cluster, 1) as (local,):
                own, fd, header = local.open("log", APPEND), client.open("log", APPEND), client.open("log")
                client("pwrite", header, 0, "1:")
                local("write", own, "local")
                client("write", fd, "first")
            crash(cluster)
        continue_log(cluster, client, fd, "log", "1:localfirst")


@scenario("files/hard/overwritten-appends", nodes=3, cpus=2, long=True)
def overwritten_appends(cluster):
    """A client's append outlasts a crash if a program on the server has overwritten its previous one"""
    changes = {"written": (CREATE, "write", "LLLLL"), "stored": (CREATE, "store", 1, "L"),
               "positioned": (APPEND, "pwrite_noappend", 0, "LLLLL"), "punched": (APPEND, "punch", 0, 3)}
    results = {"stored": "1L2", "punched": "\0\0\0"}
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        for name, (flags, operation, *arguments) in changes.items():
            with actors(cluster, 1) as (local,):
                own, fd = local.open(name, flags), client.open(name, APPEND)
                local("mmap", own, WRITABLE)
                client("write", fd, "1")
                await_commit(cluster)
                client("write", fd, "22")
                local(operation, own, *arguments)
                local("fsync", own)
                client("write", fd, "first")
            crash(cluster)
            continue_log(cluster, client, fd, name, results.get(name, "LLLLL") + "first")


@scenario("files/hard/cached-appends", nodes=3, cpus=2, long=True)
def cached_appends(cluster):
    """A client's cached append outlasts a crash if a program on the server has appended after it"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        for name, script in (("recalled", "true"), ("returned", "touch returned")):
            prepare(cluster, f"printf old >{name}")
            with armed(cluster[1], "file-slow-commit", 3):
                fd = client.open(name, APPEND)
                client("write", fd, "first")
                cluster[3].shell(f"cd {seen_from(3)}; {script}")
                cluster[1].shell(f"cd {DISK}; printf local >>{name}; sync {name}")
                crash(cluster)
            continue_log(cluster, client, fd, name, "oldfirstlocal")


@scenario("files/hard/remounted-logs", nodes=3, cpus=2, long=True)
def remounted_logs(cluster):
    """A remount does not block the commit of the appends that it recalls"""
    def warnings():
        return cluster[3].must(["dmesg"]).count("slow to sync")

    with hard(cluster, 3):
        before = warnings()
        cluster[3].shell(f"cd {seen_from(3)}; for name in $(seq 40); do echo line >>$name; done")
        cluster[1].must(["mount", "-o", "remount,ro", DISK])
        expect("the commits that have timed out", before, warnings(), 3)
        expect("the lines", "line\n" * 40, cluster[1].shell(f"cd {DISK}; cat [1-9]*"), 1)


@scenario("files/hard/rewritten-log", nodes=3, cpus=2, long=True)
def rewritten_log(cluster):
    """No append goes to a log that has been rewritten since a boot with an earlier clock"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (client,), contextlib.ExitStack() as stack:
        prepare(cluster, "date -s '+10 min'; printf oldoldold >log")
        (local,) = stack.enter_context(actors(cluster, 1))
        local.open("log", APPEND)
        with followed_by_crash(cluster, "printf new >log", 1):
            client("write", client.open("log", APPEND), "first")
            stack.close()
        expect("the log", "new", cluster[1].read(DISK + "/log"), 1)


@scenario("files/hard/future-logs", nodes=3, cpus=2, long=True)
def future_logs(cluster):
    """A client's append outlasts a crash if its log has a later time than the server's next boot"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        for name, script in (("touched", "touch -d tomorrow touched"), ("stepped", "date -s '+10 min'; touch stepped")):
            prepare(cluster, script)
            with contextlib.ExitStack() as stack:
                (local,) = stack.enter_context(actors(cluster, 1))
                own, fd = local.open(name, APPEND), client.open(name, APPEND)
                with followed_by_crash(cluster):
                    local("write", own, "l")
                    client("write", fd, "first")
                    stack.close()
            continue_log(cluster, client, fd, name, "\0first")


@scenario("files/hard/soft-writer", nodes=3, cpus=2, long=True)
def soft_writer(cluster):
    """A hard client's write outlasts a crash if a soft client has just stored to the file"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "printf .... >file")
        cluster[2].shell("umount -R /mfs; mount -t mfs -o soft mfs /mfs")
        with actors(cluster, 2) as (soft,):
            mapped, fd = soft.map("file"), client.open("file")
            # After some refusals, the hard client writes without asking for a lease.
            for turn in range(10):
                soft("store", mapped, 0, turn)
                client("pwrite", fd, 1, turn)
        with uncommitted(cluster), crashed(cluster, 2, 3):
            pass
        client("fsync", fd)
        expect("the file", "99..", cluster[1].read(DISK + "/file"), 1)


@scenario("files/hard/unreported-writes", nodes=3, cpus=2, long=True)
def unreported_writes(cluster):
    """A client's write outlasts a crash that follows a store, an AIO write or a failed write on the server"""
    changes = {"stored": ("store", 0, "l"), "async": ("aio_write", 0, "l"), "failed": ("write_mapped", 0, 1),
               "failed-earlier": ("write_mapped", 0, 1), "mapped": ("store", 0, "l")}
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        for name, (operation, *arguments) in changes.items():
            fails = name.startswith("failed")
            prepare(cluster, f"printf .... >{name}")
            with contextlib.ExitStack() as stack:
                (local,) = stack.enter_context(actors(cluster, 1))
                own, remote = local.map(name), client.map(name)
                local(operation, own, *arguments, gives="EFAULT" if fails else 0)
                if name == "failed-earlier":
                    # On Btrfs, no sync covers the times of a failed write.
                    prepare(cluster, "true")
                with followed_by_crash(cluster):
                    client("store" if name == "mapped" else "pwrite", remote, 1, "c")
                    stack.close()
            client("fsync", remote)
            expect("the file " + name, ".c.." if fails else "lc..", cluster[1].read(f"{DISK}/{name}"), 1)


@scenario("files/hard/busy-writer", nodes=3, cpus=2, long=True)
def busy_writer(cluster):
    """A client's write outlasts a crash if a program on the server has just stopped writing the file continuously"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (client,):
        prepare(cluster, "printf .... >file")
        with actors(cluster, 1) as (local,):
            own, remote = local.open("file"), client.open("file")
            with cluster[1].start(["sh", "-c", f"while :; do printf l 1<>{DISK}/file; done"]):
                cluster[1].until(DISK + "/file", "^l")
                for _ in range(20):
                    client("pwrite", remote, 1, "c")
            local("pwrite", own, 2, "l")
            client("pwrite", remote, 3, "c")
        crash(cluster)
        client("fsync", remote)
        expect("the file", "lclc", cluster[1].read(DISK + "/file"), 1)


def flushes(cluster):
    return int(cluster[1].shell(f"cat /sys/block/$(basename $(findmnt -no SOURCE {DISK}))/stat").split()[15])


@scenario("files/hard/local-logger", nodes=3, cpus=2, long=True)
def local_logger(cluster):
    """The server does not sync a log for each line that a client appends beside one of its programs"""
    with hard(cluster, 2, 3), actors(cluster, 1, 3) as (local, client):
        own, before = local.open("log", APPEND), flushes(cluster)
        for _ in range(LOG_LINES // 2):
            local("write", own, "l")
            fd = client.open("log", APPEND)
            client("write", fd, "c")
            client("close", fd)
        expect("far fewer flushes than lines", True, flushes(cluster) - before < LOG_LINES / 4, 1)
        expect("the log", "lc" * (LOG_LINES // 2), cluster[1].read(DISK + "/log"), 1)
        fd, before = client.open("log", APPEND), flushes(cluster)
        with cluster[1].start(["sh", "-c", f"while :; do printf b; done >>{DISK}/log"]):
            cluster[1].until(DISK + "/log", "b")
            client("repeat", LOG_LINES, "write", fd, "c")
        expect("far fewer flushes than lines beside a busy program", True, flushes(cluster) - before < LOG_LINES / 4, 1)


@scenario("files/hard/local-tree", nodes=3, cpus=2, long=True)
def local_tree(cluster):
    """The server does not sync each file of a tree that one of its programs has made"""
    with hard(cluster, 2), uncommitted(cluster):
        # On Btrfs, cp clones files that are too large for their inodes.
        cluster[1].shell(f"cd {DISK}; mkdir original; seq {TREE_FILES}000 | split -n r/{TREE_FILES} - original/; cp -r original tree")
        before = flushes(cluster)
        cluster[2].must(["chmod", "-R", "go-r", seen_from(2) + "/tree"], LOST)
        expect("far fewer flushes than files", True, flushes(cluster) - before < TREE_FILES / 4, 1)


@scenario("files/hard/local-links", nodes=3, cpus=2, long=True)
def local_links(cluster):
    """No loss is reported if a client changes a symbolic link that a program on the server has just made"""
    with hard(cluster, 2, 3):
        with followed_by_crash(cluster):
            cluster[1].shell(f"ln -s target {DISK}/link")
            cluster[3].shell(f"chown -h 7 {seen_from(3)}/link")
        expect("the owner", "7\n", cluster[1].shell(f"stat -c %u {DISK}/link"), 1)


@scenario("files/hard/own-files", nodes=3, cpus=2, long=True)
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

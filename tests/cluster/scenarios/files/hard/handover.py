# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: two clients change the same names before a crash, and the second one recovers first."""

import contextlib
import os

from clustertest.failed import expect
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.fileops import DISK, actors, disconnected, seen_from
from fixtures.hard_mounts import REFUSALS, crashed, followed_by_crash, hard, prepare, tree, uncommitted
from fixtures.outages import LOST

SLOW_COMMIT = 30  # seconds: longer than a client may be silent


@scenario("files/hard/alternating-writers", nodes=3, cpus=2, long=True, debug=True)
def alternating_writers(cluster):
    """Two clients change the same files and names in turn, and a crash undoes none of it"""
    with hard(cluster, 2, 3):
        prepare(cluster, "mkdir spool work; touch spool/job file log mode; printf data >original; ln original link")
        cluster[2].shell(f"cd {seen_from(2)}; printf first >file; printf a >>log; mv spool/job work; chmod 444 mode; rm link")
        cluster[3].shell(f"""cd {seen_from(3)}; printf second >file; printf b >>log; mv work/job spool; chmod 644 mode
            ln original link; rm original""")
        with followed_by_crash(cluster, "touch other spool/other work/other"):
            before = tree(cluster, 1)
        cluster[1].shell(f"cd {DISK}; rm other spool/other work/other")
        expect("the files", before, tree(cluster, 1), 1)


@scenario("files/hard/dependent-changes", nodes=3, cpus=2, long=True)
def dependent_changes(cluster):
    """A client empties a log that another appends to, and replaces directories that other programs have emptied"""
    with hard(cluster, 2, 3), actors(cluster, 2, 3) as writers:
        prepare(cluster, "mkdir remote local; touch log remote/file local/file")
        files = [(writer, writer.open("log", os.O_WRONLY | os.O_APPEND)) for writer in writers]
        for writer, fd in files * 3:
            writer("write", fd, "line")
        cluster[3].shell(f"printf rotated >{seen_from(3)}/log")
        with followed_by_crash(cluster):
            pass
        for number, name in ((2, "remote"), (1, "local")):
            cluster[number].shell(f"rm {seen_from(number)}/{name}/file")
            cluster[3].shell(f"cd {seen_from(3)}; rmdir {name}; printf {name} >{name}")
            with followed_by_crash(cluster):
                pass
        expect("the files", "rotatedremotelocal", cluster[1].shell(f"cd {DISK}; cat log remote local"), 1)


@scenario("files/hard/unleased-appends", nodes=3, cpus=2, long=True)
def unleased_appends(cluster):
    """A recovery that gets no lease does not make the appends of another client look like a conflict"""
    with hard(cluster, 2, 3), actors(cluster, 2, 3) as writers:
        prepare(cluster, "touch log")
        with contextlib.ExitStack() as stack:
            with uncommitted(cluster):
                files = [(writer, writer.open("log", os.O_WRONLY | os.O_APPEND)) for writer in writers]
                for line, (writer, fd) in zip("abcdef", files * 3, strict=True):
                    writer("write", fd, line)
                stack.enter_context(disconnected(cluster, 2, 3))
                fileops.reboot_server(cluster)
            with actors(cluster, 1) as (server,):
                server.open("log", os.O_WRONLY)
                stack.close()
                for number in (2, 3):
                    cluster[number].must(["sync", "-f", seen_from(number)], LOST)
        expect("the log", "abcdef", cluster[1].read(DISK + "/log"), 1)


@scenario("files/hard/last-name", nodes=3, cpus=2, long=True)
def last_name(cluster):
    """A recovery does not repeat the removal of a hard link if a program has made that the file's only name"""
    with hard(cluster, 2, 3):
        prepare(cluster, "printf data >original; ln original link")
        with followed_by_crash(cluster, "touch other", status=1):
            cluster[2].shell(f"rm {seen_from(2)}/link")
            cluster[1].shell(f"cd {DISK}; mv original link; sync")
        expect("the file", "data", cluster[1].read(DISK + "/link"), 1)


@scenario("files/hard/consumed-files", nodes=3, cpus=2, long=True, debug=True)
def consumed_files(cluster):
    """A file that one client has created and another has removed or replaced does not return"""
    with hard(cluster, 2, 3):
        prepare(cluster, "mkdir spool plain moved; touch moved/old")
        with followed_by_crash(cluster):
            cluster[2].shell(f"cd {seen_from(2)}/spool; for name in 1 2 3; do echo job >tmp; mv tmp $name; done")
            cluster[2].shell(f"cd {seen_from(2)}; echo job >plain/job")
            # The lookups sync the files. The disk lacks their removals.
            cluster[3].shell(f"cd {seen_from(3)}; cat plain/job spool/*; rm plain/job spool/[12]; echo new >new; mv new spool/3")
        expect("the files", ["./moved/old", "./spool/3"], sorted(cluster[1].shell(f"cd {DISK}; find . -type f").split()), 1)
        expect("the replaced file", "new\n", cluster[1].read(DISK + "/spool/3"), 1)
        with followed_by_crash(cluster):
            cluster[2].shell(f"cd {seen_from(2)}/moved; mv old new")
            cluster[3].shell(f"rm {seen_from(3)}/moved/new")
        expect("the renamed file", "", cluster[1].shell(f"ls {DISK}/moved"), 1)


@scenario("files/hard/emptied-places", nodes=3, cpus=2, long=True)
def emptied_places(cluster):
    """A file survives if another client removes the name or the directory that it has just left"""
    with hard(cluster, 2, 3):
        prepare(cluster, "mkdir stage in out; printf linked >in/linked")
        for script, removal, name in (("printf moved >stage/moved; mv stage/moved out", "rmdir stage", "moved"),
                                      ("ln in/linked out", "rm in/linked", "linked")):
            cluster[3].shell(f"ls -lR {seen_from(3)}")
            with followed_by_crash(cluster):
                cluster[2].shell(f"cd {seen_from(2)}; {script}")
                cluster[3].shell(f"cd {seen_from(3)}; {removal}")
            expect("the file", name, cluster[1].read(f"{DISK}/out/{name}"), 1)


@scenario("files/hard/early-consumer", nodes=3, cpus=2, long=True)
def early_consumer(cluster):
    """The data of a file is not lost if a program removes it between the crash and its writer's recovery"""
    with hard(cluster, 2, 3):
        prepare(cluster, "mkdir spool tmp new")
        with followed_by_crash(cluster, "rm spool/job new/mail new/linked", status=1):
            cluster[2].shell(f"cd {seen_from(2)}; printf linked >tmp/linked; ln tmp/linked new; rm tmp/linked")
            cluster[2].shell(f"cd {seen_from(2)}; printf job >spool/job; printf mail >tmp/mail; mv tmp/mail new; touch tmp/next")
            cluster[3].shell(f"touch {seen_from(3)}/spool/other")
            cluster[1].must(["sync", DISK + "/spool"])
        expect("the file", "job", cluster[1].read(DISK + "/spool/job"), 1)
        for name in ("mail", "linked"):
            expect("the rescued file", name, cluster[1].shell(f"cat {DISK}/*/{name}.*.mfs-rescued"), 1)


@scenario("files/hard/consumed-elsewhere", nodes=3, cpus=2, long=True)
def consumed_elsewhere(cluster):
    """A file is rescued if a program removes it after the crash from the place to which another has moved it"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (writer,):
        prepare(cluster, "mkdir in work")
        with followed_by_crash(cluster, "rm work/job", status=1):
            fd = writer.dirty("in/job", "head")
            cluster[3].shell(f"cd {seen_from(3)}; mv in/job work")
            writer("write", fd, "tail")
            writer("close", fd)
            cluster[1].must(["sync", DISK + "/in"])
        expect("the rescued file", "headtail", cluster[1].shell(f"cat {DISK}/*/job.*.mfs-rescued"), 1)
        with followed_by_crash(cluster, "rm work/local", status=1):
            cluster[2].shell(f"printf data >{seen_from(2)}/in/local")
            cluster[1].shell(f"cd {DISK}; mv in/local work; sync in")
        expect("the rescued file", "data", cluster[1].shell(f"cat {DISK}/*/local.*.mfs-rescued"), 1)


@scenario("files/hard/simultaneous-recoveries", nodes=3, cpus=2, long=True)
def simultaneous_recoveries(cluster):
    """No loss is reported if one client repeats the removal of the files that another is restoring"""
    with hard(cluster, 2, 3):
        prepare(cluster, "mkdir $(seq 60)")
        with uncommitted(cluster):
            cluster[2].shell(f"cd {seen_from(2)}; for word in job more; do for dir in $(seq 60); do echo $word >>$dir/job; done; done", LOST)
            cluster[3].shell(f"cd {seen_from(3)}; cat */job; rm */job", LOST)
            fileops.reboot_server(cluster)
        for number in (2, 3):
            cluster[number].must(["sync", "-f", seen_from(number)], LOST)
        expect("the files", "", cluster[1].shell(f"find {DISK} -type f"), 1)


@scenario("files/hard/reused-names", nodes=3, cpus=2, long=True, debug=True)
def reused_names(cluster):
    """A new file outlasts a crash if another client or a program on the server has just freed its name"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (logger,):
        for number, script in ((2, "mv log log.1"), (2, "rm -r build"), (1, "mv log log.1; rm -r build")):
            prepare(cluster, "rm -rf log* build; mkdir build; echo old | tee log build/result")
            with followed_by_crash(cluster):
                cluster[number].shell(f"cd {DISK if number == 1 else seen_from(number)}; {script}")
                cluster[3].shell(f"cd {seen_from(3)}; mkdir -p build; printf new >build/result")
                fd = logger.open("log", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
                logger("write", fd, "first")
            logger("write", fd, "second")
            logger("close", fd)
            cluster[3].must(["sync", "-f", seen_from(3)])
            expect(f"the files after {script!r} on node {number}", "firstsecondnew",
                   cluster[1].shell(f"cd {DISK}; cat log build/result"), 1)


@scenario("files/hard/consumed-directory", nodes=3, cpus=2, long=True)
def consumed_directory(cluster):
    """The writer of a file is told if a program removes its directory between the crash and its recovery"""
    with hard(cluster, 2, 3):
        for script, status in (("printf job >spool/job", 1), ("printf job >job; mv job spool; touch next", 1),
                               ("printf job >spool/job; rm spool/job", 0)):
            prepare(cluster, "mkdir spool")
            with followed_by_crash(cluster, "rm -r spool", status=status):
                cluster[2].shell(f"cd {seen_from(2)}; {script}")
                cluster[3].shell(f"touch {seen_from(3)}/spool/other")
                cluster[1].must(["sync", DISK + "/spool"])


@scenario("files/hard/removed-directory", nodes=3, cpus=2, long=True)
def removed_directory(cluster):
    """No loss is reported if another client has removed a new file with its directory before the crash"""
    with hard(cluster, 2, 3):
        prepare(cluster, "mkdir spool")
        with followed_by_crash(cluster):
            cluster[2].shell(f"printf job >{seen_from(2)}/spool/job")
            cluster[3].shell(f"cd {seen_from(3)}; cat spool/job; rm -r spool")
        expect("the files", "", cluster[1].shell(f"find {DISK} -name 'spool' -o -name 'job*'"), 1)


@scenario("files/hard/replaced-while-open", nodes=3, cpus=2, long=True)
def replaced_while_open(cluster):
    """An open file outlasts its replacement by another client, a crash, and that client's recovery"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (reader,):
        prepare(cluster, "printf old >file")
        fd = reader.open("file", os.O_RDWR)
        with followed_by_crash(cluster):
            cluster[3].shell(f"cd {seen_from(3)}; printf new >tmp; mv tmp file")
        reader("pread", fd, 0, 9, gives="old")
        reader("fsync", fd)
        expect("the new file", "new", cluster[1].read(DISK + "/file"), 1)


@scenario("files/hard/slow-handover", nodes=3, cpus=2, long=True)
def slow_handover(cluster):
    """A client overwrites the data of another only after its commit, also on a slow disk"""
    with hard(cluster, 2, 3):
        prepare(cluster, "touch file")
        with fileops.armed(cluster[1], "file-slow-commit", SLOW_COMMIT):
            cluster[2].shell(f"printf first >{seen_from(2)}/file")
            cluster[3].shell(f"cd {seen_from(3)}; printf second 1<>file; sync file", LOST)
            with uncommitted(cluster), crashed(cluster, 2, 3):
                pass
        for number in (2, 3):
            cluster[number].must(["sync", "-f", seen_from(number)], LOST)
        expect("the file", "second", cluster[1].read(DISK + "/file"), 1)


def expired_waits(cluster):
    """Return how often the server has logged that it waits no longer for a commit of node 2."""
    return cluster[1].shell("dmesg").count("the changes of node 2 are slow to sync")


@scenario("files/hard/stuck-handover", nodes=3, cpus=2, long=True)
def stuck_handover(cluster):
    """A client's write does not wait for ever for another client's commit, and the server logs that"""
    with hard(cluster, 2, 3):
        prepare(cluster, "touch file")
        before = expired_waits(cluster)
        with fileops.armed(cluster[1], "file-slow-commit", REFUSALS):
            cluster[2].shell(f"printf first >{seen_from(2)}/file")
            cluster[3].shell(f"cd {seen_from(3)}; printf F 1<>file; sync file", LOST)
        expect("the server has logged an expired wait", True, expired_waits(cluster) > before, 1)
        expect("the file", "First", cluster[1].read(DISK + "/file"), 1)


@scenario("files/hard/frozen-handover", nodes=3, cpus=2, long=True)
def frozen_handover(cluster):
    """A freeze does not wait for the commit that the writeback of another client waits for"""
    with hard(cluster, 2, 3), actors(cluster, 3) as (writer,):
        prepare(cluster, "touch file")
        before = expired_waits(cluster)
        with fileops.armed(cluster[1], "file-slow-commit", REFUSALS):
            cluster[2].shell(f"printf first >{seen_from(2)}/file")
            writer("store", writer.map("file"), 0, "F")
            with fileops.frozen(cluster[1]):
                expect("the frozen file", "First", cluster[1].read(DISK + "/file"), 1)
        expect("the expired waits", before, expired_waits(cluster), 1)


@scenario("files/hard/absent-writer", nodes=3, cpus=2, long=True)
def absent_writer(cluster):
    """A client's write outlasts a crash if the previous writer of the file was cut off before its commit"""
    with hard(cluster, 2, 3):
        prepare(cluster, "touch file")
        # Node 2 cannot tell that the disk had its write before another program changed the file.
        with followed_by_crash(cluster, status=1):
            cluster[2].shell(f"printf first >{seen_from(2)}/file")
            expect("the file", "first", cluster[1].read(DISK + "/file"), 1)
            cluster.cut(2)
            cluster[3].shell(f"printf F 1<>{seen_from(3)}/file", LOST)
            expect("the file", "First", cluster[1].read(DISK + "/file"), 1)
        expect("the file", "First", cluster[1].read(DISK + "/file"), 1)

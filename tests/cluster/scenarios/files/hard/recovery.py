# SPDX-License-Identifier: GPL-2.0-only
"""Hard mounts: programs wait through long outages and reboots of a server, and then continue."""

import contextlib
import os
import time
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN

from clustertest.failed import expect
from clustertest.kit import probe, program_text
from clustertest.patience import LONG, until
from clustertest.scenario import scenario
from fixtures import fileops
from fixtures.fileops import CREATE, DISK, MIB, Actor, actors, disconnected, seen_from
from fixtures.hard_mounts import LONG_CUT, REFUSALS, crashed, hard, prepare, rescued, short_sessions, tree, uncommitted
from fixtures.outages import HEARD, LOST

ORPHANS = DISK + "/.mfs-orphans"

CHANGES = program_text("files/hard/recovery/changes.sh")
DAY = program_text("files/hard/recovery/day.sh")


@scenario("files/hard/changes", nodes=3, cpus=2, long=True, debug=True)
def changes(cluster):
    """A client repeats all changes that a crash has undone, also in an exported folder"""
    with hard(cluster, 2):
        for policy, is_on_disk in (("no_root_squash " + DISK, False), ("no_root_squash", True)):
            place = f"{seen_from(2)}/{is_on_disk}"
            cluster[1].shell(f"cd {DISK}; mkdir {is_on_disk}; cd {is_on_disk}; echo old | tee document old removed moved; sync")
            with uncommitted(cluster):
                cluster[2].shell(f"cd {place}; {CHANGES}")
                before = tree(cluster, 1)
                if is_on_disk:
                    cluster[1].must(["sync"])
                with crashed(cluster, 2):
                    expect("the crash has undone changes", is_on_disk, tree(cluster, 1) == before, 1)
                    cluster[1].write("/proc/hpc/admin/export", policy)
                    # A change after the boot hides which of the client's changes the directory has.
                    cluster[1].shell(f"cd {DISK}/{is_on_disk}; touch other; rm other; echo 2 >/proc/sys/vm/drop_caches")
            for number in (1, 2):
                expect("the files after the recovery", before, tree(cluster, number), number)
            cluster[2].must(["sync", "-f", place])


@scenario("files/hard/descriptors", nodes=3, cpus=2, long=True, debug=True)
def descriptors(cluster):
    """Descriptors, mappings, running programs, unsynced writes and locks survive a crash"""
    with hard(cluster, 2, 3), actors(cluster, 2, 2, 3) as (client, waiter, other), contextlib.ExitStack() as stack:
        cluster[1].shell(f"cd {DISK}; cp {probe('fileops')} program; touch shared; sync")
        program = Actor(stack.enter_context(cluster[2].start([seen_from(2, DISK + "/program")], tty=True)))
        with uncommitted(cluster):
            created, mapped = client.dirty("created", "one"), client.map("mapped", 8)
            client("store", mapped, 0, "stored")
            client("chmod", "created", 0o444)
            other("cat", "created", gives="one")
            client("write", created, "two")
            logs = {actor: actor.open("shared", os.O_WRONLY | os.O_APPEND) for actor in (client, other)}
            for actor, text in ((client, "a"), (other, "b")) * 2:
                actor("write", logs[actor], text)
            whole, part = client.open("whole"), client.open("part")
            client("flock", whole, LOCK_EX)
            client("lockf", part, os.F_LOCK, 0)
            waiting = other.open("whole")
            other.begin("flock", waiting, LOCK_SH)
            with disconnected(cluster, 2, 3):
                waiter.begin("mkdir", "in-flight")
                fileops.reboot_server(cluster)
        waiter.returns(0, LOST)
        program("put", seen_from(2, DISK + "/output"), "running")
        client("write", created, "three")
        client("store", mapped, 6, "!!")
        client("write", logs[client], "c")
        with actors(cluster, 1) as (server,):
            for name, text in (("created", "onetwothree"), ("mapped", "stored!!"), ("shared", "ababc")):
                server("cat", name, gives=text)
            server("flock", server.open("whole"), LOCK_SH | LOCK_NB, gives="EAGAIN")
            fd = server.open("part")
            server("lockf", fd, os.F_TLOCK, 0, gives="EAGAIN")
            client("close", part)
            server("lockf", fd, os.F_TLOCK, 0)
        client("flock", whole, LOCK_UN)
        other.returns(0)
        for call in ("fsync", "syncfs", "close"):
            client(call, created)


@scenario("files/hard/conflicts", nodes=3, cpus=2, long=True)
def conflicts(cluster):
    """After a crash, a client overwrites no other program's work, and reports what it has lost"""
    with hard(cluster, 2, 3), actors(cluster, 2, 2, 2) as (client, locker, bystander):
        cluster[1].shell(f"cd {DISK}; for name in changed lock good; do printf old >$name; done; seq 400000 >large; sync")
        with uncommitted(cluster):
            changed = client.dirty("changed", "new")
            client("close", client.open("changed"))
            client("put", "taken", "new")
            cluster[2].shell(f"cd {seen_from(2)}; cp large copy")
            lock, guarded, unrelated = locker.open("lock"), locker.open("guarded"), bystander.open("unrelated")
            locker("flock", lock, LOCK_EX)
            with crashed(cluster, 2, 3):
                cluster[1].shell(f"cd {DISK}; printf other | tee changed >taken; flock lock true")
        for name in ("changed", "taken"):
            client("cat", name, gives="other")
        client("write", changed, "more", gives="EIO")
        for name in ("changed", "copy"):
            client("rename", name, "good", gives="EIO")
        locker("flock", lock, LOCK_UN)
        for fd in (lock, guarded):
            locker("write", fd, "stale", gives="EIO")
        bystander("write", unrelated, "kept")
        bystander("syncfs", unrelated, gives="EIO")
        bystander("syncfs", unrelated)
        log = cluster[2].must(["dmesg"])
        for text in ('a change of "taken": another program', "has lost a lock at node 1"):
            expect("the log has: " + text, True, text in log, 2)


@scenario("files/hard/later-work", nodes=3, cpus=2, long=True)
def later_work(cluster):
    """A repeated removal, chmod or append destroys no later work, and a damaged file replaces no good one"""
    names = ("removed", "replaced", "private", "mailbox", "draft", "good")
    with hard(cluster, 2, 3), actors(cluster, 2, 2) as (client, mover):
        cluster[1].shell(f"cd {DISK}; printf old | tee {' '.join(names)}; sync")
        with uncommitted(cluster):
            with actors(cluster, 1) as (server,):
                # A second writer makes the append a request.
                server.open("mailbox")
                client("write", client.open("mailbox", os.O_WRONLY | os.O_APPEND), "new")
            cluster[1].shell(f"cd {DISK}; printf rewritten >mailbox; sync mailbox")
            client("unlink", "removed")
            client("put", "temporary", "new")
            client("rename", "temporary", "replaced")
            client("chmod", "private", 0o666)
            client("close", client.dirty("draft", "new"))
            for name in ("draft", "good"):
                mover("size", name, gives=3)
            with disconnected(cluster, 2, 3):
                fileops.reboot_server(cluster)
                mover.begin("rename", "draft", "good")
                cluster[1].shell(f"cd {DISK}; printf later | tee removed replaced draft; chmod 600 private")
        mover.returns("EIO", LOST)
        for name, text in (("removed", "later"), ("replaced", "later"), ("mailbox", "rewritten"), ("good", "old")):
            client("cat", name, gives=text)
        expect("the mode", "600\n", cluster[1].must(["stat", "-c", "%a", DISK + "/private"]), 1)
        client("syncfs", client.open("good"), gives="EIO")


@scenario("files/hard/two-boots", nodes=3, cpus=2, long=True)
def two_boots(cluster):
    """The work of a boot that the client has missed is neither destroyed nor taken for its own changes"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        cluster[1].shell(f"cd {DISK}; printf old | tee removed >replaced; sync")
        with uncommitted(cluster):
            cluster[2].shell(f"cd {seen_from(2)}; printf new | tee created >temporary; mv temporary replaced; rm removed")
            with crashed(cluster, 2, 3):
                cluster[1].shell(f"cd {DISK}; printf later | tee -a removed replaced >other; sync")
                fileops.reboot_server(cluster)
        for name, text in (("created", "new"), ("temporary", "new"), ("removed", "oldlater"), ("replaced", "oldlater")):
            client("cat", name, gives=text)
        client("syncfs", client.open("other"), gives="EIO")
        expect("the log names the target", True, 'a change of "replaced": another' in cluster[2].must(["dmesg"]), 2)


@scenario("files/hard/copies", nodes=3, cpus=2, long=True, debug=True)
def copies(cluster):
    """A recovery fills a directory that was made again, rescues lost copies, and reports on their disk"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        # This keeps .mfs-orphans in place. Its removal would make the server sync the top directory.
        client.open("held")
        client("unlink", "held")
        prepare(cluster, """mkdir old empty logs; printf data | tee first >old/second
            printf old >backup; printf lines >logs/log; printf text >logs/text""")
        with uncommitted(cluster):
            cluster[2].shell(f"cd {seen_from(2)}; printf linked >source")
            cluster[1].must(["sync"])
            cluster[2].shell(f"""cd {seen_from(2)}; mkdir out lock; rmdir lock; cp first out/; rm first
                cp old/second backup; rm -r old; mkdir old; for n in 1 2 3; do printf $n >new; mv new old/state; done
                printf made >made; cp made taken; rm made; ln source link; rm source
                cp logs/log empty/; : >logs/log; cp logs/text empty/; printf next 1<>logs/text""")
            with crashed(cluster, 2, 3):
                cluster[1].shell(f"cd {DISK}; mkdir out lock; rmdir empty; printf other | tee backup taken >link")
        expect("the rescued files", [("backup", "data"), ("logs/log", "lines"), ("logs/text", "text"), ("taken", "made")],
               rescued(cluster), 1)
        for name, text in (("out/first", "data"), ("backup", "other"), ("old/state", "3"), ("source", "linked"), ("logs/text", "next")):
            client("cat", name, gives=text)
        client("size", "logs/log", gives=0)
        expect("the names", ["backup", "link", "lock", "logs", "lost+found", "old", "out", "source", "taken"],
               sorted(name for name in cluster[1].list(DISK) if "mfs-" not in name), 1)
        cluster[2].shell("touch /mfs/1/tmp/unrelated; sync -f /mfs/1/tmp; rm /mfs/1/tmp/unrelated")
        client("syncfs", client.open("backup"), gives="EIO")


@scenario("files/hard/orphans", nodes=3, cpus=2, long=True, debug=True)
def orphans(cluster):
    """Open files without a name survive a crash and a reboot, and are removed when they are closed"""
    def hidden():
        return sorted(name.split("-")[0] for name in cluster[1].list(ORPHANS) or [])

    def check(text):
        for fd in files:
            client("write", fd, text[-1])
            client("pread", fd, 0, 9, gives=text)
            client("links", fd)

    with hard(cluster, 2, 3), actors(cluster, 2, 3) as (client, other), contextlib.ExitStack() as stack:
        cluster[1].shell(f"cd {DISK}; mkdir folder; cp {probe('fileops')} folder/program; sync")
        for actor in (client, other):
            actor("chdir", "folder")
        program = Actor(stack.enter_context(cluster[2].start([seen_from(2, DISK + "/folder/program")], tty=True)))
        files = [client.open("foreign")]
        shared = other.open("foreign")
        cluster[1].shell(f"cd {DISK}/folder; rm program; test -e {ORPHANS}/2-*")
        other("unlink", "foreign")
        expect("the links after the deletions", ["2", "2", "3"], hidden(), 1)
        expect("a client lists the links", False, ".mfs-orphans" in cluster[2].list(seen_from(2)), 2)
        for is_on_disk in (True, False):
            cluster[1].must(["sync"])
            with uncommitted(cluster):
                files += [client.open(name) for name in ("removed", "replaced")]
                files.append(client.open(".", os.O_RDWR | os.O_TMPFILE | os.O_EXCL))
                client("unlink", "removed")
                client("put", "new", "new")
                client("rename", "new", "replaced")
                client("unlink", "replaced")
                if is_on_disk:
                    cluster[1].must(["sync"])
                    continue
                check("a")
                for fd in files:
                    client("sync_range", fd)
                with crashed(cluster, 2, 3):
                    cluster[1].write("/proc/hpc/admin/export", f"no_root_squash {DISK}/folder")
        check("ab")
        cluster[1].write("/proc/hpc/admin/export", "no_root_squash")
        late = client.dirty("late", "kept")
        cluster[1].must(["rm", DISK + "/folder/late"])
        fileops.restart_in_order(cluster)
        check("abc")
        client("pread", late, 0, 9, gives="kept")
        other("pread", shared, 0, 9, gives="abc")
        program("put", seen_from(2, DISK + "/output"), "running")
        client("syncfs", late)
        program.send("exit")
        for fd in (*files, late):
            client("close", fd)
        until(hidden, lambda: hidden() == ["3"])
        with crashed(cluster, 2, 3):
            other("close", shared)
        until(hidden, lambda: cluster[1].list(ORPHANS) is None)


@scenario("files/hard/denied-orphan", nodes=3, cpus=2, long=True)
def denied_orphan(cluster):
    """An open file without a name stays if its reopening is denied, and works again once it is allowed"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        fd, closed = client.dirty("file", "kept"), client.open("closed")
        for name in ("file", "closed"):
            client("unlink", name)
        client("fsync", fd)
        # A change that cannot be repeated returns after the commit of the whole log.
        cluster[2].must(["chattr", "+d", seen_from(2)])
        with uncommitted(cluster):
            client("mkdir", "logged")
            with disconnected(cluster, 2, 3):
                fileops.reboot_server(cluster)
                client("close", closed)
                cluster[1].write("/proc/hpc/admin/export", "no_root_squash 3")
        until(lambda: "no warning", lambda: "cannot reopen a deleted file" in cluster[1].must(["dmesg"]), LOST)
        client("write", fd, "denied", gives="EACCES")
        # The sweep that removes the link of the closed file would have removed both.
        until(lambda: "no sweep", lambda: len(cluster[1].list(ORPHANS) or []) < 2)
        cluster[1].write("/proc/hpc/admin/export", "no_root_squash")
        client("write", fd, "!")
        client("pread", fd, 0, 9, gives="kept!")
        client("close", fd)
        until(lambda: "the link stays", lambda: cluster[1].list(ORPHANS) is None)


@scenario("files/hard/temporary-files", nodes=3, cpus=2, long=True)
def temporary_files(cluster):
    """A closed temporary file frees its space at once and for a recovery, and a lock file has no link"""
    size = "import os; os.posix_fallocate(os.open('.', os.O_RDWR | os.O_TMPFILE), 0, 25 << 20)"
    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        with actors(cluster, 1) as (server,):
            ours, theirs = client.open("lock"), server.open("lock")
            client("flock", ours, LOCK_EX)
            client("unlink", "lock")
            client("flock", ours, LOCK_UN)
            server("flock", theirs, LOCK_EX)
            server("links", theirs)
            client("close", ours)
        with uncommitted(cluster):
            fd = client.open(".", os.O_RDWR | os.O_TMPFILE)
            client("fill", fd, 25 * MIB)
            client("sync_range", fd)
            cluster[1].must(["sync"])
            client("close", fd)
            cluster[2].shell(f"""cd {seen_from(2)}; for _ in 1 2 3; do python3 -c "{size}"; done
                head -c 20M /dev/urandom >result""")
            checksum = cluster[1].must(["cksum", DISK + "/result"])
            with crashed(cluster, 2, 3):
                pass
        client("syncfs", client.open("result"))
        expect("the result", checksum, cluster[1].must(["cksum", DISK + "/result"]), 1)


@scenario("files/hard/executed", nodes=3, cpus=2, long=True)
def executed(cluster):
    """A recovery waits for a program on the server only if its file lacks data"""
    with hard(cluster, 2, 3), contextlib.ExitStack() as stack:
        cluster[1].shell(f"cd {DISK}; tee touched copied <{probe('fileops')} >program; chmod +x t* c* p*; sync")
        with uncommitted(cluster):
            cluster[2].shell(f"cd {seen_from(2)}; touch touched; cat {probe('fileops')} >copied")
            cluster[1].must(["sync"])
            cluster[2].shell(f"printf signature >>{seen_from(2)}/program")
            with disconnected(cluster, 2, 3):
                fileops.reboot_server(cluster)
                for name in ("touched", "copied", "program"):
                    program = Actor(stack.enter_context(cluster[1].start([f"{DISK}/{name}"], tty=True)))
                    program("chdir", "/")
        until(lambda: "no warning", lambda: 'the end of its program "program"' in cluster[2].must(["dmesg"]), LOST)
        program.send("exit")
        cluster[2].must(["sync", "-f", seen_from(2)], LOST)
        expect("the end of the file", "signature", cluster[1].must(["tail", "-c", "9", DISK + "/program"]), 1)


@scenario("files/hard/shared-log", nodes=3, cpus=2, long=True)
def shared_log(cluster):
    """A recovery neither undoes the truncation of a shared log, nor takes a repeated record for its own"""
    with hard(cluster, 2, 3), actors(cluster, 2, 2) as (rotated, counter):
        with actors(cluster, 1) as (server,):
            theirs = {name: server.open(name, CREATE | os.O_APPEND) for name in ("log", "count")}
            log, count = (actor.open(name, os.O_WRONLY | os.O_APPEND) for actor, name in ((rotated, "log"), (counter, "count")))
            for actor, fd in ((counter, count), (server, theirs["count"]), (counter, count)):
                actor("write", fd, "x")
            rotated("write", log, "old")
            # A change that cannot be repeated returns after the commit of the whole log.
            cluster[2].must(["chattr", "+d", seen_from(2, DISK + "/count")])
            cluster[1].write("/proc/hpc/admin/fault", f"file-commit {REFUSALS}")
            rotated("write", log, "rotated")
            server("ftruncate", theirs["log"], 0)
            cluster[1].write("/proc/hpc/admin/fault", f"file-reply {REFUSALS}")
            counter.send("write", count, "x")
            cluster[1].until(DISK + "/count", "xxxx")
        cluster[1].must(["sync"])
        with crashed(cluster, 2, 3):
            pass
        counter.returns("EIO", LOST)
        rotated("write", log, "new")
        rotated("cat", "log", gives="new")


@scenario("files/hard/stepped-clock", nodes=3, cpus=2, long=True)
def stepped_clock(cluster):
    """A repeated removal destroys no later work if the server's clock is stepped after its boot"""
    with hard(cluster, 2, 3), actors(cluster, 2) as (client,):
        cluster[1].shell(f"cd {DISK}; printf old | tee file >early; sync")
        try:
            with uncommitted(cluster):
                for name in ("file", "early"):
                    client("unlink", name)
                client("put", "new", "kept")
                with crashed(cluster, 2, 3):
                    cluster[1].shell(f"cd {DISK}; printf later >file; date -s '1 hour ago'; printf later >early; date -s '2 hours'")
        finally:
            cluster[1].must(["date", "-s", f"@{time.time()}"])
        for name, text in (("file", "later"), ("early", "later"), ("new", "kept")):
            client("cat", name, gives=text)
        client("syncfs", client.open("new"), gives="EIO")


@scenario("files/hard/in-doubt", nodes=3, cpus=2, long=True)
def in_doubt(cluster):
    """Changes that a crash has left without a reply take effect once"""
    calls = (("mkdir", "a/new"), ("rename", "b/old", "b/new"), ("unlink", "c/old"), ("link", "d/old", "d/new"))
    with hard(cluster, 2, 3), actors(cluster, *[2] * 6) as (creator, appender, *others):
        cluster[1].shell(f"cd {DISK}; mkdir a b c d e; touch b/old c/old d/old log")
        with actors(cluster, 1) as (server,):
            # A second writer makes each append a request.
            server.open("log")
            log = appender.open("log", os.O_WRONLY | os.O_APPEND)
            appender("write", log, "one")
            for directory in "abcde":
                creator("size", directory + "/new", gives="ENOENT")
            cluster[1].write("/proc/hpc/admin/fault", f"file-reply {REFUSALS}")
            for actor, call in zip(others, calls, strict=True):
                actor.send(*call)
            creator.send("open", "e/new", CREATE | os.O_EXCL)
            appender.send("write", log, "two")
            # Listing a directory recalls no lease.
            wanted = {"a": ["new"], "b": ["new"], "c": [], "d": ["new", "old"], "e": ["new"]}
            until(lambda: "the server has not executed all calls",
                  lambda: all(sorted(cluster[1].list(f"{DISK}/{it}")) == names for it, names in wanted.items()))
            cluster[1].until(DISK + "/log", "onetwo")
        cluster[1].must(["sync"])
        with disconnected(cluster, 2, 3):
            fileops.reboot_server(cluster)
        for actor in (*others, appender):
            actor.returns(0, LOST)
        expect("open() returns a descriptor", True, isinstance(creator.result(LOST), int), 2)
        appender("cat", "log", gives="onetwo")


@scenario("files/hard/outage", nodes=3, cpus=2, long=True, debug=True)
def outage(cluster):
    """A session outlasts its timeout, but keeps neither a program busy nor a lock that another one wants"""
    with short_sessions(cluster), hard(cluster, 2, 3), actors(cluster, 1, 2, 3) as (server, client, loser):
        cluster[1].must(["cp", "/bin/true", DISK + "/program"])
        client.open("program")
        deleted = client.dirty("deleted", "kept")
        client("unlink", "deleted")
        client("flock", deleted, LOCK_EX)
        lost = loser.open("lock")
        loser("flock", lost, LOCK_EX)
        with fileops.armed(cluster[1], "file-writeback", REFUSALS):
            log = client.dirty("log", "one")
            cluster.cut(2)
        with disconnected(cluster, 2, 3):
            client.send("fsync", log)
            until(lambda: "the program is busy", lambda: not cluster[1].run(["env", DISK + "/program"], LONG)["status"], LOST)
            fd = server.open("lock")
            until(lambda: "the lock is held", lambda: server.attempt("flock", fd, LOCK_EX | LOCK_NB) == 0, LOST)
        client.returns(0, LOST)
        client("write", log, "two")
        server("cat", "log", gives="onetwo")
        client("pread", deleted, 0, 9, gives="kept")
        loser("write", lost, "stale", gives="EIO")


@scenario("files/hard/contested", nodes=3, cpus=2, long=True)
def contested(cluster):
    """A lock outlasts a long outage although another client waits for it, and is back first"""
    def is_awaited():
        return "->" in cluster[1].read("/proc/locks")

    with hard(cluster, 2, 3), actors(cluster, 2, 3) as (waiter, holder):
        cluster[1].must(["cp", "/bin/true", DISK + "/program"])
        holder.open("program")
        held, wanted = holder.open("lock"), waiter.open("lock")
        holder("flock", held, LOCK_EX)
        waiter.send("flock", wanted, LOCK_EX)
        until(lambda: "no request waits", is_awaited)
        with short_sessions(cluster), disconnected(cluster, 2, 3):
            until(lambda: "the program is busy", lambda: not cluster[1].run(["env", DISK + "/program"], LONG)["status"], LOST)
            expect("a silent client waits", False, is_awaited(), 1)
            cluster.heal(2)
            until(lambda: "the waiter is not back", is_awaited, LOST)
        holder("write", held, "kept")
        holder("flock", held, LOCK_UN)
        waiter.returns(0)
        waiter("cat", "lock", gives="kept")


@scenario("files/hard/given-up", nodes=3, cpus=2, long=True)
def given_up(cluster):
    """SIGKILL ends the wait for a server, and umount -f ends it for all programs"""
    with hard(cluster, 2, 3), actors(cluster, 2, 2) as (killed, waiter):
        def warnings():
            return cluster[2].must(["dmesg"]).count("hard mounts wait")

        fd, before = waiter.open("file"), warnings()
        with disconnected(cluster, 2):
            killed.begin("mkdir", "new")
            waiter.begin("fsync", fd)
            until(lambda: "no warning", lambda: warnings() > before)
            cluster[2].must(["kill", "-9", str(killed.process.pid)])
            killed.process.finish(HEARD)
            expect("the mount is in use", 32, cluster[2].run(["umount", "-cf", seen_from(2)], HEARD)["status"], 2)
            waiter.returns("EIO")
        fileops.await_server(cluster[2])
        waiter("fill", fd, MIB)
        waiter("fsync", fd)


@scenario("files/hard/home", nodes=3, cpus=2, long=True)
def home(cluster):
    """A user's build, git, SQLite and socket on /mfs survive a five-minute cut, a crash and a reboot"""
    state = "/tmp/day"

    def advances():
        def done():
            return int(cluster[2].read(state + "/round") or 0)
        goal = done() + 2
        until(lambda: f"round {done()}; {cluster[2].stacks(day.pid)}",
              lambda: done() >= goal or cluster[2].read(state + "/status") is not None, 2 * LOST)

    with hard(cluster, 2, 3):
        cluster[1].must(["install", "-d", "-o", "user", DISK + "/user"])
        cluster[2].shell(f"rm -rf {state}; install -d -o user {state}")
        argv = ["setpriv", "--reuid=user", "--regid=user", "--clear-groups", "env", f"HOME={seen_from(2)}/user",
                "sh", "-c", 'bash -ec "$0" day "$1"; echo $? >"$1/status"', DAY, state]
        with cluster[2].start(argv) as day:
            advances()
            with disconnected(cluster, 2):
                time.sleep(LONG_CUT)
            advances()
            with crashed(cluster, 2, 3):
                pass
            advances()
            fileops.restart_in_order(cluster)
            advances()
            cluster[2].must(["touch", state + "/stop"])
            result = day.finish(LOST)
        expect("errors", "", result["err"]["text"], 2)
        expect("status", "0\n", cluster[2].read(state + "/status"), 2)

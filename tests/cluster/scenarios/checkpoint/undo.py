# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: real programs continue after the undoing, and mosrun -A keeps a checkpoint that restarts."""

import functools

from clustertest import patience
from clustertest.failed import expect
from clustertest.kit import program_text
from clustertest.scenario import add, scenario
from fixtures.faults import restore
from fixtures.files import mounted
from fixtures.gated_job import as_root, gated, run_on
from fixtures.workspace import DIRECTORY, REFUSED, disk, succeeds, workspace

TREE = "mkdir -p t/dir/sub t/empty; cd t; echo a >a; echo b >b; echo c >dir/sub/c; echo d >d; ln d e; ln -s a link;" \
       "mkfifo fifo; echo f >f; setfattr -n user.key -v old f; head -c 17M /dev/zero >large; cp large larger; cd .."
# Each command fails or has another result if it finds its own earlier effect.
CHANGES = "set -e; cd t; mv -n a new; mkdir made; mv dir made; echo more >>made/dir/sub/c; rmdir empty; rm link fifo;" \
          "sed -i s/b/bb/ b; rm d; echo x >>e; ln -s b symbolic; [ -w f ]; getfattr -n user.key f >attribute;" \
          "setfattr -x user.key f; chmod 400 f; rm large; stat -c %s larger >size; truncate -s 16M larger;" \
          "python3 -c 'import mmap; f = open(\"new\", \"r+b\"); mmap.mmap(f.fileno(), 0)[0] += 1'; cd .."
LISTING = "find . -printf '%p %M %n %l\\n' | sort; find . -type f | sort | xargs cksum"


def undone(directory, node, cluster):
    """Restart a job twice that has created, renamed, deleted and rewritten files since its save."""
    home = cluster[1]
    with mounted(cluster, 1, 2), workspace(home) as work, workspace(cluster[2]):
        expected = work.output(f"mkdir plain; cd plain; {TREE}; {CHANGES}; cd t; {LISTING}")
        run_on(work, f"cd {directory}; gate 1; {CHANGES}; gate 2", f"cd {directory}; {TREE}", node)
        for _ in range(2):
            note = work.run("mosrestore job.ckpt")["err"]
            expect("files", expected, work.output(f"cd {directory}/t; {LISTING}"))
        expect(f"a kept file; {note}", "bb\n", work.output(f"cat job.ckpt.undone.2{directory}/t/b"))


about = "A restart undoes changes to names, contents and attributes"
add("checkpoint/undo/home", about, functools.partial(undone, DIRECTORY, None), debug=True)
add("checkpoint/undo/away", f"{about} that a guest has made on oMFS",
    functools.partial(undone, f"/mfs/2{DIRECTORY}", 2), slow=True, debug=True)


@scenario("checkpoint/undo/identities", slow=True)
def identities(cluster):
    """SQLite and tar continue with files that the abandoned run has deleted."""
    with workspace(cluster[1]) as work:
        run_on(work, "sqlite3 db 'create table t(x)' '.shell gate 1' 'insert into t values(7)' && gzip db; gate 2")
        expect("rows", "7\n", work.output("mosrestore job.ckpt; gunzip db; sqlite3 db 'select * from t'"))
    with workspace(cluster[1]) as work:
        script = "tar cf d.tar --checkpoint=9 --checkpoint-action=exec='gate 1' d && rm -r d; gate 2"
        run_on(work, script, "mkdir d; seq 30000 >d/a")
        work.run("mosrestore job.ckpt; [ ! -e d ]; tar xOf d.tar | cmp - <(seq 30000)")


@scenario("checkpoint/undo/other-disk", slow=True)
def other_disk(cluster):
    """A restart is refused if a deleted database would return as a copy."""
    with workspace(cluster[1]) as work, disk(work, 32):
        run_on(work, "sqlite3 disk/db 'create table t(x)' '.shell gate 1'; gzip disk/db; gate 2")
        work.refuses("mosrestore job.ckpt", REFUSED, "has deleted the database .*/disk/db")


@scenario("checkpoint/undo/placeholders", slow=True)
def placeholders(cluster):
    """Deleted files keep their inodes, so tar completes its links. On another disk, the restart is refused."""
    before = "seq 30000 >a; ln -s ../a link; tar cf in.tar link a; mkdir -p disk; ls -i a >inode"
    script = "tar xf in.tar -C disk --checkpoint=9 --checkpoint-action=exec='gate 1'; ls -i a >seen; rm a; gate 2"
    with workspace(cluster[1]) as work:
        run_on(work, script, before)
        # These files would take inode numbers that have become free.
        work.run("touch other{1..20}")
        expect("target", "../a\n", work.output("mosrestore job.ckpt; cmp inode seen; readlink disk/link"))
    with workspace(cluster[1]) as work, disk(work, 32):
        run_on(work, script, before)
        work.refuses("mosrestore job.ckpt", REFUSED, "has replaced the placeholder .*/disk/link")


@scenario("checkpoint/undo/viewer", slow=True)
def viewer(cluster):
    """A supervised restart waits until another program has closed a file that needs a rollback."""
    with workspace(cluster[1]) as work:
        run_on(work, "gate 1; echo $(($(<data) + 1)) >data; gate 2", "echo 1 >data")
        with work.start("exec 3<>data; echo yes >opened; exec sleep 1000") as holder:
            work.until("opened")
            with work.start("exec mosrestore --supervised job.ckpt") as restart:
                cluster[1].until(f"/proc/{restart.pid}/syscall", "^230 ", 120)
                work.run(f"kill {holder.pid}")
                succeeds(restart)
        expect("contents", "2\n", work.output("cat data"))


@scenario("checkpoint/undo/read-log", slow=True, debug=True)
def read_log(cluster):
    """A job that reads a log restarts if the log is its own, and is refused if it shares the log."""
    script = "gate 1; grep -qx one list || { echo result >one; echo one >>list; }; gate 2"
    for node in (None, 2):
        with workspace(cluster[1]) as work:
            run_on(work, script, "touch list", node)
            expect("files", "result\none\n", work.output("mosrestore job.ckpt; cat one list"))
            work.refuses("echo other >>list; mosrestore job.ckpt", REFUSED, "would read its later lines .*/list ")


@scenario("checkpoint/undo/tested-log", slow=True, debug=True)
def tested_log(cluster):
    """A restart is refused if the job has found a shared log missing or empty, even through a warm name cache."""
    script = "{0}; gate 1; {0} || {{ echo result >d/one; echo one >>d/list; }}; gate 2"
    for test, before, node in (("[ -s d/list ]", "touch d/list", None), ("grep -qx one d/list", "", None),
                               ("[ -e d/list ]", "", 2)):
        with workspace(cluster[1]) as work:
            run_on(work, f"exec mosrun -{node or 1} bash -c '{script.format(test)}'", f"mkdir d; {before}")
            work.refuses("echo other >>d/list; mosrestore job.ckpt", REFUSED, "would read its later lines .*/list ")
    with workspace(cluster[1]) as work:
        run_on(work, "gate 1; ls -l; [ -s list ] || echo head >>list; echo one >>list; gate 2", "echo head >list")
        work.run("echo other >>list; mosrestore --shared-logs job.ckpt")
        expect("log", "head\none\nother\n", work.output("cat list"))


@scenario("checkpoint/undo/listing", slow=True)
def listing(cluster):
    """A restart is refused if deleted entries would return to a directory that the job was reading."""
    script = """perl -e 'opendir D, "d"; readdir D; system "gate 1"; unlink "d/$_" while readdir D'; gate 2"""
    with workspace(cluster[1]) as work:
        as_root(work, "mkdir d; mount -t tmpfs none d")
        try:
            run_on(work, script, "touch d/$(printf %0200d 0){1..200}")
            work.refuses("mosrestore job.ckpt", REFUSED, "directory .*/d, and its entries would return in another order")
        finally:
            as_root(work, "umount -l d")


@scenario("checkpoint/undo/walk", slow=True)
def walk(cluster):
    """A restart is refused if find would return to directories that the abandoned run has removed."""
    # The new directories get the inode numbers of the old ones, or their names.
    for change in ("rm -r d; mkdir -p e/1/2/3/4/5/6/7", "mv d e; cp -r e d; rm -r e"):
        with workspace(cluster[1]) as work:
            run_on(work, f"find d -name 7 -exec gate 1 ';'; {change}; gate 2", "mkdir -p d/1/2/3/4/5/6/7")
            work.refuses("mosrestore job.ckpt", REFUSED, "has since removed its parent")


@scenario("checkpoint/undo/rendezvous", slow=True)
def rendezvous(cluster):
    """A deleted lock file has no name left, and a FIFO that the job has renamed and replaced keeps its inode."""
    script = "exec 3<lock 4<pid; gate 1; flock 4; rm lock pid; stat -Lc %h /dev/fd/[34] >links;" \
             "mv fifo old; mkfifo fifo; gate 2"
    with workspace(cluster[1]) as work:
        run_on(work, script, "touch lock; echo 1 >pid; mkfifo fifo; ln fifo original")
        expect("links", "0\n0\n", work.output("cat links"))
        work.run("mosrestore job.ckpt; [ old -ef original ]")


@scenario("checkpoint/undo/attributes", slow=True, debug=True)
def attributes(cluster):
    """Symbolic links and FIFOs get their attributes back, and an immutable file prevents any undoing."""
    script = "gate 1; stat -c '%a %Y' one two fifo >seen; touch -h one; rm two; chmod 600 fifo; gate 2"
    with workspace(cluster[1]) as work:
        run_on(work, script, "touch data; ln -s data one; ln -s data two; mkfifo -m 640 fifo; touch -hd @7 one two fifo")
        target = work.output("stat -c '%a %y' data")
        as_root(work, "chattr +i seen")
        try:
            work.refuses("mosrestore -f job.ckpt", REFUSED, "immutable or append-only.*/seen")
        finally:
            as_root(work, "chattr -i seen")
        expect("attributes", "777 7\n777 7\n640 7\n", work.output("mosrestore job.ckpt; cat seen"))
        expect("target", target, work.output("stat -c '%a %y' data"))


@scenario("checkpoint/undo/position", slow=True)
def position(cluster):
    """A write that the job skips in a shared log leaves the file position of the earlier one."""
    with workspace(cluster[1]) as work:
        script = """gate 1; perl -e 'open L, ">>log"; syswrite L, "job\\n"; print sysseek L, 0, 1' >index; gate 2"""
        run_on(work, script, "echo old >log")
        expect("files", "old\njob\nother\n8", work.output("echo other >>log; mosrestore job.ckpt; cat log index"))


@scenario("checkpoint/undo/no-room", slow=True)
def no_room(cluster):
    """A restart needs an option if the disk cannot take the copies of all newer outputs."""
    with workspace(cluster[1]) as work, disk(work, 64):
        script = "exec >disk/out 3>disk/out2; gate 1; head -c 14M /dev/zero; head -c 14M /dev/zero >&3; gate 2"
        with gated(work, script) as job:
            job.save(file="disk/job.ckpt")
            job.reach(2)
            job.crash()
        work.refuses("mosrestore -I disk/job.ckpt >&2", REFUSED, "no room for the newer .*/out")
        expect("size", f"{28 << 20}\n", work.output("mosrestore --discard-changes disk/job.ckpt; cat disk/out* | wc -c"))


@scenario("checkpoint/undo/aliases", slow=True, debug=True)
def aliases(cluster):
    """A job changes one directory by its own name and below /mfs, or through an oMFS mount without a bind."""
    changes = "set -e; gate 1; mkdir {0}/d; echo new >>{1}/d/a; mv {0}/d/a {1}/b; echo more >>{0}/old; rm {1}/old; gate 2"
    with mounted(cluster, 1):
        for names in ((f"/mfs/1{DIRECTORY}", "."), (f"/mnt/1{DIRECTORY}",) * 2):
            with workspace(cluster[1]) as work:
                as_root(work, "mount -t mfs -o nosuid none /mnt")
                try:
                    run_on(work, changes.format(*names), "echo old >old")
                    expect("file", "new\n", work.output("mosrestore job.ckpt; cat b"))
                finally:
                    as_root(work, "umount -l /mnt")


UNLINKER = program_text("checkpoint/undo/unlinker.py")


@scenario("checkpoint/undo/delegated", slow=True, debug=True)
def delegated(cluster):
    """A guest deletes a file of which it has a delegated mapping."""
    with workspace(cluster[1]) as work:
        work.write("job.py", UNLINKER)
        run_on(work, "exec python3 job.py", "echo 1 >data", 2)
        expect("contents", "2\n", work.output("mosrestore job.ckpt; cat out"))


@scenario("checkpoint/undo/moved", slow=True)
def moved(cluster):
    """mosrun -A saves again when another program moves the job's output, or a file that the job has renamed."""
    script = "exec mosrun -A 60 -C job.ckpt sh -c 'mv in done; echo one; gate 1; echo two' >out"
    with workspace(cluster[1]) as work, gated(work, script, "echo text >in") as job:
        for change in ("mv done archived", "mv out renamed"):
            before = work.output(f"ls -i job.ckpt; {change}")
            patience.until(lambda: "there is no new checkpoint", lambda old=before: work.output("ls -i job.ckpt") != old)
        work.run("touch gates/go1")
        succeeds(job.process)
        expect("files", "text\none\ntwo\n", work.output("mosrestore job.ckpt; cat archived renamed"))


@scenario("checkpoint/undo/cleanup", slow=True)
def cleanup(cluster):
    """mosrun -A does not save a job that cleans up after SIGTERM, which takes several intervals."""
    script = "trap 'rm part; sleep 8; exit 143' TERM; echo work >part; gate 1 & wait; mv part result"
    with workspace(cluster[1]) as work, gated(work, f'exec mosrun -A 0.03 -C job.ckpt bash -c "{script}"') as job:
        work.run(f"kill -TERM -- -{job.pid}")
        expect("exit status", 143, job.process.finish()["status"])
        expect("result", "work\n", work.output("touch gates/go1; mosrestore job.ckpt; cat result"))


@scenario("checkpoint/undo/lost-in-cleanup", slow=True)
def lost_in_cleanup(cluster):
    """mosrun -A does not restart a job that loses its node while it cleans up after SIGTERM."""
    script = "exec mosrun -2 -A 60 -C job.ckpt bash -c \"trap 'gate 2' TERM; gate 1 & wait\" 2>err"
    with workspace(cluster[1]) as work, gated(work, script) as job:
        work.run(f"kill -TERM {job.pid}")
        work.until("gates/at2")
        cluster.kill(2)
        restore(cluster, "kill")
        expect("exit status", REFUSED, job.process.finish(180)["status"])
        work.run("grep 'continue the job with mosrestore' err")


@scenario("checkpoint/undo/interrupted", slow=True)
def interrupted(cluster):
    """An undoing that has filled its disk is completed, although its copies have the numbers of other files."""
    before = "cd disk; yes b | head -c 6M >b; yes a | head -c 2M >a; mkdir z; ln -s b y; cksum a b >../expected; cd .."
    script = "set -e; cd disk; gate 1; cksum a b >../sums; rm a b; mv z done; mv y link; gate 2"
    with workspace(cluster[1]) as work, disk(work, 40):
        run_on(work, script, before)
        work.run("cat /dev/zero >disk/filler || truncate -s -4M disk/filler")
        work.refuses("mosrestore job.ckpt", REFUSED, "/b: No space left.*--discard-changes")
        work.run("rm disk/filler; mosrestore --discard-changes job.ckpt; cmp expected sums")
        expect("files", "done\nlink\nlost+found\n", work.output("ls -A disk"))


ARCHIVED = "cd disk; for n in {29..10}; do yes $n | head -c 20K >f$n; done; cksum f* >../expected; cd .."
AT_GATE = "--checkpoint=25 --checkpoint-action=exec='gate 1'"


@scenario("checkpoint/undo/archived", slow=True)
def archived(cluster):
    """tar does not take the copies of deleted files for links, or else the restart is refused."""
    with workspace(cluster[1]) as work, disk(work, 32):
        run_on(work, f"cd disk; tar cf ../a.tar {AT_GATE} f* && rm f*; gate 2", ARCHIVED)
        work.run("mosrestore job.ckpt; mkdir out; cd out; tar xf ../a.tar; cksum f* | cmp - ../expected")
        expect("files", "lost+found\n", work.output("ls -A disk"))
        script = f"cd disk; tar cf ../a.tar {AT_GATE} --remove-files f*; gate 2"
        run_on(work, script, ARCHIVED)
        work.refuses("mosrestore job.ckpt", REFUSED, "has deleted the input .*/disk/f.*--other-inodes")
        run_on(work, script, f"{ARCHIVED}; : >disk/f29; cd disk; cksum f* >../expected; cd ..", file="disk/job.ckpt")
        work.run("mosrestore disk/job.ckpt; rm out/*; cd out; tar xf ../a.tar; cksum f* | cmp - ../expected")


@scenario("checkpoint/undo/renumbered", slow=True)
def renumbered(cluster):
    """A search or a copy is not continued in a file system that has been mounted with another device number."""
    search = "echo begun >err; find disk/t -xdev -name f -exec gate 1 ';' -print >found"
    # At its question, cp has no file open.
    copy = "mkdir -p to/t; touch disk/t/old to/t/old; { gate 1; echo y; } | cp -ai disk/t to 2>err"
    # The checkpoint stores one path for each disk. Another program removes that one.
    sources = "mkdir to; touch disk/{a,b} to/a; { gate 1; echo y; } | cp -ai disk/a disk/b to 2>err"
    for script, removed in ((search, ""), (copy, ""), (sources, "disk/b")):
        with workspace(cluster[1]) as work, disk(work, 32):
            with gated(work, script, "mkdir -p disk/t/{a,b}/f") as job:
                work.until("err", "begun|overwrite")
                job.save("chkexit")
            work.run("mosrestore -I job.ckpt")
            as_root(work, f"touch gates/go1; rm -f {removed}; umount disk; truncate -s 1M other;"
                          "device=$(losetup -f --show other); mount -o loop /tmp/disk disk; losetup -d $device")
            work.refuses("mosrestore --changed-inputs job.ckpt", REFUSED, "disk/[tb].* another device number.*--other-inodes")
            work.run(f"mosrestore --other-inodes job.ckpt || [ $? != {REFUSED} ]")

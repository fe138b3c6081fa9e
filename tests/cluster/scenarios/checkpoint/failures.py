# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: a failed save keeps the job and the previous file, and a refused restart modifies nothing."""

import contextlib
import signal

from clustertest import patience
from clustertest.failed import expect
from clustertest.kit import THERE, program_text, python_command
from clustertest.scenario import scenario, seed
from fixtures.faults import FAULT, points
from fixtures.workspace import DIRECTORY, GATE, REFUSED, disk, succeeds, workspace

EDIT = f"python3 {THERE}/checkpoint_file.py"
# Keeps an input file open, and writes a line before and after the gate.
COPIER = f"exec <in >out; read a; echo $a; {GATE}; read b; echo $b"
LARGE = "exec " + python_command("checkpoint/failures/large.py")
NONBLOCKING = program_text("checkpoint/failures/nonblocking.py")

# Python code that acquires a resource, and the words with which a save refuses it.
UNSAVABLE = {
    "kept = os.openpty()": "descriptor 3: /dev/.*ptmx is the master of a pseudoterminal",
    "kept = os.pidfd_open(1)": "descriptor 3: the pidfd refers to task 1, which is not a process of the job",
    "kept = open('/proc/self/stat')": r"descriptor 3: /proc/\d+/stat describes a process",
    "libc.mlock(libc.mlock, 1)": "locked",
    "kept = socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM)": "descriptor 3: a socket of family 16",
    "kept = socket.socket(type=socket.SOCK_DGRAM); kept.connect(('127.0.0.1', 9))": "descriptor 3 leads to .* outside",
    "kept = socket.socket(type=socket.SOCK_DGRAM); allow = ctypes.c_ulong(0xffff_00000006)\n"
    "kept.setsockopt(socket.SOL_SOCKET, 26, bytes((ctypes.c_ulong * 2)(1, ctypes.addressof(allow))))": "has a filter",
    "kept = socket.socket(type=socket.SOCK_DGRAM)\n"
    "kept.setsockopt(0, socket.IP_ADD_MEMBERSHIP, bytes([239, 1, 2, 3, 127, 0, 0, 1]))": "multicast membership",
}


@scenario("checkpoint/unsavable", slow=True)
def unsavable(cluster):
    """A resource that cannot be saved is refused by name, and the job continues."""
    with workspace(cluster[1]) as work:
        for code, words in UNSAVABLE.items():
            head = "import ctypes, os, socket\nlibc = ctypes.CDLL(None)\n"
            work.write("job.py", f"{head}{code}\nprint('ready', flush=True)\ninput()")
            with work.start("exec python3 job.py", tty=True) as job:
                job.expect("ready")
                work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, rf"process {job.pid} \(python3\).*{words}")
                job.type("\n")
                succeeds(job)
        expect("files", ["job.py"], cluster[1].list(DIRECTORY))


@contextlib.contextmanager
def saved_copier(work):
    """Save COPIER, and let it end. Its output must be unchanged after the block."""
    work.write("in", "one\ntwo\n")
    with work.start(COPIER) as job:
        work.until("out", "one")
        work.save(job.pid, "checkpoint")
        work.run("touch go")
        succeeds(job)
    yield
    expect("output after refused restarts", "one\ntwo\n", work.output("cat out"))


@scenario("checkpoint/damaged")
def damaged(cluster):
    """A truncated or altered file, a changed input and an unsuitable processor are refused."""
    with workspace(cluster[1]) as work:
        with saved_copier(work):
            for change, words in (("truncate -s -1 bad", "truncated"), ("truncate -s 100 bad", "truncated"),
                                  ("echo text >bad", "not an openMosix checkpoint"),
                                  (f"{EDIT} bad flip-memory", "altered"), (f"{EDIT} bad flip-manifest", "hash"),
                                  (f"{EDIT} bad processor", "processor.*avx9"),
                                  (f"{EDIT} bad label", 'lose its security label "jail'),
                                  (f"{EDIT} bad feature", "newer openMosix")):
                work.refuses(f"cp job.ckpt bad; {change}; mosrestore bad", REFUSED, words)
            work.refuses("printf 'one\\nTWO\\n' >in; mosrestore job.ckpt", REFUSED, "input file .*/in has changed")
            expect("obstacles", [True], [it["can_force"] for it in work.describe()["obstacles"]])
        work.run("mosrestore -f job.ckpt")
        expect("output, and the part that was kept", "one\nTWO\ntwo\n", work.output("cat out job.ckpt.out.1"))


@scenario("checkpoint/rights")
def rights(cluster):
    """A user can neither save the process of another, nor gain a right by editing a checkpoint."""
    home = cluster[1]
    with workspace(home) as work:
        with home.start(["sleep", "1000"]) as other:
            work.refuses(f"migrate {other.pid} checkpoint -C job.ckpt", 4, "Permission denied")
        home.shell(f"echo secret >{DIRECTORY}/../secret; chmod 600 {DIRECTORY}/../secret")
        with saved_copier(work):
            work.run(f"cp job.ckpt bad; {EDIT} bad rename {DIRECTORY}/in /home/user/secret")
            work.refuses("mosrestore -f bad", REFUSED, "secret.*Permission denied")
            done = home.run(["mosrestore", "-f", f"{DIRECTORY}/bad"])
            expect(f"exit status for root; stderr: {done['err']}", REFUSED, done["status"])
        home.must(["rm", "/home/user/secret"])


@scenario("checkpoint/root-restarts", slow=True)
def root_restarts(cluster):
    """Without user namespaces a user saves a job with a warning, and root restarts it."""
    home, limit = cluster[1], "/proc/sys/user/max_user_namespaces"
    before, warning = home.read(limit), "root must run mosrestore"
    with workspace(home) as work, work.start(f"exec >out; echo one; {GATE}; id -un") as job:
        work.until("out", "one")
        home.write(limit, "0")
        try:
            work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, "user namespace.*chkstop save it anyway")
            work.refuses(f"migrate {job.pid} checkpoint -C job.ckpt", 0, warning)
            saved = work.save(job.pid, "checkpoint")
            expect("needs_root and has_sandbox", (True, False), (saved["needs_root"], saved["has_sandbox"]))
            work.refuses("touch go; mosrun -A 10 -C true.ckpt true", 0, f"will not be restarted.*{warning}")
            succeeds(job)
            home.must(["mosrestore", "job.ckpt"], 180, cwd=DIRECTORY)
        finally:
            home.write(limit, before)
        expect("output", "one\nuser\n", work.output("cat out"))


# Enters an AppArmor namespace when the file `enter` exists. That gives it a label without a policy.
LABELLED = """exec >out; echo one; until [ -e enter ]; do sleep 0.2; done
echo -n 'changeprofile :jail:unconfined' >/proc/self/attr/current; echo two"""


@scenario("checkpoint/labelled", slow=True)
def labelled(cluster):
    """A job with a security label is saved with a warning, unless that gives up the job or a better checkpoint."""
    home, security = cluster[1], "/sys/kernel/security"
    jail = f"{security}/apparmor/policy/namespaces/jail"
    home.shell(f"mountpoint -q {security} || mount -t securityfs none {security}; mkdir -p {jail}")
    with workspace(home) as work, work.start(f"{LABELLED}; {GATE}; echo three") as job:
        work.until("out", "one")
        expect("has_sandbox", False, work.save(job.pid, "checkpoint", "good.ckpt")["has_sandbox"])
        work.run("touch enter")
        work.until("out", "two")
        work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, "security label.*chkstop save it anyway")
        work.refuses(f"migrate {job.pid} checkpoint -C good.ckpt", 1, "good.ckpt is kept.*another name")
        work.refuses(f"migrate {job.pid} checkpoint -C job.ckpt", 0, "needs mosrestore --unconfined")
        expect("has_sandbox", True, work.save(job.pid, "checkpoint")["has_sandbox"])
        work.run("touch go")
        succeeds(job)
        work.refuses("mosrestore job.ckpt", REFUSED, "--unconfined")
        expect("output", "one\ntwo\nthree\n", work.output("mosrestore --unconfined job.ckpt; cat out"))
    home.must(["rmdir", jail])


@scenario("checkpoint/nonblocking", debug=True)
def nonblocking(cluster):
    """/proc/PID/image honors O_NONBLOCK, and reports an exit to a reader that is always interrupted."""
    with workspace(cluster[1]) as work:
        work.write("reader.py", NONBLOCKING)
        expect("results", "EAGAIN\nFrozen\nfull\nFailure\n", work.output("python3 reader.py"))


def answers(job):
    """Check that the job LARGE runs and has its memory."""
    job.type("\n")
    job.expect("^intact 24", 120)


@scenario("checkpoint/full-disk", slow=True)
def full_disk(cluster):
    """A full disk leaves the previous checkpoint intact, and chkexit does not end the job."""
    with workspace(cluster[1]) as work, disk(work, 64), work.start(LARGE, tty=True) as job:
        answers(job)
        work.save(job.pid, "checkpoint", "disk/job.ckpt")
        before = work.output("ls -Ai disk")
        work.refuses(f"migrate {job.pid} chkexit -C disk/job.ckpt", 1, "No space left on device")
        expect("files", before, work.output("ls -Ai disk"))
        work.run("mosrestore -I disk/job.ckpt")
        answers(job)


@scenario("checkpoint/recorder-limit", slow=True)
def recorder_limit(cluster):
    """A save that cannot check for failed writes is refused, and keeps the job."""
    hold = "ulimit -n 2048; while exec {fd}<>/proc/self/changes; do :; done; echo full >held; exec sleep 600"
    with workspace(cluster[1]) as work, work.start("exec </dev/null >out 2>&1; echo begun; exec sleep 600") as job:
        work.until("out", "begun")
        with work.start(f"exec 2>/dev/null; {hold}"):
            work.until("held", "full")
            work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, "records the changes of too many jobs")
        work.run(f"until migrate {job.pid} chkexit -C job.ckpt; do kill -0 {job.pid}; done")


@scenario("checkpoint/early-refusal", slow=True)
def early_refusal(cluster):
    """A job that could not be restarted is refused before its memory is copied."""
    with workspace(cluster[1]) as work, disk(work, 16), work.start(f"mkdir shut; cd shut; {LARGE}", tty=True) as job:
        answers(job)
        # The disk has no room for the memory.
        work.refuses(f"chmod 0 shut; migrate {job.pid} checkpoint -C disk/job.ckpt", 1,
                     "could not be restarted: the working directory")
        answers(job)


@scenario("checkpoint/interrupted", slow=True, debug=True)
def interrupted(cluster):
    """A killed tool or a power cut during a save leaves the previous checkpoint intact, and the job continues."""
    home = cluster[1]
    with workspace(home) as work, disk(work, 160), work.start(LARGE, tty=True) as job:
        answers(job)
        work.save(job.pid, "checkpoint", "disk/job.ckpt")
        before = work.output("ls -Ai disk")
        for node, accident in (("home", "kill"), (2, "kill"), (2, "power")):
            job.move(node)
            home.must(["python3", f"{THERE}/interrupt_save.py", accident, str(job.pid), "disk/job.ckpt"], 180,
                      cwd=DIRECTORY)
            answers(job)
            home.shell(f"cd {DIRECTORY}; umount disk; mount -o loop /tmp/disk disk", 120)
            expect(f"files after {accident}", before, work.output("ls -Ai disk"))
        work.run("mosrestore -I disk/job.ckpt")


@scenario("checkpoint/silent-tool", idle=True, slow=True)
def silent_tool(cluster):
    """A job continues when the tool that has frozen it makes no progress, and that save fails."""
    with workspace(cluster[1]) as work, work.start(LARGE, tty=True) as job:
        answers(job)
        for accident in ("stop", "stop-late"):
            argv = ["python3", f"{THERE}/interrupt_save.py", accident, str(job.pid), "job.ckpt"]
            with cluster[1].start(argv, cwd=DIRECTORY, tty=True) as tool:
                tool.expect("^stopped", 120)
                answers(job)
                tool.type("\n")
                succeeds(tool)
            expect("files", [], cluster[1].list(DIRECTORY))


@scenario("checkpoint/faults", slow=True, debug=True)
def faults(cluster):
    """A fault in the kernel's copy of the memory fails the save or the restart cleanly."""
    home = cluster[1]
    with workspace(home) as work:
        with work.start(LARGE, tty=True) as job:
            answers(job)
            for node in ("home", 2):
                job.move(node)
                home.write(FAULT, "checkpoint-copy 1")
                work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, f"process {job.pid}")
                expect("armed faults", 0, points(home)["checkpoint-copy"])
                answers(job)
        with saved_copier(work):
            home.write(FAULT, "restart-copy 1")
            work.refuses("mosrestore job.ckpt", REFUSED, "process")
            expect("armed faults", 0, points(home)["restart-copy"])


@scenario("checkpoint/disturbed", slow=True, debug=True)
def disturbed(cluster):
    """A restart survives a kick and job control while its parent helper sleeps in a call."""
    home = cluster[1]
    job = f"echo $$ >pid; {GATE}; echo done"
    with workspace(home) as work:
        with work.start(f"output=$(exec bash -c '{job}' </dev/null 2>/dev/null)"):
            work.save(int(work.until("pid")))
        with work.start("mkfifo fifo; touch go; exec mosrestore -O 1=fifo job.ckpt") as restart:
            helper = work.find("mosrestore-wait")
            directory = f"/proc/{helper}"

            def await_helper(condition):
                def holds():
                    if home.list(directory) is None:
                        # Report the message with which the restart has failed.
                        succeeds(restart)
                    return home.run(["sh", "-c", f"cd {directory} && {condition}"])["status"] == 0
                patience.until(lambda: f"this is false: {condition}", holds)

            # The helper sleeps in openat() until the FIFO has a reader.
            is_opening, switches = "grep -q '^257 ' syscall", "grep ^voluntary status"
            await_helper(is_opening)
            before = home.shell(f"cd {directory}; {switches}").strip()
            home.write(f"{directory}/goto", "home")
            await_helper(f"""[ "$({switches})" != '{before}' ] && {is_opening}""")

            work.run(f"kill -STOP {helper}")
            await_helper("grep -q '^State:.I' status")
            work.run(f"kill -CONT {helper}")
            await_helper(is_opening)

            # With a reader the call succeeds, and the pending signal interrupts the next fork.
            work.run(f"kill -STOP {helper}")
            with work.start("exec cat fifo") as reader:
                await_helper("ls -l fd | grep -q /fifo")
                work.run(f"kill -CONT {helper}")
                succeeds(restart)
                expect("output", "done\n", succeeds(reader))


THREADED = program_text("checkpoint/failures/threaded.py")
LEASE = "exec " + python_command("checkpoint/failures/lease.py")


@contextlib.contextmanager
def stop_signal(node, pid):
    """Send SIGSTOP before the block, and SIGCONT after it."""
    node.shell(f"kill -STOP {pid}")
    yield
    node.shell(f"kill -CONT {pid}")


@contextlib.contextmanager
def freezer(node, pid):
    """Keep a process in a frozen control group during the block."""
    group = "/sys/fs/cgroup/restart"
    node.shell(f"mkdir {group}; echo {pid} >{group}/cgroup.procs; echo 1 >{group}/cgroup.freeze")
    try:
        yield
    finally:
        node.shell(f"for pid in $(cat {group}/cgroup.procs); do echo $pid >{group}/../cgroup.procs; done;"
                   f"rmdir {group}")


def await_repetition(restart, pid, is_due):
    """Wait until IS_DUE(status) holds and the process has slept three more times. Return its status."""
    def look():
        done = restart.node.run(["cat", f"/proc/{pid}/status"])
        if done["status"]:
            # Report the message with which the restart has failed.
            succeeds(restart)
        return dict(line.split(":", 1) for line in done["out"].splitlines())

    def sleeps():
        return int(look()["voluntary_ctxt_switches"])

    patience.until(look, lambda: is_due(look()))
    before = sleeps()
    patience.until(look, lambda: sleeps() >= before + 3)
    return look()


@scenario("checkpoint/disturbed-creation", slow=True, debug=True)
def disturbed_creation(cluster):
    """SIGSTOP and the cgroup freezer delay the creation of a process and of its threads, which keep their ids."""
    home = cluster[1]

    def has_actions(status):
        # A process receives its signal actions immediately before its threads.
        return int(status["SigCgt"], 16) >> (signal.SIGUSR2 - 1) & 1

    with workspace(home) as work:
        work.write("job.py", THREADED)
        with work.start("echo data >mapped; output=$(exec python3 job.py </dev/null 2>/dev/null)"):
            work.save(int(work.until("pid")))
        work.run("mkfifo fifo; touch go")
        for disturbance in (stop_signal, freezer):
            with work.start("exec mosrestore -O 1=fifo job.ckpt") as restart, contextlib.ExitStack() as stack:
                # The helper sleeps in openat() until the FIFO has a reader, and then forks.
                helper = work.find("mosrestore-wait")
                children = f"/proc/{helper}/task/{helper}/children"
                home.until(f"/proc/{helper}/syscall", "^257 ")
                lease = stack.enter_context(work.start(LEASE, tty=True))
                lease.expect("^leased")
                with disturbance(home, helper):
                    reader = stack.enter_context(work.start("exec cat fifo"))
                    is_open = ["sh", "-c", f"ls -l /proc/{helper}/fd | grep /fifo"]
                    await_repetition(restart, helper, lambda _, is_open=is_open: home.run(is_open)["out"])
                    expect(f"children during {disturbance.__name__}", "", home.read(children).strip())

                # The job sleeps in openat() until the lease ends, and then creates its threads.
                lease.expect("^contended")
                job = int(home.read(children))
                with disturbance(home, job):
                    lease.type("\n")
                    status = await_repetition(restart, job, has_actions)
                    expect(f"threads during {disturbance.__name__}", 1, int(status["Threads"]))
                succeeds(restart)
                expect("threads that have kept their ids", "3\n", succeeds(reader))


@scenario("checkpoint/fuzz", slow=True, debug=True)
def fuzz(cluster):
    """The kernel survives mutated frames on /proc/PID/image."""
    with workspace(cluster[1]) as work:
        work.run(f"python3 {THERE}/image_fuzz.py {seed()} 300", seconds=600)

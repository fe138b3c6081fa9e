# SPDX-License-Identifier: GPL-2.0-only
"""Checkpoints: connections, orphans, pidfds, inotify and System V objects are saved, or refused by name."""

import contextlib

from clustertest import patience
from clustertest.failed import expect
from clustertest.kit import THERE, program_text
from clustertest.scenario import scenario
from fixtures.workspace import GATE, REFUSED, is_running, succeeds, workspace

VERIFIED = "ready\nverified\n"
# Lists the System V objects of the node by their keys.
KEYS = "tail -qn +2 /proc/sysvipc/* | awk '{ print $1 }'"
HEAD = "import ctypes, os, socket, struct\nlibc = ctypes.CDLL(None)\n"


@contextlib.contextmanager
def objects_workspace(node):
    """Like workspace(), and remove the user's System V objects afterwards."""
    with workspace(node) as work:
        try:
            yield work
        finally:
            work.run("ipcrm --all || true")


@contextlib.contextmanager
def holder(work):
    """Start the job that holds objects of every kind."""
    with work.start(f"exec python3 {THERE}/objects.py >out 2>&1") as job:
        expect("output", "ready\n", work.until("out", "ready|Error"))
        yield job


@scenario("checkpoint/objects/restarted", slow=True, debug=True)
def restarted(cluster):
    """Objects of every kind survive a save on another node, and a second save of the restarted job."""
    with objects_workspace(cluster[1]) as work:
        with holder(work) as job:
            job.move(2)
            work.save(job.pid)
        # The set that the job has never used may belong to another program.
        expect("keys on the node", ["0", str(0x6f6d0001)], sorted(work.output(KEYS).split()))
        with work.start("exec mosrestore job.ckpt 2>err") as restart:
            patience.until(lambda: "the job does not run", lambda: is_running(work), 400)
            work.save(restart.pid, file="again.ckpt")
        expect("output", VERIFIED, work.output("touch go; mosrestore again.ckpt 2>err || cat err; cat out", 400))


@scenario("checkpoint/objects/continued", long=True)
def continued(cluster):
    """A save leaves the objects as they were. A later restart waits for the ports of closed connections."""
    with objects_workspace(cluster[1]) as work:
        with holder(work) as job:
            work.save(job.pid, "checkpoint")
            work.run("touch go")
            job.finish()
        expect("output", VERIFIED, work.output("cat out"))
        notes = work.run("mosrestore job.ckpt", seconds=400)["err"]
        expect(f"output; stderr: {notes}", VERIFIED, work.output("cat out"))


@scenario("checkpoint/objects/shell-orphan", slow=True)
def shell_orphan(cluster):
    """The orphan of a shell's job is saved with it, and the shell's other jobs are not."""
    with workspace(cluster[1]) as work:
        work.write("job", f"( ({GATE}; echo orphan >fifo) & ); echo $$ >pid; cat fifo")
        with work.start("mkfifo fifo; set -m; (sleep 1000 &); bash job >out 2>&1 & wait; exec sleep 1000"):
            work.save(int(work.until("pid")))
            expect("survivors", "2\n", work.output("pgrep -cu user -xf 'sleep 1000'"))
            work.run("! pgrep -u user -xf 'bash job'")
        expect("output", "orphan\n", work.output("touch go; mosrestore job.ckpt; cat out"))


FORK_SERVER = program_text("checkpoint/objects/fork_server.py")


@scenario("checkpoint/objects/fork-server", slow=True)
def fork_server(cluster):
    """Python's fork server starts new workers after a restart for which /tmp has been cleared."""
    with workspace(cluster[1]) as work:
        work.write("pool.py", FORK_SERVER)
        with work.start("mkdir /tmp/pool; TMPDIR=/tmp/pool exec python3 pool.py >out 2>&1") as job:
            work.until("out", "2")
            work.save(job.pid)
        work.run("rm -r /tmp/pool; touch go; mosrestore -I job.ckpt; mosrestore job.ckpt; rmdir /tmp/pool")
        expect("output", "[1, 2]\n[3] [4]\n", work.output("cat out"))


@contextlib.contextmanager
def python(work, name, code):
    """Start Python code, which then waits for a line on its terminal."""
    work.write(f"{name}.py", f"{HEAD}{code}\nprint('ready', flush=True)\ninput()")
    with work.start(f"exec python3 {name}.py", tty=True) as process:
        process.expect("ready")
        yield process


LAUNCHER = program_text("checkpoint/objects/launcher.py")


@scenario("checkpoint/objects/launcher", slow=True, debug=True)
def launcher(cluster):
    """A pseudoterminal for a child's output keeps its settings, and a zombie beside that child its session."""
    with workspace(cluster[1]) as work:
        with python(work, "job", LAUNCHER) as job:
            work.save(job.pid)
        expect("output", "b'12 34\\n' True\n", work.output("echo | mosrestore job.ckpt | cat"))


ADDRESSES = program_text("checkpoint/objects/addresses.py")


@scenario("checkpoint/objects/obstacles", slow=True)
def obstacles(cluster):
    """An address that is in use or not local, and a missing watched path, are named before a restart."""
    with workspace(cluster[1]) as work, workspace(cluster[2]) as other:
        work.run("touch watched")
        with python(work, "job", ADDRESSES + "libc.inotify_add_watch(libc.inotify_init(), b'watched', 2)") as job:
            work.save(job.pid)
        with work.backup() as unpack:
            unpack(cluster[2])
        other.refuses("mosrestore job.ckpt", REFUSED, "10.1.0.1:47001: it is not an address of this node")
        work.run("rm socket; mv watched moved")
        with python(work, "rival", ADDRESSES):
            expected = [f"the socket address {it}: it is in use" for it in ("10.1.0.1:47001", "socket", "@name")]
            expected.append("the watched path /home/user/work/watched: it is missing")
            expect("obstacles", expected, [it["text"] for it in work.describe()["obstacles"]])
        work.run("mv moved watched; echo | mosrestore job.ckpt")


SELECTOR = program_text("checkpoint/objects/selector.py")


@scenario("checkpoint/objects/selector", slow=True)
def selector(cluster):
    """A socket with SO_ATTACH_REUSEPORT_CBPF is refused by name."""
    with workspace(cluster[1]) as work, python(work, "job", SELECTOR) as job:
        work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, "descriptor 3.*a program that selects")
        job.type("\n")
        succeeds(job)


# Python code for a job and then for another program, and the words with which a save refuses the job.
SHARED = (
    ("libc.shmat(libc.shmget(77, 4096, 0o1600), None, 0)", "libc.shmat(libc.shmget(77, 0, 0), None, 0)",
     r"System V shared memory \d+: the job shares it with process \d+ \(python3\)"),
    (("libc.shmat.restype = ctypes.c_long\n"
      "libc.munmap(ctypes.c_long(libc.shmat(libc.shmget(0, 8192, 0o600), 0, 0)), 4096)"), "",
     r"System V shared memory \d+: a process has attached only a part"),
    ("libc.msgsnd(libc.msgget(77, 0o1600), struct.pack('q', 1), 0, 0)",
     "libc.msgrcv(libc.msgget(77, 0), ctypes.create_string_buffer(8), 0, 0, 0)",
     r"System V message queue \d+: the job shares it"),
    ("libc.semop(libc.semget(77, 1, 0o1600), struct.pack('Hhh', 0, 1, 0x1000), 1)",
     "libc.semop(libc.semget(77, 0, 0), struct.pack('Hhh', 0, 1, 0), 1)",
     r"System V semaphore set \d+: the job shares it"),
    (program_text("checkpoint/objects/shared.py"),
     "kept = socket.create_connection(('127.0.0.1', 47002)); kept.recv(1); kept.shutdown(socket.SHUT_WR)",
     "descriptor 4 leads to a process outside the job"),
)


@scenario("checkpoint/objects/shared", long=True)
def shared(cluster):
    """A shared or partly attached object is refused by name, and does not disturb the save of another job."""
    with objects_workspace(cluster[1]) as work:
        for own, others, words in SHARED:
            with python(work, "job", own) as job, python(work, "other", others), python(work, "third", "") as third:
                work.refuses(f"migrate {job.pid} chkexit -C job.ckpt", 1, words)
                work.save(third.pid)
                job.type("\n")
                succeeds(job)
            work.run("ipcrm --all")


# Python code that leaves something in transit, and the words with which a save gives up waiting for it.
IN_TRANSIT = {
    "server = socket.create_server(('127.0.0.1', 0))\n"
    "with socket.create_connection(server.getsockname()) as client: client.send(b'data')": "waits to be accepted",
    "server = socket.create_server('socket', family=socket.AF_UNIX)\n"
    "with socket.socket(socket.AF_UNIX) as client: client.connect('socket')": "waits to be accepted",
    "libc.inotify_add_watch(libc.inotify_init(), b'.', 0x100); os.mkdir('new')": "has unread events",
    "pair = socket.socketpair(type=socket.SOCK_DGRAM); pair[0].send(b'')": "empty or unfinished message",
    "kept = socket.socket(type=socket.SOCK_DGRAM); kept.sendto(b'x', socket.MSG_MORE, ('127.0.0.1', 47003))":
        "empty or unfinished message",
    "kept = os.openpty(); os.dup2(kept[1], 2); os.write(2, b'text')": "pseudoterminal with unread output",
    "kept = os.openpty(); os.dup2(kept[1], 2); os.write(kept[0], b'x'); os.read(kept[0], 1)": "has unread input",
}


@scenario("checkpoint/objects/in-transit", long=True)
def in_transit(cluster):
    """Connections that wait to be accepted, and data that a save cannot read, are refused by name."""
    with workspace(cluster[1]) as work, contextlib.ExitStack() as stack:
        jobs = [stack.enter_context(python(work, "job", code)) for code in IN_TRANSIT]
        saves = [stack.enter_context(work.start(f"exec migrate {job.pid} chkexit -C job.ckpt")) for job in jobs]
        for job, save, words in zip(jobs, saves, IN_TRANSIT.values(), strict=True):
            done = save.finish(180)
            expect(f"result; stderr: {done['err']['text']}", (1, True), (done["status"], words in done["err"]["text"]))
            job.type("\n")
            succeeds(job)

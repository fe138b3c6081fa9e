# SPDX-License-Identifier: GPL-2.0-only
"""Memory that processes share: it stays at home, and a process that touches it comes there; a file of its own goes along."""

import functools

from clustertest.failed import expect
from clustertest.scenario import add, scenario
from fixtures.mappings import PROMPTLY
from fixtures.matrix import add_routes

add_routes("shared", cpus=2, debug=True)

KEPT = """
import mmap, os, sys, time
memory = mmap.mmap(-1, 4096)
memory[:5] = b"first"
told, tell = os.pipe()
child = os.fork()
if not child:
    os.read(told, 1)
    memory[:5] = b"child"
    os._exit(0)
print("ready", flush=True)
sys.stdin.readline()
os.write(tell, b"!")
os.waitpid(child, 0)
print("waited", flush=True)
sys.stdin.readline()
%s
"""

# The memory is touched by the program, by a call that home does, and by one that the guest's node would do.
TOUCHES = {
    "load": 'print("found", memory[:5].decode(), flush=True)',
    "write": 'os.write(1, b"found "); os.writev(1, [memoryview(memory)[:5], b"!"]); print()',
    "clock": """
import ctypes
place = ctypes.c_char.from_buffer(memory, 64)
assert ctypes.CDLL(None).syscall(228, 1, ctypes.byref(place)) == 0
assert memory[64:80] != bytes(16)
print("found", memory[:5].decode(), flush=True)
""",
    "time": """
import ctypes, time
place = ctypes.c_long.from_buffer(memory, 64)
before = int(time.time())
ctypes.CDLL(None).time(ctypes.byref(place))
is_right = before - 1 <= place.value <= time.time()
print("found", memory[:5].decode() if is_right else place.value, flush=True)
""",
}


def quiet(home, process):
    """Wait until it has let its memory alone for long enough."""
    home.until("/proc/%d/cantmove" % process.pid, r"\A\s*\Z", 60)


def kept(touch, cluster):
    """It moves, hears what others have stored there, and is home for that."""
    home = cluster[1]
    with home.start(["python3", "-c", KEPT % touch], tty=True) as process:
        process.expect(r"^ready\r\n", 60)
        expect("stay reasons", ["shm"], process.proc("cantmove").split(), 1, process.command)
        quiet(home, process)
        process.move(2)
        process.type("\n")
        process.expect(r"^waited\r\n", PROMPTLY)
        expect("where it is", "2", process.where(), 1, process.command)
        process.type("\n")
        process.expect(r"^found child!?\r\n", PROMPTLY)
        expect("exit status", 0, process.finish()["status"], 1, process.command)


for name, touch in TOUCHES.items():
    add("shared/kept/" + name, "memory that is shared with a child comes into play by a " + name,
        functools.partial(kept, touch), cpus=2, slow=name in ("clock", "time"), debug=name == "write")

# In each turn it needs its home twice: for such memory, and for a call that is only done there.
NEEDS_HOME = """
import ctypes, mmap, os, sys
libc, memory = ctypes.CDLL(None), mmap.mmap(-1, 4096)
told, tell = os.pipe()
if not os.fork():
    os.close(tell)
    os.read(told, 1)
    os._exit(0)
print("ready", flush=True)
sys.stdin.readline()
for turn in range(20):
    memory[0] += 1
    assert libc.shmdt(None) == -1
print("turns", memory[0], flush=True)
"""


@scenario("shared/ordered", cpus=2)
def ordered(cluster):
    """It does what it has come home for, however often it is told to go"""
    home = cluster[1]
    with home.start(["python3", "-c", NEEDS_HOME], tty=True) as process:
        process.expect(r"^ready\r\n", 60)
        quiet(home, process)
        process.move(2)
        with home.start(["sh", "-c", "while echo 2 >/proc/%d/goto; do sleep 0.01; done" % process.pid]):
            process.type("\n")
            process.expect(r"^turns 20\r\n", PROMPTLY)
        expect("exit status", 0, process.finish()["status"], 1, process.command)


TAKEN = """
import mmap, os, sys
fd = os.open(sys.argv[1], os.O_RDWR)
held = mmap.mmap(fd, 0, trackfd=False)
os.close(fd)
print("ready", flush=True)
while text := sys.stdin.readline().strip():
    held[:3] = text.encode()
    print("stored", text, flush=True)
"""


@scenario("shared/taken", cpus=2, debug=True)
def taken(cluster):
    """Others read what it has stored in a file that it maps alone, while it is away and when it has ended there."""
    home = cluster[1]
    path = home.shell("mktemp /var/tmp/taken.XXXXXX").strip()
    home.shell("printf 'old%%8189s' > %s" % path)

    def store(process, text):
        process.move(2)
        process.type(text + "\n")
        process.expect(r"^stored %s\r\n" % text, PROMPTLY)
        expect("where it is", "2", process.where(), 1, process.command)

    def has(text):
        expect("what the file has", text, home.must(["head", "-c3", path]), 1, "head -c3 " + path)

    try:
        with home.start(["python3", "-c", TAKEN, path], tty=True) as process:
            process.expect(r"^ready\r\n", 60)
            store(process, "new")
            has("new")
            home.until("/proc/%d/where" % process.pid, r"^0$", PROMPTLY)
            store(process, "end")
            process.type("\n")
            expect("exit status", 0, process.finish()["status"], 1, process.command)
            has("end")
        with home.start(["python3", "-c", TAKEN, path], tty=True) as process:
            process.expect(r"^ready\r\n", 60)
            store(process, "hit")
            home.must(["kill", "-KILL", str(process.pid)])
            expect("its end", -9, process.finish()["status"], 1, process.command)
            has("hit")
    finally:
        home.must(["rm", path])


MADE = """
import mmap, os, sys
print("ready", flush=True)
sys.stdin.readline()
fd = os.open(sys.argv[1], os.O_RDWR)
held = mmap.mmap(fd, 0, prot=mmap.PROT_READ)
print("found", held[:3].decode(), flush=True)
"""


@scenario("shared/made", cpus=2)
def made(cluster):
    """A file that it maps while it is away, and could write to, has its content."""
    home = cluster[1]
    path = home.shell("mktemp /var/tmp/made.XXXXXX").strip()
    home.shell("printf 'old%%8189s' > %s" % path)
    try:
        with home.start(["python3", "-c", MADE, path], tty=True) as process:
            process.expect(r"^ready\r\n", 60)
            process.move(2)
            process.type("\n")
            process.expect(r"^found old\r\n", PROMPTLY)
            expect("exit status", 0, process.finish()["status"], 1, process.command)
    finally:
        home.must(["rm", path])


# Ends its main thread, and migrates with a shared file mapping that stays at home.
WITHOUT_LEADER = """
import ctypes, mmap, os, tempfile, threading
file = tempfile.TemporaryFile()
file.truncate(1 << 20)
memory = mmap.mmap(file.fileno(), 1 << 20)
other = open(f"/proc/self/fd/{file.fileno()}", "r+b")

def move():
    while open("/proc/self/stat").read().split()[2] != "Z":
        pass
    os.write(os.open("/proc/self/goto", os.O_WRONLY), b"2")
    print(open("/proc/self/where").read().strip(), flush=True)
    os._exit(0)

threading.Thread(target=move).start()
ctypes.CDLL(None).syscall(60, 0)
"""


@scenario("shared/without-leader", slow=True)
def without_leader(cluster):
    """A process with home-resident memory migrates after its main thread has exited."""
    expect("node", "2\n", cluster[1].must(["python3", "-c", WITHOUT_LEADER]), 1)

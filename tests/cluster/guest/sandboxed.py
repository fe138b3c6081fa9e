# SPDX-License-Identifier: GPL-2.0-only
"""sandboxed.py JOB [ARG…]: jobs with Landlock domains and seccomp filters, which report their rights."""

import ctypes
import errno
import os
import socket
import struct
import subprocess
import sys
import threading
import time

from messages import CallResult, Freeze, Header, RemoteCall

LIBC = ctypes.CDLL(None, use_errno=True)
READ, WRITE, GETSCHEDULER, EXIT, GETPGRP, UMASK, GETSID, SECCOMP = 0, 1, 145, 60, 111, 95, 124, 317
FCNTL, CLOCK_NANOSLEEP, CREATE_RULESET, ADD_RULE, RESTRICT_SELF = 72, 230, 444, 445, 446
WRITE_FILE, MAKE_REG, TRUNCATE = 1 << 1, 1 << 8, 1 << 14
BIND_TCP, SCOPE_SOCKETS, SCOPE_SIGNALS = 1, 1, 2
ALLOW, KILL, FAIL = 0x7FFF0000, 0x80000000, 0x50000
TSYNC, LOG, NEW_LISTENER = 1, 2, 8
OPEN_PORT, CLOSED_PORT = 47001, 47002
ABSTRACT = "\0sandboxed"


def call(number, *args):
    """Make a system call."""
    result = LIBC.syscall(number, *(ctypes.c_long(it) if isinstance(it, int) else it for it in args))
    if result < 0:
        raise OSError(ctypes.get_errno(), f"call {number}")
    return result


def landlock(files=0, ports=0, scopes=0, rules=()):
    """Add a layer to the current thread. A rule is a path or a port, and the rights that it grants."""
    LIBC.prctl(38, 1, 0, 0, 0)
    ruleset = call(CREATE_RULESET, struct.pack("3Q", files, ports, scopes), 24, 0)
    for target, access in rules:
        if isinstance(target, int):
            call(ADD_RULE, ruleset, 2, struct.pack("2Q", access, target), 0)
        else:
            file = os.open(target, os.O_PATH)
            call(ADD_RULE, ruleset, 1, struct.pack("=Qi", access, file), 0)
            os.close(file)
    call(RESTRICT_SELF, ruleset, 0)
    os.close(ruleset)


def seccomp(actions, otherwise=ALLOW, flags=0):
    """Add a filter with an action for each of some calls."""
    LIBC.prctl(38, 1, 0, 0, 0)
    code = [(0x20, 0, 0, 0)]
    for number, action in actions.items():
        code += [(0x15, 0, 1, number), (6, 0, 0, action)]
    code.append((6, 0, 0, otherwise))
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in code))
    return call(SECCOMP, 1, flags, struct.pack("HP", len(code), ctypes.addressof(program)))


def outcome(action, *args):
    """Return "ok", or the name of the error."""
    try:
        action(*args)
    except OSError as error:
        return errno.errorcode[error.errno]
    return "ok"


def write_to(path):
    """Open a file for writing, and create it if it is missing."""
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT))


def bind(port):
    """Bind a TCP socket."""
    with socket.socket() as it:
        it.bind(("127.0.0.1", port))


def gate(name):
    """Wait until the test has created a file."""
    while not os.path.exists(name):
        time.sleep(0.2)


class Family:
    """Tasks in related sandboxes. Each reports its rights whenever the first process asks."""

    NAMES = ("free", "outer", "same", "thread", "inner", "twin")

    def __init__(self):
        self.orders = {name: os.pipe() for name in self.NAMES}
        self.answers, self.answer = os.pipe()
        self.file = self.listener = None

    def connect(self):
        """Connect to the listening socket, and leave nothing in its queue."""
        with socket.socket(socket.AF_UNIX) as it:
            it.connect(ABSTRACT)
            self.listener.accept()[0].close()

    def rights(self, others):
        """Describe what the current thread may do."""
        with open("/proc/thread-self/status", encoding="ascii") as status:
            words = ["".join(line.split()) for line in status if line.startswith(("NoNewPrivs", "Seccomp_filters"))]
        words += [f"{path}:{outcome(write_to, path)}" for path in ("open/file", "single", "closed")]
        words += [f"{port}:{outcome(bind, port)}" for port in (OPEN_PORT, CLOSED_PORT)]
        words += [f"getsid:{outcome(call, GETSID, 0)}", f"getpgrp:{outcome(call, GETPGRP)}"]
        words += [f"signal-{name}:{outcome(os.kill, pid, 0)}" for name, pid in others.items()]
        words += [f"inspect-{name}:{outcome(os.readlink, f'/proc/{pid}/cwd')}" for name, pid in others.items()]
        if self.listener:
            words += [f"connect:{outcome(self.connect)}", f"truncate:{outcome(os.ftruncate, self.file, 0)}"]
        return " ".join(words)

    def serve(self, name):
        """Answer until the order is to end."""
        os.write(self.answer, f"{name} {os.getpid()}\n".encode())
        while pids := os.read(self.orders[name][0], 100).split():
            others = dict(zip(("free", "outer", "same", "inner", "twin"), map(int, pids), strict=True))
            os.write(self.answer, f"{name} {self.rights(others)}\n".encode())

    @staticmethod
    def spawn(work):
        """Run a function in a child, which then waits for its own children."""
        if os.fork() == 0:
            work()
            while outcome(os.wait) == "ok":
                pass
            os._exit(0)

    @staticmethod
    def restrict():
        """Add the layer that `outer` and `twin` each create for themselves."""
        landlock(WRITE_FILE | MAKE_REG | TRUNCATE, BIND_TCP, SCOPE_SOCKETS | SCOPE_SIGNALS,
                 [("open", WRITE_FILE | MAKE_REG), ("single", WRITE_FILE), (OPEN_PORT, BIND_TCP)])

    def outer(self):
        """Create the sandbox and the files that `same` and `inner` inherit."""
        self.restrict()
        seccomp({GETSID: FAIL | errno.EDOM}, flags=LOG)
        self.file = os.open("single", os.O_WRONLY)
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(ABSTRACT)
        self.listener.listen()
        self.spawn(self.same)
        self.spawn(self.inner)
        self.serve("outer")

    def same(self):
        """Keep the inherited sandbox, but restrict one thread further."""
        def work():
            landlock(WRITE_FILE, rules=[("single", WRITE_FILE)])
            seccomp({GETPGRP: FAIL | errno.ERANGE})
            self.serve("thread")
        thread = threading.Thread(target=work)
        thread.start()
        self.serve("same")
        thread.join()

    def inner(self):
        """Add a layer. A filter for all threads succeeds only if they share their filters."""
        landlock(scopes=SCOPE_SOCKETS | SCOPE_SIGNALS)
        done = threading.Event()
        threading.Thread(target=done.wait).start()
        self.serve("inner")
        print("synchronized", seccomp({}, flags=TSYNC), flush=True)
        done.set()

    def twin(self):
        """Create a sandbox with the same rules as that of `outer`."""
        self.restrict()
        self.serve("twin")

    def run(self, rounds):
        """Print all rights, and again after each of the gates `go1`, `go2` and so on."""
        os.mkdir("open")
        for name in ("single", "closed"):
            write_to(name)
        for work in (self.outer, self.twin, lambda: self.serve("free")):
            self.spawn(work)
        with open(self.answers, encoding="ascii") as answers:
            pids = dict(answers.readline().split() for _ in self.NAMES)
            order = " ".join(pids[name] for name in self.NAMES if name != "thread").encode()
            for number in range(rounds):
                for name in self.NAMES:
                    os.write(self.orders[name][1], order)
                    print(answers.readline(), end="")
                print(f"round {number}", flush=True)
                gate(f"go{number + 1}")
        for name in self.NAMES:
            os.write(self.orders[name][1], b" ")
        while outcome(os.wait) == "ok":
            pass


def family(rounds):
    """Run a Family."""
    Family().run(int(rounds))


def paths(*names):
    """Permit writes beneath some directories. After the gate, try one in each directory here."""
    landlock(WRITE_FILE, rules=[(name, WRITE_FILE) for name in names])
    print("ready", flush=True)
    gate("go")
    found = [name for name in sorted(os.listdir()) if os.path.isdir(name) and not name.endswith(".changes")]
    print(*(f"{name}:{outcome(write_to, name + '/file')}" for name in found))


def narrow():
    """Sleep under a filter that kills for nearly every call, and then make a forbidden one."""
    nap, done = struct.pack("2q", 0, 200_000_000), ctypes.create_string_buffer(1)
    trigger = os.open("trigger", os.O_RDWR | os.O_NONBLOCK)
    seccomp(dict.fromkeys((READ, WRITE, CLOCK_NANOSLEEP), ALLOW), KILL)
    LIBC.write(1, b"ready\n", 6)
    while LIBC.read(trigger, done, 1) != 1:
        LIBC.clock_nanosleep(1, 0, nap, None)
    LIBC.write(1, b"done\n", 5)
    LIBC.umask(0)


def unsavable(kind):
    """Acquire a state that a save refuses, and wait for a line."""
    def work():
        if kind == "strict":
            line = ctypes.create_string_buffer(1)
            LIBC.prctl(22, 1, 0, 0, 0)
            # The interpreter's lock must not be waited for from here on.
            LIBC.write(1, b"ready\n", 6)
            LIBC.read(0, line, 1)
            LIBC.syscall(EXIT, 0)
        if kind == "supervised":
            seccomp({}, flags=NEW_LISTENER)
        elif kind == "secret":
            LIBC.prctl(4, 0, 0, 0, 0)
        print("ready", flush=True)
        input()
    if kind == "supervised":
        threading.Thread(target=work).start()
    else:
        work()


def environment(*command):
    """Execute a command in a sandbox like that of a hardened service."""
    landlock(ports=BIND_TCP, scopes=SCOPE_SIGNALS, rules=[(OPEN_PORT, BIND_TCP)])
    seccomp({GETSID: FAIL | errno.EDOM})
    os.execvp(command[0], command)


def depth():
    """After the gate, print the rights in that environment, and the number of layers."""
    print("ready", flush=True)
    gate("go")
    with open("/proc/self/status", encoding="ascii") as status:
        filters = next(line.split()[1] for line in status if line.startswith("Seccomp_filters"))
    rights = outcome(call, GETSID, 0), outcome(bind, OPEN_PORT), outcome(bind, CLOSED_PORT)
    print(*rights, "filters", filters, "layers", sum(outcome(landlock, 0, 0, SCOPE_SIGNALS) != "ok" for _ in range(16)))


def remote_call(pid, number):
    """Have a process make a call without arguments. Return its result, or "refused"."""
    with open(f"/proc/{pid}/image", "r+b", buffering=0) as image:
        for message in (Freeze(), RemoteCall(number)):
            payload = bytes(message)
            # The process may not have noticed the end of the previous session yet.
            while outcome(image.write, bytes(Header(len(payload), message.KIND)) + payload) == "EBUSY":
                os.sched_yield()
            while not (reply := image.read(4096)):
                pass
    if Header.decode(reply[:Header.size]).kind != CallResult.KIND:
        return "refused"
    result = CallResult.decode(reply[Header.size:]).result
    return errno.errorcode[-result] if result < 0 else "ok"


def guards():
    """Print what children with various filters do for a tool with various filters."""
    def ask(title, prepare, prepare_tool=lambda: None):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(["cat"], preexec_fn=prepare, **pipes) as child:  # noqa: PLW1509 (no threads)
            child.stdin.write(b"x")
            child.stdin.flush()
            child.stdout.read(1)
            prepare_tool()
            # Without arguments, fcntl() duplicates a descriptor.
            results = [remote_call(child.pid, it) for it in (GETSCHEDULER, UMASK, FCNTL)]
        print(title, *results, child.returncode)
    ask("none", None)
    ask("process", lambda: seccomp({GETSCHEDULER: KILL, UMASK: KILL}))
    ask("tool", None, lambda: seccomp({GETSID: KILL}))
    seccomp({GETSCHEDULER: KILL})
    ask("query", None)
    seccomp({UMASK: KILL})
    ask("both", None)


if __name__ == "__main__":
    JOBS = family, paths, narrow, unsavable, environment, depth, guards
    {job.__name__: job for job in JOBS}[sys.argv[1]](*sys.argv[2:])

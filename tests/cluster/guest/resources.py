# SPDX-License-Identifier: GPL-2.0-only
"""Acquire resources of many kinds, wait for the file `go`, and verify them.

Each check is a generator, which acquires before its `yield` and verifies after it.
"""

import fcntl
import mmap
import os
import resource
import select
import signal
import socket
import threading
import time


def identity():
    os.umask(0o27)
    os.nice(3)
    resource.setrlimit(resource.RLIMIT_NOFILE, (200, 300))

    def look():
        return (os.getpid(), os.getppid(), os.getuid(), os.getcwd(), os.umask(0o27), os.nice(0),
                resource.getrlimit(resource.RLIMIT_NOFILE), os.readlink("/proc/self/exe"))
    before, clock, used = look(), time.monotonic(), time.process_time()
    yield
    assert look() == before and time.monotonic() > clock and time.process_time() >= used


def children():
    zombie = os.fork() or os._exit(5)
    os.waitid(os.P_PID, zombie, os.WEXITED | os.WNOWAIT)
    shared, (reader, writer) = mmap.mmap(-1, 8192), os.pipe()
    shared[:3] = b"old"
    child = os.fork()
    if not child:
        shared[4096:4102] = os.read(reader, 3) + shared[:3]
        os._exit(6)
    yield
    os.write(writer, b"new")
    assert [os.waitpid(it, 0)[1] >> 8 for it in (zombie, child)] == [5, 6] and shared[4096:4102] == b"newold"


def pending_signals():
    numbers = [signal.SIGUSR1, signal.SIGRTMIN, signal.SIGRTMIN]
    signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    for number in numbers:
        os.kill(os.getpid(), number)
    yield
    taken = [signal.sigtimedwait(numbers, 0) for _ in numbers]
    assert [(it.si_signo, it.si_pid) for it in taken] == [(it, os.getpid()) for it in numbers]
    assert not signal.sigpending()


def threads():
    release, ids = threading.Event(), []

    def run():
        before = threading.get_native_id()
        release.wait()
        ids.append(before == threading.get_native_id())
    started = [threading.Thread(target=run) for _ in range(3)]
    for thread in started:
        thread.start()
    yield
    release.set()
    for thread in started:
        thread.join()
    assert ids == [True] * 3


def files():
    deleted, memory = os.open("deleted", os.O_RDWR | os.O_CREAT), os.memfd_create("memory")
    os.unlink("deleted")
    named = os.open("named \n\udcff", os.O_RDWR | os.O_CREAT)
    for number in (deleted, memory, named):
        os.write(number, b"0123456789")
        os.lseek(number, 2, os.SEEK_SET)
    copy, mapped = os.dup(deleted), mmap.mmap(named, 10)
    mapped[3:4] = b"x"
    fcntl.flock(named, fcntl.LOCK_EX)
    yield
    assert [os.read(it, 2) for it in (deleted, copy, memory, named)] == [b"23", b"45", b"23", b"2x"]
    mapped[3:4] = b"y"
    with open(f"/proc/self/fdinfo/{named}", encoding="ascii") as info:
        assert "FLOCK" in info.read()


def queues():
    (reader, writer), (left, right) = os.pipe(), socket.socketpair(type=socket.SOCK_DGRAM)
    event, poll, server = os.eventfd(9), select.epoll(), socket.create_server(("127.0.0.1", 0))
    os.write(writer, b"buffered")
    for message in (b"one", b"two"):
        left.send(message)
    poll.register(event, select.EPOLLIN)
    address = server.getsockname()
    yield
    assert [os.read(reader, 99), right.recv(99), right.recv(99)] == [b"buffered", b"one", b"two"]
    assert poll.poll(0) == [(event, select.EPOLLIN)] and os.eventfd_read(event) == 9
    assert server.getsockname() == address and server.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)


def partial_write():
    (reader, writer), data, results = os.pipe(), os.urandom(200000), []
    thread = threading.Thread(target=lambda: results.append((os.write(writer, data), os.close(writer))))
    thread.start()
    select.select([reader], [], [])
    yield
    with open(reader, "rb") as file:
        found = file.read()
    thread.join()
    # A stop ends the call early, as on any kernel. No byte may be written twice or go unreported.
    assert found == data[:results[0][0]]


def timers():
    signal.setitimer(signal.ITIMER_REAL, 50000, 7)
    signal.setitimer(signal.ITIMER_VIRTUAL, 0, 9)
    yield
    left, interval = signal.getitimer(signal.ITIMER_REAL)
    assert 0 < left < 50000 and interval == 7 and signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 9)


def main():
    kinds = identity, children, pending_signals, threads, files, queues, partial_write, timers
    checks = [check() for check in kinds]
    for check in checks:
        next(check)
    print("ready", flush=True)
    while not os.path.exists("go"):
        time.sleep(0.2)
    for check in checks:
        next(check, None)
    print("verified")


if __name__ == "__main__":
    main()

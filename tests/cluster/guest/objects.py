# SPDX-License-Identifier: GPL-2.0-only
"""Acquire kernel objects, wait for the file `go`, and verify them.

Each check is a generator, which acquires before its `yield` and verifies after it.
"""

import contextlib
import ctypes
import mmap
import os
import random
import select
import signal
import socket
import struct
import time
from socket import AF_INET, AF_INET6, AF_UNIX, SOCK_DGRAM, SOCK_SEQPACKET, SOL_SOCKET

libc = ctypes.CDLL(None, use_errno=True)
libc.shmat.restype = ctypes.c_long
SO_BUF_LOCK, SO_PEERPIDFD, SO_INQ = 72, 77, 84
IPV6_2292PKTOPTIONS, IPV6_MTU = 6, 24
IPC_CREAT, IPC_NOWAIT, SEM_UNDO, SHM_RDONLY = 0o1000, 0o4000, 0x1000, 0o10000
IPC_RMID, IPC_STAT, GETVAL, SETVAL = 0, 2, 12, 16
IN_MODIFY, IN_CREATE = 2, 0x100
KEY = 0x6f6d0001


def must(result):
    if result == -1:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def spawn(work):
    """Run WORK in a child, which exits with the result."""
    return os.fork() or os._exit(work() or 0)


def status(child):
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def await_go():
    while not os.path.exists("go"):
        time.sleep(0.2)


def bound(address, kind=socket.SOCK_STREAM, family=AF_UNIX):
    new = socket.socket(family, kind)
    new.bind(address)
    return new


def listening(*args):
    new = bound(*args)
    new.listen(7)
    return new


def connection(listener, family=None, address=None):
    client = socket.socket(family or listener.family, listener.type)
    client.connect(address or listener.getsockname())
    return client, listener.accept()[0]


def names(*sockets):
    return [(it.getsockname(), it.getpeername()) for it in sockets]


def peer_id(end):
    return struct.unpack("iII", end.getsockopt(SOL_SOCKET, socket.SO_PEERCRED, 12))[0]


def peer_process(end):
    """Return the id of the process behind SO_PEERPIDFD, which is -1 once it has been reaped."""
    handle = end.getsockopt(SOL_SOCKET, SO_PEERPIDFD)
    with open(f"/proc/self/fdinfo/{handle}", encoding="ascii") as info, open(handle, "rb"):
        return next(int(line.split()[1]) for line in info if line.startswith("Pid:"))


def rest(end):
    """Read up to the end of the stream."""
    return b"".join(iter(lambda: end.recv(1 << 20), b""))


def fill(end):
    """Send until the socket blocks, and return the data."""
    data, sent = random.Random(1).randbytes(1 << 20) * 16, 0
    with contextlib.suppress(BlockingIOError):
        while True:
            sent += end.send(data[sent:sent + 50000], socket.MSG_DONTWAIT)
    return data[:sent]


def unix_connections():
    listeners = listening("relative"), listening(os.path.abspath("absolute")), listening("\0objects", SOCK_SEQPACKET)
    os.chmod("relative", 0o640)
    pairs = [connection(it) for it in listeners for _ in range(2)]
    for client, server in pairs:
        client.send(b"question")
        server.send(b"answer")
        client.shutdown(socket.SHUT_WR)
    full = connection(listeners[0])
    data, before = fill(full[0]), [names(*it) for it in pairs]
    yield
    assert [names(*it) for it in pairs] == before and os.stat("relative").st_mode & 0o777 == 0o640
    for client, server in pairs:
        server.send(b"more")
        assert rest(server) == b"question"
        server.close()
        assert rest(client) == b"answermore"
    full[0].close()
    assert rest(full[1]) == data and all(connection(it) for it in listeners)


def credentials():
    listener, pair = listening("credentials"), socket.socketpair()

    def report():
        client = socket.socket(AF_UNIX)
        client.connect("credentials")
        client.send(b"result")
    child = spawn(report)
    server, own = listener.accept()[0], connection(listener)
    assert status(child) == 0
    yield
    assert (peer_id(server), rest(server)) == (child, b"result")
    ends = *pair, *own, *connection(listener)
    assert {peer_id(it) for it in ends} == {peer_process(it) for it in ends} == {os.getpid()}
    assert peer_process(server) == -1


def live_peer():
    listener = listening("peer")
    child = spawn(lambda: (client := socket.socket(AF_UNIX)).connect("peer") or await_go() or client.recv(1)[0])
    server = listener.accept()[0]
    yield
    assert peer_process(server) == child and server.send(b"\7") and status(child) == 7


def replaced_listener():
    path = os.path.abspath("twice")
    old = listening(path)
    early = connection(old)
    os.unlink(path)
    new = listening(path)
    os.mkdir("removed")
    hidden = listening(os.path.abspath("removed/socket"))
    os.unlink("removed/socket")
    yield
    assert old.getsockname() == early[0].getpeername() == path and connection(new)
    assert hidden.getsockopt(SOL_SOCKET, socket.SO_ACCEPTCONN) and not os.listdir("removed")


def datagrams():
    servers = bound(os.path.abspath("datagrams"), SOCK_DGRAM), bound(("127.0.0.1", 0), SOCK_DGRAM, AF_INET)
    clients = [socket.socket(it.family, SOCK_DGRAM) for it in servers]
    for client, server in zip(clients, servers, strict=True):
        client.connect(server.getsockname())
    yield
    assert [it.send(b"one") for it in clients] and [it.recv(9) for it in servers] == [b"one"] * 2


def tcp_connections():
    listener, dual = listening(("127.0.0.1", 0), socket.SOCK_STREAM, AF_INET), socket.socket(AF_INET6)
    dual.listen()
    port = dual.getsockname()[1]
    pairs = [connection(listener), connection(listener), connection(dual, AF_INET, ("127.0.0.1", port)),
             connection(dual, AF_INET6, ("::1", port))]
    for client, server in pairs:
        client.send(b"question")
        server.send(b"answer")
    pairs[0][0].shutdown(socket.SHUT_WR)
    before = [names(*it) for it in pairs]
    yield
    assert [names(*it) for it in pairs] == before and pairs[0][1].recv(99, socket.MSG_WAITALL) == b"question"
    assert [server.recv(99) for _, server in pairs[1:]] == [b"question"] * 3
    for client, server in pairs:
        assert not server.getsockopt(SOL_SOCKET, socket.SO_REUSEADDR)
        server.send(b"more")
        server.close()
        assert rest(client) == b"answermore"
    assert connection(listener)


def tcp_backlog():
    listener = listening(("127.0.0.1", 0), socket.SOCK_STREAM, AF_INET)
    tuned, fixed, closed = (connection(listener) for _ in range(3))
    fixed[1].setsockopt(SOL_SOCKET, socket.SO_RCVBUF, 70000)
    data = [fill(client) for client, _ in (tuned, fixed)]
    closed[0].send(b"last words")
    closed[0].close()
    yield
    assert [it[1].getsockopt(SOL_SOCKET, SO_BUF_LOCK) for it in (tuned, fixed)] == [0, 2]
    assert fixed[1].getsockopt(SOL_SOCKET, socket.SO_RCVBUF) == 140000
    for client, _ in (tuned, fixed):
        client.close()
    assert [rest(server) for _, server in (tuned, fixed, closed)] == [*data, b"last words"]


def options():
    wanted = [(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, 9), (socket.IPPROTO_IPV6, socket.IPV6_TCLASS, 32),
              (socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 3), (SOL_SOCKET, SO_BUF_LOCK, 1)]
    end = socket.socket(AF_INET6, SOCK_DGRAM)
    for option in wanted:
        end.setsockopt(*option)
    yield
    assert [(level, name, end.getsockopt(level, name)) for level, name, _ in wanted] == wanted


def hidden_options():
    left, right = socket.socketpair()
    right.setsockopt(SOL_SOCKET, SO_INQ, 1)
    # Only a stream socket shows its sticky address, among its packet options.
    limited, pinned = bound(("::1", 0), SOCK_DGRAM, AF_INET6), socket.socket(AF_INET6)
    limited.setsockopt(socket.IPPROTO_IPV6, IPV6_MTU, 1280)
    limited.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_DONTFRAG, 1)
    source = socket.inet_pton(AF_INET6, "::1") + struct.pack("i", 1)
    pinned.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, source)
    pinned.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
    yield
    left.send(b"four")
    assert right.recvmsg(1, 99)[1] == [(SOL_SOCKET, SO_INQ, struct.pack("i", 3))]
    assert pinned.getsockopt(socket.IPPROTO_IPV6, IPV6_2292PKTOPTIONS, 99)[16:36] == source
    assert limited.sendto(bytes(1200), limited.getsockname())
    with contextlib.suppress(OSError):
        raise AssertionError(limited.sendto(bytes(1300), limited.getsockname()))


def memory_programs():
    program = os.memfd_create("program", 0)
    with open("/bin/cat", "rb") as file:
        os.write(program, file.read())
    mapped = mmap.mmap(program, 0)
    yield
    assert mapped[1:4] == b"ELF" and status(spawn(lambda: os.execve(program, ["cat", "/dev/null"], {}))) == 0


def pidfds():
    live, zombie = spawn(signal.pause), spawn(lambda: 4)
    handles = [os.pidfd_open(live, os.O_NONBLOCK), os.pidfd_open(zombie)]
    select.select(handles[1:], [], [])
    poll = select.epoll()
    poll.register(handles[0], select.EPOLLIN)
    yield
    assert not poll.poll(0) and [os.get_blocking(it) for it in handles] == [False, True]
    signal.pidfd_send_signal(handles[0], signal.SIGKILL)
    assert poll.poll() and [os.waitid(os.P_PIDFD, it, os.WEXITED).si_status for it in handles] == [signal.SIGKILL, 4]


def inotify():
    os.makedirs("watched/deep/down")
    log = os.open("watched/log", os.O_WRONLY | os.O_CREAT)
    instance = must(libc.inotify_init1(os.O_NONBLOCK))
    wanted = [(b"watched", IN_CREATE), (b"watched/deep/down", IN_CREATE), (b"/etc/passwd", IN_MODIFY),
              (b"watched/log", IN_MODIFY)]
    watches = [must(libc.inotify_add_watch(instance, *it)) for it in wanted]
    libc.inotify_rm_watch(instance, watches[0])
    os.read(instance, 999)
    yield
    assert not select.select([instance], [], [], 0)[0]
    os.write(log, b"line")
    os.rmdir(os.mkdir("watched/deep/down/new") or "watched/deep/down/new")
    events = os.read(instance, 999)
    assert [struct.unpack_from("i", events, at)[0] for at in (0, 16)] == [watches[3], watches[1]]
    assert libc.inotify_add_watch(instance, *wanted[2]) == watches[2]


def zombie_groups():
    leader = spawn(signal.pause)
    os.setpgid(leader, leader)
    zombies = [spawn(lambda: os.setpgid(0, leader)), spawn(lambda: 0), spawn(lambda: os.setsid() or 3)]
    for zombie in zombies:
        os.waitid(os.P_PID, zombie, os.WEXITED | os.WNOWAIT)
    yield
    assert [os.getpgid(it) for it in zombies] == [leader, os.getpgrp(), zombies[2]]
    assert [os.getsid(it) for it in zombies] == [os.getsid(0), os.getsid(0), zombies[2]]
    assert os.waitpid(-leader, 0)[0] == zombies[0] and status(zombies[2]) == 3
    os.kill(leader, signal.SIGKILL)


def orphans():
    reader, writer = os.pipe()

    def work():
        await_go()
        os.write(writer, struct.pack("ii", os.getpgrp(), os.getsid(0)))

    def lead(begin):
        begin()
        status(spawn(lambda: spawn(work) and 0))
        os.write(writer, b"!")
        await_go()
    leaders = [spawn(lambda begin=begin: lead(begin)) for begin in (os.setsid, os.setpgrp)]
    assert os.read(reader, 1) + os.read(reader, 1) == b"!!"
    yield
    found = {struct.unpack("ii", os.read(reader, 8)) for _ in leaders}
    assert found == {(leaders[0], leaders[0]), (leaders[1], os.getsid(0))}


def segment_status(segment):
    """Return the key, the mode, the size and the number of attachments."""
    buffer = ctypes.create_string_buffer(112)
    must(libc.shmctl(segment, IPC_STAT, buffer))
    return struct.unpack_from("i16xI24xQ32xQ", buffer)


def segments():
    keyed, removed, detached = (must(libc.shmget(key, 10000, IPC_CREAT | 0o640)) for key in (KEY, 0, 0))
    places = [must(libc.shmat(it, None, 0)) for it in (keyed, removed, detached)]
    view = must(libc.shmat(keyed, None, SHM_RDONLY))
    for place, text in zip(places, (b"keyed", b"removed", b"detached"), strict=True):
        ctypes.memmove(place + 9000, text, len(text))
    must(libc.mprotect(ctypes.c_long(places[1]), 4096, 1))
    must(libc.shmdt(ctypes.c_long(places[2])))
    must(libc.shmctl(removed, IPC_RMID, None))
    child = spawn(lambda: await_go() or ctypes.memmove(places[0], b"child", 5) and 0)
    yield
    assert status(child) == 0 and libc.shmget(KEY, 0, 0) == keyed
    found = [segment_status(it) for it in (keyed, removed, detached)]
    assert found == [(KEY, 0o640, 10000, 2), (0, 0o1640, 10000, 2), (0, 0o640, 10000, 0)], found
    places[2] = must(libc.shmat(detached, None, 0))
    assert [ctypes.string_at(it + 9000) for it in places] == [b"keyed", b"removed", b"detached"]
    assert ctypes.string_at(view) == b"child" and libc.mprotect(ctypes.c_long(view), 4096, 3) == -1
    for segment in (keyed, detached):
        must(libc.shmctl(segment, IPC_RMID, None))


def operate(semaphores, index, change, flags=0):
    must(libc.semop(semaphores, struct.pack("Hhh", index, change, flags), 1))


def semaphores():
    used, unused = must(libc.semget(0, 3, 0o600)), must(libc.semget(0, 1, 0o600))
    must(libc.semctl(used, 0, SETVAL, 500))

    def hold():
        operate(used, 0, -123, SEM_UNDO)
        operate(used, 1, 7, SEM_UNDO)
        operate(used, 2, -1)
    child = spawn(hold)
    operate(used, 1, -1)
    operate(used, 1, 3)
    yield
    assert [libc.semctl(used, it, GETVAL) for it in range(3)] == [377, 9, 0]
    operate(used, 2, 1)
    assert status(child) == 0 and [libc.semctl(used, it, GETVAL) for it in range(3)] == [500, 2, 0]
    for it in (used, unused):
        must(libc.semctl(it, 0, IPC_RMID))


def queues():
    queue, buffer = must(libc.msgget(0, 0o600)), ctypes.create_string_buffer(8 + 8192)
    messages = [(5, b"first"), (2, b""), (5, b"x" * 8192)]
    for kind, text in messages:
        must(libc.msgsnd(queue, struct.pack("q", kind) + text, len(text), 0))

    def receive(kind, flags):
        size = must(libc.msgrcv(queue, buffer, 8192, ctypes.c_long(kind), flags))
        return struct.unpack_from(f"q{size}s", buffer)
    child = spawn(lambda: receive(9, 0)[0])
    yield
    assert [receive(0, IPC_NOWAIT) for _ in messages] == messages
    must(libc.msgsnd(queue, struct.pack("q", 9), 0, 0))
    assert status(child) == 9
    must(libc.msgctl(queue, IPC_RMID, None))


def main():
    # The sockets come last, so that no child keeps them open.
    kinds = (orphans, zombie_groups, pidfds, inotify, semaphores, queues, memory_programs, live_peer, segments,
             credentials, unix_connections, replaced_listener, datagrams, tcp_connections, tcp_backlog, options,
             hidden_options)
    checks = [check() for check in kinds]
    for check in checks:
        next(check)
    print("ready", flush=True)
    await_go()
    for check in checks:
        next(check, None)
    print("verified")


if __name__ == "__main__":
    main()

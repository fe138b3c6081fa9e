# SPDX-License-Identifier: GPL-2.0-only
"""Cases for direct file access: direct.py CASE NODE PATH. The process migrates to NODE, and uses the file PATH."""

import ctypes
import errno
import fcntl
import mmap
import os
import random
import resource
import select
import signal
import struct
import sys
import tempfile
import termios
import threading

KIB, MIB = 1 << 10, 1 << 20
CREATE = os.O_RDWR | os.O_CREAT
RECORD = 32 * KIB
PATTERN = random.Random(1).randbytes(3 * MIB)
LIBC = ctypes.CDLL(None, use_errno=True)
IN_MODIFY = 2
INHERITED = 99


def text_of(name):
    with open("/proc/self/" + name, encoding="ascii") as file:
        return file.read()


def counter(name, key):
    return int(text_of(name).split(key + ":")[1].split()[0])


def is_on(node):
    return text_of("where").strip() == node


def go(node):
    with open("/proc/self/goto", "w", encoding="ascii") as file:
        file.write("home" if node == "0" else node)
    while not is_on(node):
        os.sched_yield()


def outcome(call, *args):
    try:
        return call(*args)
    except OSError as error:
        return errno.errorcode[error.errno]


def large_file(path, flags=CREATE):
    """Returns a descriptor that the guest uses without round trips."""
    fd = os.open(path, CREATE)
    os.write(fd, PATTERN[:MIB])
    os.close(fd)
    fd = os.open(path, flags)
    for _ in range(3):
        outcome(os.pread, fd, 1, 0)
    return fd


def nothing(node, path):
    """Only migrates."""


def stream(node, path, size=4 * KIB):
    """Writes 9 MiB in small calls and reads them again, with few round trips."""
    fd, before, calls = os.open(path, CREATE), counter("why", "calls_forwarded"), 0
    written, read = counter("io", "wchar"), counter("io", "rchar")
    for _ in range(3):
        for at in range(0, len(PATTERN), size):
            assert os.write(fd, PATTERN[at:at + size]) == size
            calls += 2
    assert counter("io", "wchar") - written in range(9 * MIB, 9 * MIB + KIB)
    os.close(fd)
    fd = os.open(path, os.O_RDONLY)
    assert b"".join(iter(lambda: os.read(fd, size), b"")) == 3 * PATTERN
    assert counter("io", "rchar") - read in range(9 * MIB, 9 * MIB + 64 * KIB)
    assert os.lseek(fd, 0, os.SEEK_CUR) == 9 * MIB and counter(f"fdinfo/{fd}", "pos") == 9 * MIB
    print("forwarded", counter("why", "calls_forwarded") - before, "of", calls)


def whole(node, path):
    """Single calls that are larger than any message, on a descriptor that was opened at home."""
    assert os.write(INHERITED, 3 * PATTERN) == 9 * MIB
    assert os.pread(INHERITED, 10 * MIB, 0) == 3 * PATTERN


def read_vector(call, fd, sizes, *offset):
    buffers = [bytearray(size) for size in sizes]
    return call(fd, buffers, *offset), buffers


def compared(node, path):
    """Random calls and migrations give the results that they give on a file of the home node."""
    rng = random.Random(int(node))
    with tempfile.TemporaryDirectory(dir="/var/tmp") as place:
        files = [large_file(path), large_file(place + "/reference")]
        for step in range(600):
            size = rng.choice((0, 1, 100, 4 * KIB, 20 * KIB, 200 * KIB))
            at, data, parts = rng.randrange(2 * MIB), PATTERN[step:step + size], (size // 2, 0, 7, size)
            call, *args = rng.choice(4 * [
                (os.read, size), (os.write, data), (os.pread, size, at), (os.pwrite, data, at),
                (lambda fd, sizes: read_vector(os.readv, fd, sizes), parts), (os.writev, [data, b"", b"end"]),
                (lambda fd, *rest: read_vector(os.preadv, fd, *rest), parts, at), (os.pwritev, [b"x", data], at),
                (os.lseek, at, os.SEEK_SET), (os.lseek, at - MIB, os.SEEK_CUR), (os.lseek, 0, os.SEEK_CUR),
            ] + [
                (os.lseek, -size, os.SEEK_END), (os.ftruncate, at), (os.fsync,), (lambda fd: os.fstat(fd).st_size,),
                (fcntl.fcntl, fcntl.F_SETFL, rng.choice((0, 0, os.O_APPEND))), (lambda fd: os.close(os.dup(fd)),),
                (os.pread, 1, -1), (os.pwrite, data, (1 << 63) - 5),
            ])
            got, wanted = (outcome(call, fd, *args) for fd in files)
            assert got == wanted, (step, call, str(got)[:80], str(wanted)[:80])
            if step % 250 == 249:
                go("0")
                go(node)
        assert os.pread(files[0], 64 * MIB, 0) == os.pread(files[1], 64 * MIB, 0)


def in_children(work):
    children = []
    for number in range(3):
        children.append(os.fork())
        if not children[-1]:
            work(number)
            os._exit(0)
    assert all(os.waitpid(child, 0)[1] == 0 for child in children)


def in_threads(work):
    threads = [threading.Thread(target=work, args=(number,)) for number in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def share_position(path, run):
    fd, (source, sink) = os.open(path, CREATE), os.pipe()

    def write(number):
        for index in range(40):
            assert os.write(fd, bytes([40 * number + index]) * RECORD) == RECORD

    def read(_):
        while record := os.read(fd, RECORD):
            os.write(sink, record[:1] if record == record[:1] * RECORD else b"\xff")

    run(write)
    assert os.lseek(fd, 0, os.SEEK_CUR) == os.fstat(fd).st_size == 120 * RECORD
    os.lseek(fd, 0, os.SEEK_SET)
    run(read)
    assert sorted(os.read(source, KIB)) == list(range(120))


def children(node, path):
    """Processes that share a position write and read each record once."""
    share_position(path, in_children)


def threads(node, path):
    """So do threads."""
    share_position(path, in_threads)


def errors(node, path):
    """Access modes, bad buffers and RLIMIT_FSIZE have their native results."""
    assert outcome(os.write, large_file(path, os.O_RDONLY), PATTERN) == "EBADF"
    assert outcome(os.read, large_file(path, os.O_WRONLY), MIB) == "EBADF"
    fd = large_file(path)
    for call in (LIBC.read, LIBC.write):
        for size in (1, MIB):
            assert (call(fd, 4096, size), ctypes.get_errno()) == (-1, errno.EFAULT)
    assert os.lseek(fd, 0, os.SEEK_CUR) == 0
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGXFSZ])
    resource.setrlimit(resource.RLIMIT_FSIZE, (2 * MIB, resource.RLIM_INFINITY))
    assert os.write(fd, PATTERN) == 2 * MIB
    assert outcome(os.write, fd, PATTERN) == "EFBIG"
    assert signal.SIGXFSZ in signal.sigpending()


def mapped(node, path):
    """A mapping shows the process's own writes, and a buffer may be a mapped file of the home node."""
    fd = large_file(path)
    with open(sys.executable, "rb") as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ) as source:
        for _ in range(2):
            assert os.pwrite(fd, memoryview(source)[-MIB:], 0) == MIB
        assert os.pread(fd, MIB, 0) == file.read()[-MIB:]
    with mmap.mmap(os.open(path, os.O_RDONLY), MIB, mmap.MAP_PRIVATE, mmap.PROT_READ) as view:
        for value in range(5):
            os.pwrite(fd, bytes([value]) * RECORD, 0)
            assert view[0] == value


def watched(node, path):
    """An inotify watch at home gets an event for a direct write."""
    fd, watcher = large_file(path), LIBC.inotify_init()
    assert LIBC.inotify_add_watch(watcher, path.encode(), IN_MODIFY) > 0
    for _ in range(3):
        os.pread(fd, 1, 0)
        os.write(fd, b"x")
        assert select.select([watcher], [], [], 60)[0]
        assert struct.unpack_from("iI", os.read(watcher, KIB))[1] == IN_MODIFY


def told(node, path):
    """A guest that learns of a change at home from a direct read does not find the old state in its cache."""
    with tempfile.TemporaryDirectory() as place:
        os.close(large_file(path))
        child = os.fork()
        fd = os.open(path, os.O_RDWR)
        if not child:
            go("0")
        for turn in range(1, 30):
            name, mark = f"{place}/{turn}", turn.to_bytes(8, "little")
            if child:
                assert not any(os.path.exists(name) for _ in range(3))
                os.pwrite(fd, mark, 8)
            while os.pread(fd, 8, 0 if child else 8) != mark:
                pass
            if child:
                assert os.path.exists(name), turn
            else:
                os.mkdir(name)
                os.pwrite(fd, mark, 0)
        if not child:
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0


def copied(node, path):
    """Calls that rely on the home node's idea of the size see the direct writes."""
    fd = large_file(path)
    for at in range(MIB, 2 * MIB, RECORD):
        os.pwrite(fd, PATTERN[at:at + RECORD], at)
    assert struct.unpack("i", fcntl.ioctl(fd, termios.FIONREAD, bytes(4))) == (2 * MIB,)
    os.pwrite(fd, PATTERN[2 * MIB:], 2 * MIB)
    with open(path + ".copy", "w+b") as copy:
        while os.copy_file_range(fd, copy.fileno(), MIB):
            pass
        assert os.pread(copy.fileno(), 4 * MIB, 0) == PATTERN


def large_appends(node, path):
    """The large appends of one home node's processes do not interleave."""
    def write(number):
        fd = os.open(path, CREATE | os.O_APPEND)
        assert os.write(fd, bytes([number]) * 2 * MIB) == 2 * MIB

    in_children(write)
    with open(path, "rb") as file:
        assert sorted(file.read(2 * MIB) for _ in range(3)) == [bytes([number]) * 2 * MIB for number in range(3)]


def append(node, path):
    """Appends numbered records until SIGTERM, and prints every hundredth number that has been written."""
    os.close(large_file(path))
    fd, ends = os.open(path, os.O_WRONLY | os.O_APPEND), []
    signal.signal(signal.SIGTERM, lambda *_: ends.append(1))
    fcntl.flock(fd, fcntl.LOCK_EX)
    for number in range(1 << 30):
        result = outcome(os.write, fd, b"%15d\n" % number)
        if result != 16 or ends:
            print("ended", number, result, flush=True)
            return
        if number % 100 == 99:
            print("written", number, flush=True)


def guarded(conversion, node, path):
    """Holds a lock for a child that appends, and converts it when the child has failed or died."""
    lock = os.open(path + ".lock", CREATE)
    fcntl.flock(lock, fcntl.LOCK_EX)
    if os.fork():
        os.wait()
    else:
        print("child", os.getpid(), flush=True)
        append(node, path)
    print("converting", os.getpid(), flush=True)
    fcntl.flock(lock, conversion)
    signal.pause()


def unlock(node, path):
    guarded(fcntl.LOCK_UN, node, path)


def downgrade(node, path):
    guarded(fcntl.LOCK_SH, node, path)


def reread(node, path):
    """Reads the file again and again, as if it were larger than the cache."""
    fd = os.open(path, os.O_RDONLY)
    print("ready", flush=True)
    while True:
        if not os.read(fd, 128 * KIB):
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
            os.lseek(fd, 0, os.SEEK_SET)


def main(case, node, path):
    if case == "whole":
        fd = os.open(path, CREATE)
        os.dup2(fd, INHERITED)
        os.close(fd)
    if node != "0":
        go(node)
    globals()[case](node, path)
    assert is_on(node), text_of("why")


if __name__ == "__main__":
    main(*sys.argv[1:])

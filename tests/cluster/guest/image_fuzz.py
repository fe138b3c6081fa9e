# SPDX-License-Identifier: GPL-2.0-only
"""image_fuzz.py SEED ROUNDS: write mutated frames to /proc/PID/image of our own children.

The frames start as those of a real process. The kernel must answer or refuse each, and the
child must remain killable.
"""

import contextlib
import os
import queue
import random
import signal
import struct
import sys
import threading
import time

HEADER = struct.Struct("<IH18x")
IMAGE_START, PAGES, IMAGE_END, RESUME, FETCH_SHARED = 0x20, 0x24, 0x28, 0x45, 0x68
FREEZE, FROZEN, HEAD_REQUEST, BACKING_REQUEST, REMOTE_CALL, FORK_REQUEST = 0x90, 0x91, 0x92, 0x95, 0x97, 0x99
SUBSCRIBE, FAILURE = 0x9A, 0x9B
SANDBOX_REQUEST, LAYER_REQUEST, PROGRAM_REQUEST, CONFINE_THREAD, CONFINE_FILES = 0xA0, 0xA2, 0xA5, 0xA7, 0xA8
NR_MMAP, NR_MUNMAP, NR_GETITIMER, MAP_PRIVATE_FIXED_ANONYMOUS = 9, 11, 36, 0x32
ADDRESS = 1 << 32
EXTREMES = (0, 1, 4095, 4096, 1 << 31, (1 << 32) - 1, (1 << 47) - 4096, 1 << 63, (1 << 64) - 4096, (1 << 64) - 1)


class Frozen:
    """A frozen child."""

    def __enter__(self):
        self.pid = os.fork()
        if not self.pid:
            # Whatever a mutated image executes must not go on as a second fuzzer.
            os.closerange(0, 3)
            time.sleep(1000)
            os._exit(0)
        # The group includes the children of fork requests, which wait for an image.
        os.setpgid(self.pid, self.pid)
        self.file = os.open(f"/proc/{self.pid}/image", os.O_RDWR)
        self.send(FREEZE)
        self.replies = queue.SimpleQueue()
        self.reader = threading.Thread(target=self.read_replies)
        self.reader.start()
        assert self.receive()[0] == FROZEN
        return self

    def __exit__(self, *_):
        os.killpg(self.pid, signal.SIGKILL)
        self.reader.join()
        os.close(self.file)
        os.waitpid(self.pid, 0)

    def send(self, kind, payload=b""):
        os.write(self.file, HEADER.pack(len(payload), kind) + payload)

    def read_replies(self):
        """Read until the session ends. The child takes no further frame while a reply is unread."""
        kind, buffer = None, bytearray(2 << 20)
        while kind != FAILURE:
            with contextlib.suppress(BlockingIOError):
                size = os.readv(self.file, [buffer])
                kind = HEADER.unpack_from(buffer)[1]
                self.replies.put((kind, bytes(buffer[HEADER.size:size])))

    def receive(self):
        return self.replies.get()

    def head(self):
        """Return the frames that describe the child, without the last."""
        self.send(HEAD_REQUEST)
        frames = []
        while (frame := self.receive())[0] != IMAGE_END:
            assert frame[0] != FAILURE, frame
            frames.append(frame)
        return frames

    def accepts(self, frames):
        """Send frames that end with an image or a request to resume. Return whether all were accepted."""
        try:
            for frame in frames:
                self.send(*frame)
        except OSError:
            return False
        while (kind := self.receive()[0]) not in (FROZEN, FAILURE):
            pass
        return kind == FROZEN


def call(number, *args, pointers=0, buffer=b""):
    return REMOTE_CALL, struct.pack("<I7Q", number, *args, *[0] * (6 - len(args)), pointers) + buffer


def image(head):
    """Return a valid image with one page."""
    page = [call(NR_MMAP, ADDRESS, 4096, 3, MAP_PRIVATE_FIXED_ANONYMOUS),
            (PAGES, struct.pack("<2Q", ADDRESS, 1) + bytes(4096))]
    sandbox = CONFINE_THREAD, struct.pack("<5I", os.getpid(), 0, 1, 0, 0)
    return [(IMAGE_START, b""), call(NR_MUNMAP, 0, (1 << 47) - 4096), head[0], *page, sandbox, *head[1:],
            (IMAGE_END, bytes(8))]


def requests():
    """Return valid requests other than an image."""
    with open("/proc/self/maps", encoding="ascii") as maps:
        mapped = int(maps.read().partition("-")[0], 16)
    return [(BACKING_REQUEST, struct.pack("<3Q", mapped, 0, 4096)),
            (FETCH_SHARED, struct.pack("<3Q", mapped, mapped + 4096, 0)),
            (FORK_REQUEST, struct.pack("<IIi", signal.SIGCHLD, 0, 0)),
            (SUBSCRIBE, struct.pack("<II", signal.SIGURG, signal.SIGSYS)),
            (SANDBOX_REQUEST, struct.pack("<II", 0, 1)),
            (LAYER_REQUEST, struct.pack("<III", 0, 1, 0)),
            (PROGRAM_REQUEST, struct.pack("<II", 1, 0)),
            (CONFINE_FILES, struct.pack("<IQ", os.getpid(), 1 << 14)),
            call(NR_GETITIMER, 0, 0, pointers=2, buffer=bytes(32))]


def mutate(chance, frames):
    """Change one frame, or its place."""
    index = chance.randrange(len(frames) - 1)
    kind, payload = frames[index][0], bytearray(frames[index][1])
    # Most fields are at the beginning.
    at = chance.randrange(min(len(payload), chance.choice((64, 512, 4096))) + 1)
    match chance.randrange(8):
        case 0:
            del payload[at:]
        case 1:
            frames.insert(index, chance.choice(frames))
            return
        case 2 | 3 | 4 if payload:
            payload[at % len(payload)] ^= 1 << chance.randrange(8)
        case _:
            at -= at % 4
            payload[at:at + 8] = struct.pack("<Q", chance.choice(EXTREMES))[:len(payload) - at]
    frames[index] = kind, bytes(payload)


def main(seed, rounds):
    chance, accepted = random.Random(seed), 0
    for signum in signal.valid_signals() - {signal.SIGCHLD, signal.SIGKILL, signal.SIGSTOP}:
        signal.signal(signum, signal.SIG_IGN)
    with Frozen() as child:
        assert child.accepts(image(child.head())), "the unchanged image is refused"
    for _ in range(rounds):
        with Frozen() as child:
            frames = image(child.head()) if chance.randrange(4) else [chance.choice(requests()), (RESUME, b"")]
            mutate(chance, frames)
            if child.accepts(frames):
                accepted += 1
                # The kernel must also return to user mode with these registers.
                child.accepts([(RESUME, b"")])
    assert 0 < accepted < rounds, accepted


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))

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
import sys
import threading
import time

import messages as m
from wire import KINDS, NAMES, frame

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
        self.send("Freeze")
        self.replies = queue.SimpleQueue()
        self.reader = threading.Thread(target=self.read_replies)
        self.reader.start()
        assert self.receive()[0] == "Frozen"
        return self

    def __exit__(self, *_):
        os.killpg(self.pid, signal.SIGKILL)
        self.reader.join()
        os.close(self.file)
        os.waitpid(self.pid, 0)

    def send(self, kind, payload=b""):
        os.write(self.file, bytes(m.Header(len(payload), KINDS[kind])) + payload)

    def read_replies(self):
        """Read until the session ends. The child takes no further frame while a reply is unread."""
        kind, buffer = None, bytearray(2 << 20)
        while kind != "Failure":
            with contextlib.suppress(BlockingIOError):
                size = os.readv(self.file, [buffer])
                kind = NAMES[m.Header.take(buffer, 0)[0].kind]
                self.replies.put((kind, bytes(buffer[m.Header.size:size])))

    def receive(self):
        return self.replies.get()

    def head(self):
        """Return the frames that describe the child, without the last."""
        self.send("HeadRequest")
        frames = []
        while (part := self.receive())[0] != "ImageEnd":
            assert part[0] != "Failure", part
            frames.append(part)
        return frames

    def accepts(self, frames):
        """Send frames that end with an image or a request to resume. Return whether all were accepted."""
        try:
            for part in frames:
                self.send(*part)
        except OSError:
            return False
        while (kind := self.receive()[0]) not in ("Frozen", "Failure"):
            pass
        return kind == "Frozen"


def call(number, *args, pointers=0, buffer=b""):
    return frame(m.RemoteCall(number, args, pointers, buffer))


def image(head):
    """Return a valid image with one page."""
    page = [call(NR_MMAP, ADDRESS, 4096, 3, MAP_PRIVATE_FIXED_ANONYMOUS),
            frame(m.Pages(m.PagesHead(ADDRESS, 1), bytes(4096)))]
    sandbox = frame(m.ConfineThread(domain_of=os.getpid(), no_new_privs=1))
    return [frame(m.ImageStart()), call(NR_MUNMAP, 0, (1 << 47) - 4096), head[0], *page, sandbox, *head[1:],
            frame(m.ImageEnd())]


def requests():
    """Return valid requests other than an image."""
    with open("/proc/self/maps", encoding="ascii") as maps:
        mapped = int(maps.read().partition("-")[0], 16)
    return [frame(m.BackingRequest(mapped, end=4096)),
            frame(m.FetchShared(mapped, mapped + 4096)),
            frame(m.ForkRequest(signal.SIGCHLD)),
            frame(m.Subscribe(signal.SIGURG, signal.SIGSYS)),
            frame(m.SandboxRequest(m.SandboxOwner(descriptor=1))),
            frame(m.LayerRequest(m.SandboxOwner(descriptor=1))),
            frame(m.ProgramRequest(thread=1)),
            frame(m.ConfineFiles(os.getpid(), denied=1 << 14)),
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
            payload[at:at + 8] = chance.choice(EXTREMES).to_bytes(8, "little")[:len(payload) - at]
    frames[index] = kind, bytes(payload)


def main(seed, rounds):
    chance, accepted = random.Random(seed), 0
    for signum in signal.valid_signals() - {signal.SIGCHLD, signal.SIGKILL, signal.SIGSTOP}:
        signal.signal(signum, signal.SIG_IGN)
    with Frozen() as child:
        assert child.accepts(image(child.head())), "the unchanged image is refused"
    for _ in range(rounds):
        with Frozen() as child:
            frames = image(child.head()) if chance.randrange(4) else [chance.choice(requests()), ("Resume", b"")]
            mutate(chance, frames)
            if child.accepts(frames):
                accepted += 1
                # The kernel must also return to user mode with these registers.
                child.accepts([("Resume", b"")])
    assert 0 < accepted < rounds, accepted


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))

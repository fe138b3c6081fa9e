# SPDX-License-Identifier: GPL-2.0-only
"""Images of processes, good ones and forged ones: lists of frames (kind, payload)."""

import struct

import messages as m
from wire import KINDS, PAGE, frame

REGISTERS = struct.Struct("<27Q")  # user_regs_struct
AX, ORIG_AX, IP, CS, FLAGS, SP, SS, FS_BASE, DS = 10, 15, 16, 17, 18, 19, 20, 21, 23
XSTATE_HEADER = 512
ANON, FILE, SHARED, SHMEM = 1, 2, 3, 4
READ, WRITE, EXEC, GROWS = map(int, (m.VmaFlag.READ, m.VmaFlag.WRITE, m.VmaFlag.EXEC, m.VmaFlag.GROWS_DOWN))

CODE, DATA, MAPPED, SHARE, STACK_END = 0x400000, 0x10000000, 0x20000000, 0x30000000, 0x7ff000000000
MMAP_BASE = 0x7f0000000000
KERNEL, HOLE, TOP = 0xffffffff81000000, 0x800000000000, (1 << 64) - PAGE
ODD = (0, 1, 0xfff, PAGE, CODE, DATA, HOLE - PAGE, HOLE, 1 << 63, 0xffff800000000000, KERNEL, TOP, (1 << 64) - 1)


def pages(addr, data, count=None):
    """A run of pages."""
    return frame(m.Pages(m.PagesHead(addr, len(data) // PAGE if count is None else count), data))


def zeros(addr, count):
    """A run of pages of zeros."""
    return frame(m.Zeros(addr, count))


def vmas(*areas):
    """Mappings: (start, end, flags, kind)."""
    return frame(m.Vmas(areas))


def guards(start, end):
    """A guard region."""
    return frame(m.Guards([m.GuardRecord(start, end)]))


def siginfo(number, code, filler=b"\0"):
    """A siginfo_t."""
    return struct.pack("<iii", number, 0, code).ljust(128, filler)


def call(number, *args):
    """Code that makes a system call."""
    code = b"\x48\xb8" + struct.pack("<Q", number)
    for load, value in zip((b"\x48\xbf", b"\x48\xbe", b"\x48\xba", b"\x49\xba", b"\x49\xb8", b"\x49\xb9"), args):
        code += load + struct.pack("<Q", value)
    return code + b"\x0f\x05"


def program(code):
    """A page of code that is run again and again."""
    return (code + b"\xe9" + struct.pack("<i", -len(code) - 5)).ljust(PAGE, b"\xcc")


def own(recorded, code):
    """The image of a program of our own, with what was recorded where it does not matter."""
    parts = dict(recorded)
    task = m.Task.decode(parts["Task"]).state._replace(
        rseq=0, rseq_len=0, rseq_sig=0, rseq_cpu=0, rseq_cid=0, rseq_node=0, robust=0, clear_child_tid=0,
        altstack=0, altstack_size=0, altstack_flags=0, monotonic_ahead=0, boottime_ahead=0, realtime_ahead=0)
    registers = [0] * 27
    registers[IP], registers[SP], registers[ORIG_AX] = CODE, STACK_END - PAGE, (1 << 64) - 1
    registers[CS], registers[SS], registers[FLAGS] = 0x33, 0x2b, 0x202
    return [
        frame(m.ImageStart()), frame(m.Task(task)), frame(m.Mm(DATA, DATA + PAGE, mmap_base=MMAP_BASE)),
        vmas((CODE, CODE + PAGE, READ | EXEC, ANON), (DATA, DATA + 16 * PAGE, READ | WRITE, ANON),
             (MAPPED, MAPPED + 16 * PAGE, READ | WRITE, FILE), (SHARE, SHARE + 16 * PAGE, READ | WRITE, SHMEM),
             (STACK_END - 16 * PAGE, STACK_END, READ | WRITE | GROWS, ANON)),
        pages(CODE, program(code)), pages(DATA, bytes(PAGE)), pages(SHARE, bytes(2 * PAGE)),
        frame(m.Cpu(REGISTERS.pack(*registers), m.Cpu.decode(parts["Cpu"]).xstate)),
        frame(m.Signals()), frame(m.ImageEnd(pages=4))]


def changed(frames, kind, change):
    """The image with one kind of message replaced by CHANGE(message)."""
    return [frame(change(m.MESSAGES[kind].decode(payload))) if name == kind else (name, payload)
            for name, payload in frames]


def with_fields(frames, kind, **fields):
    """The image with other fields in one kind of message."""
    return changed(frames, kind, lambda message: message._replace(**fields))


def with_task(frames, **fields):
    """The image with other fields in the state of its task."""
    return changed(frames, "Task", lambda task: m.Task(task.state._replace(**fields)))


def with_register(frames, place, value):
    """The image with another value in one register."""
    def change(cpu):
        registers = list(REGISTERS.unpack(cpu.registers))
        registers[place] = value
        return cpu._replace(registers=REGISTERS.pack(*registers))
    return changed(frames, "Cpu", change)


def with_parts(frames, *more):
    """The image with more before its end."""
    return frames[:-1] + list(more) + frames[-1:]


def without(frames, kind):
    """The image without one kind of frame."""
    return [part for part in frames if part[0] != kind]


def forged(frames):
    """Well-formed images that lie: name, frames. Those with mappings are from home."""
    for addr in ODD:
        yield "page at %#x" % addr, with_parts(frames, pages(addr & -PAGE, bytes(PAGE)))
        yield "zeros at %#x" % addr, with_parts(frames, zeros(addr, 1))
        yield "rip %#x" % addr, with_register(frames, IP, addr)
        yield "fs %#x" % addr, with_register(frames, FS_BASE, addr)
        for what in ("rseq", "robust", "clear_child_tid", "altstack"):
            yield "%s %#x" % (what, addr), with_task(frames, **{what: addr})
    yield "pages in reverse", with_parts(frames, pages(DATA + PAGE, bytes(PAGE)), pages(DATA, bytes(PAGE)))
    yield "64 pages too many", with_parts(frames, pages(STACK_END - PAGE, bytes(64 * PAGE)))
    yield "count of pages", with_parts(frames, pages(DATA, bytes(PAGE), 0xffffffff))
    for count in (0, 64, 257, 1 << 52, (1 << 64) - 1):
        yield "%d pages of zeros" % count, with_parts(frames, zeros(DATA, count))
    yield "kernel's registers", with_fields(frames, "Cpu", registers=REGISTERS.pack(
        *[0x10 if at in (CS, SS, DS) else KERNEL for at in range(27)]))
    for value in (0, 0x10, 0x1b, 0x23, 0x2b, 0xffff, 1 << 63):
        for place in (CS, SS, DS, FLAGS):
            yield "register %d %#x" % (place, value), with_register(frames, place, value)
    for code in range(-517, -510):
        restarts = with_register(frames, AX, code & (1 << 64) - 1)
        yield "restart %d" % code, with_register(restarts, ORIG_AX, 0)
    for place in (24, XSTATE_HEADER, XSTATE_HEADER + 8, XSTATE_HEADER + 16):
        yield "xstate at %d" % place, changed(frames, "Cpu", lambda cpu, at=place: cpu._replace(
            xstate=cpu.xstate[:at] + b"\xff" * 8 + cpu.xstate[at + 8:]))
    yield "short xstate", changed(frames, "Cpu", lambda cpu: cpu._replace(xstate=cpu.xstate[:-8]))
    yield "no xstate", with_fields(frames, "Cpu", xstate=b"")
    yield "mask", with_fields(frames, "Signals", blocked=-1)
    yield "handlers", with_fields(frames, "Signals", blocked=-1, actions=[m.ActionRecord(-1, -1, -1, -1)] * 64)
    yield "all ignored", with_fields(frames, "Signals", blocked=0, actions=[m.ActionRecord(handler=1)] * 64)
    yield "rseq length", with_task(frames, rseq=DATA, rseq_len=-1)
    yield "altstack size", with_task(frames, altstack_size=-1)
    yield "altstack flags", with_task(frames, altstack_flags=-1)
    yield "personality", with_task(frames, personality=-1)
    yield "processors", with_task(frames, cpus=-1)
    for kind, _ in frames:
        yield "no %s" % kind, without(frames, kind)
    for part in frames:
        yield "%s twice" % part[0], with_parts(frames, part)
    yield "the wrong way round", frames[:1] + frames[-2:0:-1] + frames[-1:]
    yield "nothing but the end", frames[-1:]
    yield "a strange part", with_parts(frames, ("Reply", bytes(32)))
    if "Vmas" in dict(frames):
        yield from forged_layouts(frames)


def forged_layouts(frames):
    """The same, of what only home sends."""
    good = (DATA + 64 * PAGE, DATA + 65 * PAGE, READ | WRITE, ANON)
    for addr in ODD:
        for end in (addr, addr + PAGE, addr + 1, HOLE, (1 << 64) - 1):
            yield "mapping %#x-%#x" % (addr, end), with_parts(
                frames, vmas((addr, end & (1 << 64) - 1, READ, ANON)))
        yield "vdso %#x" % addr, with_fields(frames, "Mm", vdso=addr)
        yield "heap from %#x" % addr, with_fields(frames, "Mm", start_brk=addr)
        yield "heap to %#x" % addr, with_fields(frames, "Mm", brk=addr)
        yield "mappings below %#x" % addr, with_fields(frames, "Mm", mmap_base=addr)
    for policy in (1, 2, 3, 0xffffffff):
        yield "huge pages %d" % policy, with_fields(frames, "Mm", huge=policy)
    for kind in (0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 0xffffffff, 1 << 32, (1 << 64) - 1):
        for flags in (0, 7, 0x107, 0x203, 0x603, (1 << 64) - 1):
            area = (good[0], good[1], flags, kind)
            yield "kind %d flags %#x" % (kind, flags), with_parts(frames, vmas(area), pages(good[0], bytes(PAGE)))
    for start, end in ((DATA, DATA), (DATA + 1, DATA + PAGE), (DATA, DATA + 1), (DATA + PAGE, DATA), (DATA, HOLE),
                       (MAPPED, MAPPED + PAGE), (SHARE, SHARE + PAGE), (KERNEL, TOP)):
        yield "guard %#x-%#x" % (start, end), with_parts(frames, guards(start, end))
    yield "pages over a guard", with_parts(frames, guards(DATA + PAGE, DATA + 2 * PAGE), pages(DATA, bytes(4 * PAGE)))
    yield "the same mapping", with_parts(frames, vmas(good), vmas(good))
    yield "overlapping", with_parts(frames, vmas(good, (good[0] - PAGE, good[1] + PAGE, READ, SHMEM)))
    yield "too many", with_parts(frames, *[vmas(*[(1 << 40 | at << 14, (1 << 40 | at << 14) + PAGE, at % 8, ANON)
                                                  for at in range(part, part + 12000)])
                                           for part in (0, 12000, 24000, 36000, 48000, 60000)])
    for clock in ("monotonic_ahead", "boottime_ahead", "realtime_ahead"):
        for value in (-1 << 63, (1 << 63) - 1, -10 ** 18, 10 ** 18):
            yield "%s %d" % (clock, value), with_task(frames, **{clock: value})
    for limit in ("stack_soft", "stack_hard", "space", "space_pages"):
        for value in (0, 1, 1 << 63, (1 << 64) - 1):
            yield "%s %#x" % (limit, value), with_task(frames, **{limit: value})


def mutated(frames, rng):
    """The image with some damage that nobody thought of."""
    frames = list(frames)
    for _ in range(rng.randint(1, 4)):
        at = rng.randrange(len(frames))
        kind, data = frames[at]
        data = bytearray(data)
        way = rng.randrange(7)
        if way == 0:
            del frames[at]
        elif way == 1:
            frames.insert(rng.randrange(len(frames) + 1), frames[at])
        elif way == 2:
            frames[at] = (rng.choice(list(KINDS)), bytes(data))
        elif way == 3:
            frames[at] = (kind, bytes(data[:rng.randint(0, len(data))]))
        elif data:
            for _ in range(rng.randint(1, 8)):
                place = rng.randrange(min(len(data), 4096)) & (-8 if way == 4 else -1)
                odd = struct.pack("<Q", rng.choice(ODD)) if way == 4 else bytes([rng.randrange(256)])
                data[place:place + len(odd)] = odd
            frames[at] = (kind, bytes(data))
        if not frames:
            break
    return frames

# SPDX-License-Identifier: GPL-2.0-only

import mmap
import os
import sys
import time

memory = mmap.mmap(-1, 8192)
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
if sys.argv[1] == "load":
    print("found", memory[:5].decode(), flush=True)
elif sys.argv[1] == "write":
    os.write(1, b"found ")
    os.writev(1, [memoryview(memory)[:5], b"!"])
    print()
elif sys.argv[1] == "clock":
    import ctypes

    place = ctypes.c_char.from_buffer(memory, 64)
    assert ctypes.CDLL(None).syscall(228, 1, ctypes.byref(place)) == 0
    assert memory[64:80] != bytes(16)
    print("found", memory[:5].decode(), flush=True)
else:
    import ctypes

    place = ctypes.c_long.from_buffer(memory, 64)
    before = int(time.time())
    ctypes.CDLL(None).time(ctypes.byref(place))
    is_right = before - 1 <= place.value <= time.time()
    print("found", memory[:5].decode() if is_right else place.value, flush=True)

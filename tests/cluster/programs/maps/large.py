# SPDX-License-Identifier: GPL-2.0-only

import mmap, os, sys
size = 8 << 20
shared, other = mmap.mmap(-1, size), os.urandom(size)
shared[:] = wanted = os.urandom(size)
with open("/var/tmp/large", "w+b", buffering=0) as file:
    print("first", flush=True)
    sys.stdin.readline()
    assert file.write(shared) == size
    file.seek(0)
    assert file.read() == wanted, "it has written something else"
    file.seek(0)
    assert file.write(other) == size
    file.seek(0)
    assert file.readinto(shared) == size
    assert shared[:] == other, "it has read something else"
os.unlink("/var/tmp/large")
print("right", flush=True)

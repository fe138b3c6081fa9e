# SPDX-License-Identifier: GPL-2.0-only

import ctypes, os, re, sys
pid, at, size, how = int(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]), sys.argv[4]
wanted = bytes(range(256)) * 64 + b"\0"
if how == "read":
    with open("/proc/%d/mem" % pid, "rb", 0) as memory:
        assert os.pread(memory.fileno(), size, at) == wanted, "data differ"
        found = (re.search("([0-9a-f]+)-.*.vdso.", open("/proc/%s/maps" % who).read()) for who in (pid, "self"))
        vdso, own = (int(line.group(1), 16) for line in found)
        assert os.pread(memory.fileno(), 8192, vdso) == ctypes.string_at(own, 8192), "the vDSO differs"
        for line in open("/proc/%d/maps" % pid):
            found = re.match(r"([0-9a-f]+)-([0-9a-f]+) r-xp ([0-9a-f]+) .* (/.*)", line)
            if found:
                start, offset = int(found.group(1), 16), int(found.group(3), 16)
                with open(found.group(4), "rb") as program:
                    program.seek(offset)
                    assert os.pread(memory.fileno(), 8192, start) == program.read(8192), line
elif how == "write":
    with open("/proc/%d/mem" % pid, "r+b", 0) as memory:
        os.pwrite(memory.fileno(), wanted, at)
else:
    class Vector(ctypes.Structure):
        _fields_ = [("base", ctypes.c_void_p), ("len", ctypes.c_size_t)]
    to = ctypes.create_string_buffer(size)
    local, remote = Vector(ctypes.addressof(to), size), Vector(at, size)
    got = ctypes.CDLL(None, use_errno=True).process_vm_readv(pid, ctypes.byref(local), 1, ctypes.byref(remote), 1, 0)
    assert got == size, os.strerror(ctypes.get_errno())
    assert to.raw == wanted, "data differ"
print("right")

# SPDX-License-Identifier: GPL-2.0-only
# Sets a breakpoint in malloc() for all processes, as bpftrace and perf do, and holds it for a while.

import ctypes, os, re, struct, sys
kind = int(open("/sys/bus/event_source/devices/uprobe/type").read())
# By name: the global symbol may be a stub in the interpreter, which the probe does not map.
libc = ctypes.CDLL("libc.so.6", use_errno=True)
at = ctypes.cast(libc.malloc, ctypes.c_void_p).value
for line in open("/proc/self/maps"):
    start, end, offset, name = re.match(r"(\w+)-(\w+) \S+ (\w+) \S+ \S+ *(.*)", line).groups()
    if int(start, 16) <= at < int(end, 16):
        break
path = ctypes.create_string_buffer(name.encode())
event = struct.pack("<IIQQQQQIIQQ", kind, 72, 0, 0, 0, 0, 0, 0, 0, ctypes.addressof(path), at - int(start, 16) + int(offset, 16))
held = libc.syscall(298, event, -1, 0, -1, 0)
print("set" if held >= 0 else os.strerror(ctypes.get_errno()), flush=True)
sys.stdin.readline()

# SPDX-License-Identifier: GPL-2.0-only

import ctypes, os, signal, sys
wanted = bytes(range(256)) * 64 + b"\0"
held, to = ctypes.create_string_buffer(wanted[:-1]), ctypes.create_string_buffer(len(wanted))
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
with open(sys.argv[1], "w") as mine:
    mine.write("%d %d" % (os.getpid(), ctypes.addressof(held)))
print("ready", flush=True)
signal.sigwait([signal.SIGUSR1])
with open(sys.argv[2]) as other:
    pid, at = map(int, other.read().split())
class Vector(ctypes.Structure):
    _fields_ = [("base", ctypes.c_void_p), ("len", ctypes.c_size_t)]
local, remote = Vector(ctypes.addressof(to), len(wanted)), Vector(at, len(wanted))
libc = ctypes.CDLL(None, use_errno=True)
got = libc.process_vm_readv(pid, ctypes.byref(local), 1, ctypes.byref(remote), 1, 0)
assert got == len(wanted), os.strerror(ctypes.get_errno())
assert to.raw == wanted, "data differ"
print("right", flush=True)
signal.sigwait([signal.SIGUSR1])

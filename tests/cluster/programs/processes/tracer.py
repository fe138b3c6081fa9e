# SPDX-License-Identifier: GPL-2.0-only
# Attaches, says what the registers are, and lets go.

import ctypes, os, sys
pid = int(sys.argv[1])
libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]
libc.ptrace.restype = ctypes.c_long
def ptrace(request, data=None):
    assert libc.ptrace(request, pid, None, data) == 0, os.strerror(ctypes.get_errno())
ptrace(16)  # PTRACE_ATTACH
assert os.waitpid(pid, 0)[0] == pid
registers = (ctypes.c_uint64 * 27)()
ptrace(12, ctypes.addressof(registers))  # PTRACE_GETREGS
with open("/proc/%d/mem" % pid, "rb", 0) as memory:
    memory.seek(registers[16] - 2)
    code = memory.read(2).hex()
ptrace(17)  # PTRACE_DETACH
print(registers[15], code, "0x%x 0x%x" % (registers[19], registers[16]))

# SPDX-License-Identifier: GPL-2.0-only
# Says what the registers in a core dump are.

import struct, sys
with open(sys.argv[1], "rb") as core:
    header = core.read(64)
    at, size, count = struct.unpack_from("<Q", header, 32)[0], *struct.unpack_from("<HH", header, 54)
    core.seek(at)
    parts = [struct.unpack("<IIQQQQQQ", core.read(size)) for _ in range(count)]
    core.seek(next(part[2] for part in parts if part[0] == 4) + 12 + 8 + 112)  # PT_NOTE; NT_PRSTATUS comes first
    registers = struct.unpack("<27Q", core.read(27 * 8))
    home = next(part for part in parts if part[0] == 1 and part[3] <= registers[16] < part[3] + part[6])
    code = "0f05"  # of a file, which is not in the dump
    if registers[16] - home[3] < home[5]:
        core.seek(home[2] + registers[16] - home[3] - 2)
        code = core.read(2).hex()
print(registers[15], code)

# SPDX-License-Identifier: GPL-2.0-only

import itertools, signal, sys
pid, at, untouched = map(int, sys.argv[1:])
wanted, goes_on = bytes(range(256)) * 64 + b"\0", [True]
signal.signal(signal.SIGUSR1, lambda *_: goes_on.clear())
print("ready", flush=True)
with open("/proc/%d/mem" % pid, "rb", 0) as memory:
    for number in itertools.count():
        if not goes_on:
            break
        memory.seek(at)
        assert memory.read(len(wanted)) == wanted, "data differ, time %d" % number
        memory.seek(untouched + number % (16 << 10) * 4096)
        assert memory.read(4096) == bytes(4096), "not zeros, time %d" % number
print("right", flush=True)

# SPDX-License-Identifier: GPL-2.0-only

import mmap, os, signal, sys
with open(sys.argv[1], "r+b") as file:
    print("open", flush=True)
    signal.sigwait({signal.SIGUSR1})
    with mmap.mmap(file.fileno(), 0) as held:
        held[:3] = b"new"
        print("stored", flush=True)
        signal.sigwait({signal.SIGUSR1})

# SPDX-License-Identifier: GPL-2.0-only

import hashlib, os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})
data = os.urandom(3 << 20)
print("ready", flush=True)
for number in range(2):
    signal.sigwait({signal.SIGUSR1})
    got = bytearray(len(data))
    with open("/tmp/borrowed", "w+b", buffering=0) as file:
        assert file.write(data) == len(data)
        file.seek(0)
        assert file.readinto(got) == len(data)
    assert got == data, hashlib.sha256(got).hexdigest()
    print("same", number, flush=True)

# SPDX-License-Identifier: GPL-2.0-only

import signal, sys
told = []
signal.signal(signal.SIGUSR1, lambda *_: told.append(True))
batch, factor, term, modulus, seed = map(int, sys.argv[1:])
x, steps = seed, 0
print("begun", flush=True)
while not told:
    for _ in range(batch):
        x = (x * factor + term) % modulus
    steps += batch
print(seed, steps, x)
